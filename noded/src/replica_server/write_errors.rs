//! Records the failed writes of a guarded replica, and vouches for one that had none.
//!
//! The primary's QEMU completes a write that the replica has refused, so only this node knows for certain. A storage daemon
//! reports such a failure only as an event of a `quorum` node. A second monitor logs the events to a file before the NBD
//! reply is sent, which works while this daemon is down too.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read, Write},
    os::unix::net::UnixStream,
    path::Path,
};

use muster_core::{calls::MirrorStatus, recovery::Guard};
use muster_host::{OpenFiles, lock};
use uuid::Uuid;

use super::{Record, Serving, ServingError, read, write};
use crate::system::process;

/// A log without failures is far shorter. It fits into its first block, so a full file system loses nothing.
const LOG_BYTES_MAX: u64 = 4096;

/// Returns the `--chardev` value of the logging monitor. The storage daemon holds both ends of its socket.
pub(super) fn chardev(log: &Path, files: &mut OpenFiles) -> io::Result<String> {
    let (monitor, mut client) = UnixStream::pair()?;
    client.write_all(b"{\"execute\": \"qmp_capabilities\"}\n")?;
    files.add(client);
    let (monitor, log) = (files.add(monitor), files.add(File::open(log)?));
    Ok(format!("socket,id=events,fd={monitor},logfile=/proc/self/fd/{log}"))
}

/// Whether the monitor has enabled events, and has logged no failure.
pub(super) fn is_clean(log: &Path) -> bool {
    let mut text = String::new();
    let read = File::open(log).and_then(|file| file.take(LOG_BYTES_MAX).read_to_string(&mut text));
    read.is_ok() && text.contains("\"return\"") && !text.contains("QUORUM_")
}

impl Serving {
    /// Stops serving replicas to a lost primary. Reports those as ready that have every write of their run.
    pub(crate) fn revoke(
        &self,
        copies: &[(Uuid, Guard)],
        peer: &str,
    ) -> Result<BTreeMap<Uuid, MirrorStatus>, ServingError> {
        let _turn = lock(&self.turn);
        let status = |(copy, guard): &(Uuid, Guard)| {
            let is_complete = self.revoke_one(*copy, *guard, peer)?;
            Ok((*copy, if is_complete { MirrorStatus::Ready } else { MirrorStatus::Broken }))
        };
        copies.iter().map(status).collect()
    }

    fn revoke_one(&self, copy: Uuid, guard: Guard, peer: &str) -> Result<bool, ServingError> {
        let files = self.files(copy);
        let covers = |known: &Record| {
            known.peer == peer && !known.standby && known.logged_since.is_some_and(|since| since <= guard)
        };
        let Some(known) = read(&files.record)?.filter(covers) else { return Ok(false) };
        // The log of a storage daemon that has ended by itself may have been lost with the host's power.
        if process::find(&files.pid).is_none() {
            return Ok(known.revoked);
        }
        self.end_process(copy, &files)?;
        let is_clean = is_clean(&files.events);
        if is_clean {
            write(&files.record, &Record { handed_over: true, revoked: true, ..known })?;
        }
        Ok(is_clean)
    }

    /// Whether a lost primary may still probe this port. An answer there would renew its guest's lease.
    pub(super) fn is_revoked_port(&self, port: u16) -> Result<bool, ServingError> {
        let mut records =
            self.copies()?.into_iter().filter_map(|copy| read(&self.files(copy).record).ok()?);
        Ok(records.any(|known| known.revoked && known.port == port))
    }
}
