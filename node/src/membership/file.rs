//! The membership on disk: `node.json`, the serial beside it in `node.serial`, and the migration from release 5759b74.

use std::{
    fs::File,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use muster_core::names::NodeName;
use muster_host::{
    JsonFormat, MODE_PRIVATE, NODE_FILE, error_chain, failed, keep_old_state, read_if_there, read_text,
    remove_file_durably, remove_old_state,
};
use muster_proto::transport::certificate_key_fingerprint;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Membership, MembershipError};

const SERIAL_FILE: JsonFormat = JsonFormat { version: 1 };
/// Entries of the node's directory that release 5759b74 needs back. Guests keep running, so their records are not rolled back.
const OLD_STATE: [&str; 5] = ["node.json", "node.pem", "ca.pem", "facts.json", "calls"];

/// The serial has a file of its own: it changes with every commit, and no call waits for the disk because of it.
#[derive(Debug, Default, Serialize, Deserialize)]
struct SerialSeen {
    epoch: u64,
    serial: u64,
}

/// `node.json` of release 5759b74. It also says version 1, but has the serial and no master key.
#[derive(Serialize, Deserialize)]
struct BeforeMasterKeys {
    cluster: Uuid,
    node: Uuid,
    name: NodeName,
    epoch_seen: u64,
    serial_epoch: u64,
    serial_seen: u64,
}

fn serial_path(path: &Path) -> PathBuf {
    path.with_extension("serial")
}

fn directory(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// Writes what differs from `old`. Only the serial may be lost with the power.
pub(super) fn write(
    path: &Path,
    membership: &Membership,
    old: Option<&Membership>,
) -> Result<(), MembershipError> {
    let Membership { serial_epoch, serial_seen, .. } = *membership;
    if old.is_none_or(|old| Membership { serial_epoch, serial_seen, ..old.clone() } != *membership) {
        NODE_FILE.write(path, membership)?;
    }
    write_serial(path, membership)
}

fn write_serial(path: &Path, membership: &Membership) -> Result<(), MembershipError> {
    let seen = SerialSeen { epoch: membership.serial_epoch, serial: membership.serial_seen };
    let line = SERIAL_FILE.encode(&seen) + "\n";
    // This happens at every commit, so the file is written over and not replaced. Only its first line counts.
    let path = serial_path(path);
    let file = File::options().write(true).create(true).truncate(false).mode(MODE_PRIVATE).open(&path);
    Ok(file.and_then(|file| file.write_all_at(line.as_bytes(), 0)).map_err(failed("write", &path))?)
}

pub(super) fn read(path: &Path) -> Result<Option<Membership>, MembershipError> {
    let Some(text) = read_if_there(path)? else { return Ok(None) };
    if let Some(membership) = read_old(path, &text)? {
        return Ok(Some(membership));
    }
    let membership = NODE_FILE.decode(path.display(), &text)?;
    let SerialSeen { epoch, serial } = read_serial(&serial_path(path))?;
    Ok(Some(Membership { serial_epoch: epoch, serial_seen: serial, ..membership }))
}

fn read_serial(path: &Path) -> Result<SerialSeen, MembershipError> {
    let Some(text) = read_if_there(path)? else { return Ok(SerialSeen::default()) };
    let line = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
    match SERIAL_FILE.decode(path.display(), line) {
        // The file is never flushed, so a power failure can do this.
        Err(error) if error.is_damage() => {
            tracing::warn!(
                error = error_chain(&error),
                "the last serial is unknown until the master's next call"
            );
            Ok(SerialSeen::default())
        }
        read => Ok(read?),
    }
}

/// Reads the file of release 5759b74; `None` for any other.
///
/// Such a node obeyed every master that the CA had certified, and so whoever held the CA's key. That key becomes its master key.
/// The migrated master holds it as an old master key, and replaces it in its first greeting.
fn read_old(path: &Path, text: &[u8]) -> Result<Option<Membership>, MembershipError> {
    let Ok(old) = NODE_FILE.decode(path.display(), text) else { return Ok(None) };
    let BeforeMasterKeys { cluster, node, name, epoch_seen, serial_epoch, serial_seen } = old;
    let ca = directory(path).join("ca.pem");
    let master_key = certificate_key_fingerprint(&read_text(&ca)?);
    let master_key = master_key.map_err(|source| MembershipError::Ca { path: ca, source })?;
    Ok(Some(Membership {
        cluster,
        node,
        name,
        master_key,
        epoch_seen,
        master_seen: None,
        serial_epoch,
        serial_seen,
    }))
}

/// Migrates the file of release 5759b74 after keeping a copy of the old state. The caller holds the node's lock.
pub(super) fn upgrade(path: &Path) -> Result<(), MembershipError> {
    let Some(text) = read_if_there(path)? else { return Ok(()) };
    let Some(membership) = read_old(path, &text)? else { return Ok(()) };
    let copy = keep_old_state(directory(path), |name| OLD_STATE.contains(&name))?;
    write_serial(path, &membership)?;
    // Last, because this marks the migration as done.
    NODE_FILE.write(path, &membership)?;
    tracing::info!(copy = %copy.display(), "migrated the node's state from release 5759b74");
    Ok(())
}

pub(super) fn remove(path: &Path) -> Result<(), MembershipError> {
    remove_file_durably(path)?;
    remove_file_durably(&serial_path(path))?;
    Ok(remove_old_state(directory(path))?)
}
