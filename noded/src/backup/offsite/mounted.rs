//! Reads segments from `restic mount`, several at a time. `restic dump` has only one request in flight.
//!
//! Only helper threads touch the mount, because a read there blocks for as long as restic retries. They all end with restic.

use std::{
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        mpsc::{Receiver, RecvTimeoutError, sync_channel},
    },
    thread::{self, Scope},
    time::Duration,
};

use muster_core::offsite::Backend;
use muster_host::make_private_dir;

use super::{
    process::{Run, Tick},
    restic::Restic,
    segments::{self, Names, SEGMENT, Segment, Stored},
};
use crate::{
    backup::{BackupError, Result, sums::Checksum},
    cancel::Cancel,
    disk_data::image::bytes_u64,
    restic::{DISKS, detach},
    system::page_cache,
};

/// Each holds one segment, and together they fit into restic's 64 MiB of cached blobs.
const READERS: usize = 12;
const POLL_PERIOD: Duration = Duration::from_millis(50);

/// The reason why a mount has not delivered everything.
pub(super) enum Stop {
    /// restic has ended or failed to read. A mount reports no cause.
    Interrupted(String),
    Failed(BackupError),
}

impl From<BackupError> for Stop {
    fn from(error: BackupError) -> Self {
        Stop::Failed(error)
    }
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Stop::Interrupted(error.to_string())
    }
}

/// Makes an empty cache, because a drill must not pass on metadata that the remote has lost.
///
/// A mount reads the files of all snapshots, so it shares those with the node's cache, except the one that matters.
fn private_cache(restic: &Restic<'_>, stored: &Stored) -> io::Result<tempfile::TempDir> {
    restic.workspace.evict(&stored.snapshot).map_err(io::Error::other)?;
    let cache = tempfile::tempdir_in(&restic.workspace.temporary)?;
    for repository in fs::read_dir(&restic.workspace.cache).into_iter().flatten().flatten() {
        let (shared, own) = (repository.path().join("snapshots"), cache.path().join(repository.file_name()));
        if shared.is_dir() {
            fs::create_dir(&own)?;
            symlink(shared, own.join("snapshots"))?;
        }
    }
    Ok(cache)
}

/// Waits until restic serves the mount, and returns the directory of the disk.
fn find_disk(mount: &Path, stored: &Stored, ended: &Cancel) -> io::Result<PathBuf> {
    while fs::read_dir(mount)?.next().is_none() {
        ended.wait(POLL_PERIOD).map_err(|_| io::Error::other("restic has ended"))?;
    }
    for entry in fs::read_dir(mount)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(stored.snapshot.as_str()) {
            return Ok(entry.path().join(stored.path()));
        }
    }
    Err(io::Error::other("the mount lacks the snapshot"))
}

fn list(disk: &Path, stored: &Stored) -> io::Result<Names> {
    let mut names = Names::new();
    for directory in fs::read_dir(disk)? {
        for file in fs::read_dir(directory?.path())? {
            let segment = segments::parse_name(&file?.file_name().to_string_lossy());
            let (number, digest) = segment.ok_or_else(|| io::Error::other("a file is not a segment"))?;
            if segments::length(number, stored.bytes) == 0 || names.insert(number, digest).is_some() {
                return Err(io::Error::other("a segment does not belong to the disk"));
            }
        }
    }
    Ok(names)
}

fn fetch(disk: &Path, number: u64, digest: &Checksum, disk_bytes: u64) -> io::Result<Segment> {
    let file = File::open(disk.join(segments::relative_path(number, digest)))?;
    let mut data = Vec::with_capacity(usize::try_from(SEGMENT).expect("a segment has 4 MiB"));
    (&file).take(SEGMENT).read_to_end(&mut data)?;
    page_cache::evict_all(&file);
    if bytes_u64(data.len()) != segments::length(number, disk_bytes) {
        return Err(io::Error::other("a segment has the wrong length"));
    }
    Ok(Segment::new(number, data))
}

/// Waits for a helper thread, and supervises restic meanwhile.
fn receive<T>(run: &mut Run<'_>, results: &Receiver<io::Result<T>>) -> std::result::Result<T, Stop> {
    loop {
        if !run.is_alive()? {
            return Err(Stop::Interrupted(run.error("restic has ended").to_string()));
        }
        match results.recv_timeout(POLL_PERIOD) {
            Ok(result) => return Ok(result?),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                return Err(Stop::Interrupted("a reader has ended".to_owned()));
            }
        }
    }
}

/// Ends the wait for a mount that will not come.
struct Ended(Cancel);

impl Drop for Ended {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

/// The segments of a disk that are still to be read.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub(super) first: u64,
    pub(super) held: Option<&'a Names>,
}

