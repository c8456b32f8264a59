//! Shares volumes with Ganeti. A file gets a hard link in its pool, so both systems see the same data under their own names.

use std::{
    fs, io,
    os::unix::fs::{MetadataExt, chown},
    path::{Path, PathBuf},
};

use muster_core::{calls::GanetiVolume, node_access::FilePath};
use muster_host::{failed, read_text, remove_file_durably, sync_dir};

use super::Done;
use crate::{node::Node, storage::Volume};

const REPAIR: &str = "Ganeti's gnt-cluster repair-disk-sizes corrects the recorded size";

/// Ganeti's path of a file, and Muster's.
struct Link<'a> {
    theirs: &'a Path,
    ours: PathBuf,
}

impl<'a> Link<'a> {
    fn of(source: &'a GanetiVolume, volume: &Volume) -> Option<Self> {
        Some(Link {
            theirs: Path::new(source.link.as_ref()?.as_str()),
            ours: volume.directory()?.file(&source.volume),
        })
    }

    fn directory(&self) -> &Path {
        self.ours.parent().unwrap_or(&self.ours)
    }

    /// Whether Muster's link exists. Fails if Ganeti's does not lead to the same file.
    fn exists(&self) -> Done<bool> {
        let ours = match fs::symlink_metadata(&self.ours) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            found => found.map_err(failed("inspect", &self.ours))?,
        };
        if fs::symlink_metadata(self.theirs).is_ok_and(|it| (it.dev(), it.ino()) == (ours.dev(), ours.ino()))
        {
            return Ok(true);
        }
        let (theirs, ours) = (self.theirs.display(), self.ours.display());
        Err(format!("{theirs} is missing or has been replaced; to restore it: ln -f {ours} {theirs}").into())
    }

    fn probe(&self, size_mib: u64) -> Done {
        let (file, shown) = (
            fs::symlink_metadata(self.theirs).map_err(failed("inspect", self.theirs))?,
            self.theirs.display(),
        );
        if !file.is_file() || file.len() != size_mib << 20 {
            return Err(format!("{shown} is not a regular file of {size_mib} MiB; {REPAIR}").into());
        }
        // On an overlay, a file has another device number than its directory.
        let device = |directory: &Path| {
            fs::metadata(directory).map(|it| it.dev()).map_err(failed("inspect", directory))
        };
        if device(self.directory())? != device(self.theirs.parent().unwrap_or(self.theirs))? {
            return Err(format!("{shown} is not on the file system of {}: add a pool in a nearer directory with gnt storage add", self.directory().display()).into());
        }
        let is_closed = |it: &&Path| {
            rustix::process::geteuid().is_root() && fs::metadata(it).is_ok_and(|it| it.mode() & 0o001 == 0)
        };
        match self.directory().ancestors().find(is_closed) {
            Some(closed) => Err(format!(
                "guests do not run as root, and cannot reach their disks: run chmod o+x {}",
                closed.display()
            )
            .into()),
            None => Ok(()),
        }
    }
}

/// Returns the states of a DRBD 8 device's own disk and of its peer's, from `/proc/drbd`.
fn drbd_disks(table: &str, minor: u32) -> Option<&str> {
    let line = table.lines().find(|line| line.trim_start().starts_with(&format!("{minor}:")))?;
    line.split_whitespace().find_map(|word| word.strip_prefix("ds:"))
}

/// Except below DRBD, Ganeti's guest sees the whole volume. If that was rounded up, the recorded size would cut off data.
fn check_size(source: &GanetiVolume, volume: &Volume) -> Done {
    volume.check_present()?;
    let (actual, recorded) = (volume.inspect()?.unwrap_or_default(), volume.size()?);
    if actual != recorded && source.drbd_minor.is_none() {
        return Err(format!(
            "volume {} has {actual} bytes, but Ganeti records {recorded}; {REPAIR}",
            source.volume.id()
        )
        .into());
    }
    Ok(())
}

pub(super) fn probe(on: &Node, source: &GanetiVolume) -> Done {
    let volume = on.disks.exactly(&source.volume)?;
    if let Some(minor) = source.drbd_minor {
        let table = read_text(Path::new("/proc/drbd"))?;
        let state = drbd_disks(&table, minor).unwrap_or("down");
        if state != "UpToDate/UpToDate" {
            return Err(format!("/dev/drbd{minor} is {state}, but both sides must be UpToDate: repair it with Ganeti's activate-disks or replace-disks").into());
        }
    }
    match Link::of(source, &volume) {
        Some(link) => link.probe(volume.size()? >> 20),
        None if source.volume.kind().lists => check_size(source, &volume),
        // Finding it means attaching and detaching it, under Ganeti's guest.
        None => Ok(()),
    }
}

pub(super) fn take(on: &Node, source: &GanetiVolume, in_use: bool) -> Done {
    let volume = on.disks.exactly(&source.volume)?;
    if let Some(link) = Link::of(source, &volume) {
        if !link.ours.exists() {
            fs::hard_link(link.theirs, &link.ours).map_err(failed("link to", link.theirs))?;
        }
        sync_dir(link.directory())?;
    }
    check_size(source, &volume)?;
    // DRBD keeps its volume open, so this also proves that it is down.
    Ok(if in_use { volume.adopt_open() } else { volume.adopt() }?)
}

pub(super) fn give_back(on: &Node, source: &GanetiVolume) -> Done {
    let (volume, name) = (on.disks.exactly(&source.volume)?, source.volume.name);
    if on.hypervisors.has_open(name) == Some(true) {
        return Err(format!("a guest of Muster still has volume {} open", source.volume.id()).into());
    }
    on.serving.discard(name)?;
    on.hypervisors.mirrors()?.forget_copies_of(&[name])?;
    on.hypervisors.mirrors()?.forget_guards_of(name);
    volume.disown()?;
    if let Some(link) = Link::of(source, &volume)
        && link.exists()?
    {
        let (user, group) = (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());
        chown(&link.ours, Some(user), Some(group)).map_err(failed("change the owner of", &link.ours))?;
        remove_file_durably(&link.ours)?;
    }
    Ok(())
}

/// Removes Ganeti's link to a file.
pub(super) fn unlink(path: &FilePath) -> Done {
    Ok(muster_host::remove_file(Path::new(path.as_str()))?)
}
