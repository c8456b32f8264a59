//! Presents a network volume as a file, for OS scripts and for this daemon. QEMU's storage daemon serves it through FUSE,
//! so the node needs no kernel client for that storage.

use std::{
    fs::File,
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant},
};

use muster_core::storage::VolumeRef;
use muster_host::remove_file;
use rustix::{
    mount::{UnmountFlags, unmount},
    process::Signal,
};
use serde_json::{Value, json};

use super::{StorageError, driver::Context, failed, tool::Tool};
use crate::system::process;

const PROGRAM: &str = "qemu-storage-daemon";
/// The daemon has no write cache, so nothing is lost if it must be killed.
const QUIT_LIMIT: Duration = Duration::from_secs(10);
const POLL_PERIOD: Duration = Duration::from_millis(20);

pub(super) fn path(context: &Context, volume: &VolumeRef) -> PathBuf {
    context.file(volume, "raw")
}

/// Serves the first `bytes` of a volume, unless it is served already. Returns the file.
pub(super) fn start(
    context: &Context,
    volume: &VolumeRef,
    options: &Value,
    bytes: u64,
) -> Result<PathBuf, StorageError> {
    let (path, pid) = (path(context, volume), context.file(volume, "pid"));
    if process::find(&pid).is_some() && path.metadata().is_ok_and(|it| it.len() == bytes) {
        return Ok(path);
    }
    stop(context, volume)?;
    File::create(&path).map_err(failed("create", &path))?;
    let mut node = json!({ "driver": "raw", "node-name": "disk", "size": bytes, "cache": { "direct": true }, "discard": "unmap" });
    node["file"] = options.clone();
    let export = json!({
        "type": "fuse", "id": "disk", "node-name": "disk", "mountpoint": path, "writable": true, "allow-other": "off",
    });
    Tool::new(context, Some(volume), PROGRAM, &[PROGRAM, "--daemonize", "--pidfile", &pid.to_string_lossy()])
        .args(&["--blockdev", &node.to_string(), "--export", &export.to_string()])
        .run()?;
    Ok(path)
}

/// Stops serving a volume, if it is served.
pub(super) fn stop(context: &Context, volume: &VolumeRef) -> Result<(), StorageError> {
    let (path, pid) = (path(context, volume), context.file(volume, "pid"));
    if !pid.exists() && matches!(path.try_exists(), Ok(false)) {
        return Ok(());
    }
    process::signal(&pid, Signal::TERM).map_err(failed("stop the process of", &pid))?;
    let begun = Instant::now();
    while process::find(&pid).is_some() && begun.elapsed() < QUIT_LIMIT {
        sleep(POLL_PERIOD);
    }
    process::kill(&pid).map_err(failed("kill the process of", &pid))?;
    // Only a daemon that was killed leaves its mount, and the removal reports one that stays.
    let _not_mounted = unmount(&path, UnmountFlags::DETACH);
    remove_file(&pid)?;
    Ok(remove_file(&path)?)
}