impl Wanted<'_> {
    pub(super) fn among(self, names: &Names) -> impl Iterator<Item = (u64, Checksum)> {
        let rest = names.range(self.first..).map(|(number, digest)| (*number, *digest));
        rest.filter(move |(number, digest)| self.held.and_then(|held| held.get(number)) != Some(digest))
    }
}

/// A disk in a mount.
pub(in crate::backup) struct MountedDisk {
    directory: PathBuf,
    names: Names,
    pub(in crate::backup) bytes: u64,
    /// The path, in its directory, of the first segment that restic could not read. A mount does not say why.
    pub(super) unreadable: Arc<OnceLock<String>>,
}

impl MountedDisk {
    /// Reads and checks a segment; `None` for a hole. It blocks until restic answers or ends.
    pub(in crate::backup) fn read(&self, number: u64) -> Result<Option<Vec<u8>>> {
        let Some(digest) = self.names.get(&number) else { return Ok(None) };
        let segment = fetch(&self.directory, number, digest, self.bytes).map_err(|error| {
            self.unreadable.get_or_init(|| segments::relative_path(number, digest));
            BackupError::Refused(format!("restic cannot read segment {number}: {error}"))
        })?;
        segment.check(digest).map(|()| Some(segment.data))
    }
}

/// Runs `restic mount` while `work` uses some disks of it. Without a `cache` of its own, it has the node's.
pub(super) fn with_disks<T>(
    restic: &Restic<'_>,
    disks: &[&Stored],
    cache: Option<&Path>,
    tick: Tick<'_>,
    work: impl for<'scope> FnOnce(
        &'scope Scope<'scope, '_>,
        &mut Run<'_>,
        Vec<MountedDisk>,
    ) -> std::result::Result<T, Stop>,
) -> std::result::Result<T, Stop> {
    let mount = restic.scratch.path().join(DISKS);
    make_private_dir(&mount).map_err(io::Error::other)?;
    let backend = match restic.remote.location.backend() {
        Backend::Directory => "local",
        Backend::S3 => "s3",
        Backend::Rest => "rest",
        Backend::Sftp { .. } => "sftp",
    };
    let options = [
        format!("--option={backend}.connections={READERS}"),
        format!("--cache-dir={}", cache.unwrap_or(&restic.workspace.cache).display()),
    ];
    let words = ["mount", "--no-lock", "--path-template=%I", &options[0], &options[1], DISKS];
    let result = thread::scope(|scope| {
        // These are dropped before the scope waits for its threads.
        let (mut run, ended) = (restic.start(&words, None, tick)?, Ended(Cancel::default()));
        let mut mounted = Vec::new();
        for stored in disks {
            let (sender, listing) = sync_channel(1);
            let (mount, stop) = (&mount, ended.0.clone());
            scope.spawn(move || {
                sender.send(find_disk(mount, stored, &stop).and_then(|disk| Ok((list(&disk, stored)?, disk))))
            });
            let (names, directory) = receive(&mut run, &listing)?;
            segments::require_all(&names, &stored.segments)?;
            mounted.push(MountedDisk { directory, names, bytes: stored.bytes, unreadable: Arc::default() });
        }
        work(scope, &mut run, mounted)
    });
    // restic leaves its mount behind if it is killed, or if a reader is still busy.
    detach(restic.scratch.path());
    result
}

/// Passes on the wanted segments in order. `names` gets the disk's list once that is known to be right.
pub(super) fn read(
    restic: &Restic<'_>,
    (stored, wanted): (&Stored, Wanted<'_>),
    names: &mut Option<Names>,
    tick: Tick<'_>,
    deliver: &dyn Fn(&Segment, &Checksum) -> Result<()>,
) -> std::result::Result<(), Stop> {
    // An update would otherwise download the whole index each time.
    let cache = wanted.held.is_none().then(|| private_cache(restic, stored)).transpose()?;
    with_disks(restic, &[stored], cache.as_ref().map(|it| it.path()), tick, |scope, run, mut disks| {
        let MountedDisk { directory, names: found, bytes, .. } = disks.remove(0);
        let rest = Vec::from_iter(wanted.among(names.insert(found)));
        let readers = Vec::from_iter((0..READERS).map(|reader| {
            let (sender, segments) = sync_channel(0);
            let (own, disk) =
                (Vec::from_iter(rest.iter().skip(reader).step_by(READERS).copied()), directory.clone());
            scope.spawn(move || {
                own.iter().all(|(number, digest)| sender.send(fetch(&disk, *number, digest, bytes)).is_ok())
            });
            segments
        }));
        for ((_, digest), reader) in rest.iter().zip(readers.iter().cycle()) {
            deliver(&receive(run, reader)?, digest)?;
        }
        Ok(())
    })
}
