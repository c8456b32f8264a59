//! Packs a configuration backup without history and the hook set into a tar archive, and sends it to a remote's node.

use std::{
    fs::File,
    io::{self, BufWriter, Write},
};

use muster_core::{
    calls::Output,
    hooks::SetEntry,
    names::{NodeName, RemoteName},
};
use muster_host::{MODE_PRIVATE, error_chain, wall_clock_ms};
use muster_proto::v1;
use tar::{Builder, EntryType, Header};
use tokio::{sync::mpsc, task::spawn_blocking};

use crate::{
    leader::{hosts::hookset::HookSets, offsite::store_copy, state::LeaderState},
    store::snapshot_without_history,
};

const PART_BYTES: usize = 1 << 20;

struct Parts(mpsc::Sender<Vec<u8>>);

impl Write for Parts {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let mut parts = data.chunks(PART_BYTES);
        parts
            .try_for_each(|part| self.0.blocking_send(part.to_vec()))
            .map(|()| data.len())
            .map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn header(kind: EntryType, mode: u32, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(wall_clock_ms() / 1000);
    header
}

fn pack(store: &File, sets: &HookSets, to: impl Write) -> io::Result<()> {
    let mut archive = Builder::new(BufWriter::with_capacity(PART_BYTES, to));
    archive.append_data(
        &mut header(EntryType::Regular, MODE_PRIVATE, store.metadata()?.len()),
        "cluster.db",
        store,
    )?;
    if let Some(digest) = sets.record().cluster {
        let offer = sets.offer(digest).map_err(io::Error::other)?;
        for (path, entry) in offer.set.entries() {
            let path = format!("hooks/{path}");
            match entry {
                SetEntry::File { digest, mode, size } => {
                    let content = offer.store.read(digest).map_err(io::Error::other)?;
                    archive.append_data(&mut header(EntryType::Regular, *mode, *size), path, &content[..])?
                }
                SetEntry::Link { target } => {
                    archive.append_link(&mut header(EntryType::Symlink, 0o777, 0), path, target)?
                }
            }
        }
    }
    archive.into_inner()?.flush()
}

/// Carries out [`muster_core::calls::OffsiteCall::SendConfiguration`].
pub(crate) async fn send_configuration(
    term: &LeaderState,
    node: &NodeName,
    remote: &RemoteName,
) -> Result<Output, String> {
    let client = term.handle.nodes.node(node).map_err(|error| error.to_string())?;
    let (store, _) = store_copy::take(&term.handle, term.store.clone(), snapshot_without_history)
        .await
        .map_err(|it| it.message().to_owned())?;
    let ((sender, mut parts), sets) = (mpsc::channel(1), term.hook_sets.clone());
    let packing = spawn_blocking(move || pack(&store, &sets, Parts(sender)));
    let mut next = v1::StageConfigurationRequest { remote: remote.to_string(), ..Default::default() };
    while let Some(data) = parts.recv().await {
        let part = v1::StageConfigurationRequest { data, ..next.clone() };
        next.offset += u64::try_from(part.data.len()).unwrap_or_default();
        client.stage_configuration(part).await.map_err(|error| error.to_string())?;
    }
    packing.await.map_err(|error| error.to_string())?.map_err(|error| error_chain(&error))?;
    client.stage_configuration(next).await.map(|()| Output::default()).map_err(|error| error.to_string())
}
