//! Reads a disk from a remote, and checks it against its record. It writes nothing on the remote.
//!
//! The segments come from a [mount](super::mounted), which continues after an interruption. Where restic cannot mount, they
//! come as the tar stream of `restic dump`.

use std::{
    cell::{Cell, RefCell},
    io::Read,
    time::{Duration, Instant},
};

use muster_core::offsite::{RemoteAccess, Segments};

use super::{
    mounted::{self, MountedDisk, Stop, Wanted},
    process::{Run, Tick, read_error},
    restic::Restic,
    segments::{self, Names, SEGMENT, Segment, Stored, damaged},
};
use crate::{
    backup::{BackupError, CountingSink, Result, Sink, error::check_cancel, sums::Checksum},
    cancel::Cancel,
    disk_data::image::bytes_u64,
    restic::{Cause, Workspace},
};

/// A disk with so few segments is not worth a mount.
const DUMPED_SEGMENTS_MAX: u64 = 2;
/// After so many mounts in a row that deliver nothing, `restic dump` reads the rest.
const IDLE_MOUNTS_MAX: u32 = 3;
/// A download that has begun waits so long for a remote that has become unreachable.
const OUTAGE_LIMIT: Duration = Duration::from_secs(600);
const OUTAGE_PAUSE: Duration = Duration::from_secs(5);
/// The caller of a failed read waits so long to learn its cause.
const DIAGNOSIS_LIMIT: Duration = Duration::from_secs(120);
const TICK_PERIOD: Duration = Duration::from_millis(100);

/// Checks a segment against the digest in its name, and passes it on.
type DeliverFn<'a> = &'a dyn Fn(&Segment, &Checksum) -> Result<()>;

/// Passes on the segments in an archive, and checks their completeness at the end.
fn unpack(archive: impl Read, disk_bytes: u64, expected: &Segments, deliver: DeliverFn<'_>) -> Result<Names> {
    let (mut archive, mut found) = (tar::Archive::new(archive), Names::new());
    // A raw iterator does not load extended headers, whose size has no bound.
    for entry in archive.entries().map_err(read_error)?.raw(true) {
        let mut entry = entry.map_err(read_error)?;
        if !entry.header().entry_type().is_file() {
            continue;
        }
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let is_next = |(number, _): &(u64, Checksum)| {
            found.keys().next_back() < Some(number)
                && entry.size() > 0
                && entry.size() == segments::length(*number, disk_bytes)
        };
        let (number, digest) = segments::parse_name(path.rsplit('/').next().unwrap_or_default())
            .filter(is_next)
            .ok_or_else(|| damaged(&format!("{path:?} is not the next segment of the disk")))?;
        let mut data = vec![0; usize::try_from(entry.size()).expect("a segment has 4 MiB")];
        entry.read_exact(&mut data).map_err(read_error)?;
        deliver(&Segment::new(number, data), &digest)?;
        found.insert(number, digest);
    }
    segments::require_all(&found, expected).map(|()| found)
}

pub(in crate::backup) fn data_bytes(segments: &Segments, length: u64) -> u64 {
    segments.count.saturating_mul(SEGMENT).min(length)
}

struct Download<'a> {
    restic: Restic<'a>,
    stored: &'a Stored,
    /// The segments that the receiver has already, if it has any.
    held: Option<&'a Names>,
    /// The offset up to which the disk has been passed on.
    position: &'a Cell<u64>,
    tick: Tick<'a>,
    deliver: DeliverFn<'a>,
}

/// Starts `restic dump`. With its cache, a drill could pass on metadata that the remote has lost.
fn start_dump<'a>(restic: &'a Restic<'_>, stored: &Stored, path: &str, tick: Tick<'a>) -> Result<Run<'a>> {
    let words = ["dump", "--no-lock", "--no-cache", stored.snapshot.as_str(), &format!("/{path}")];
    restic.start(&words, None, tick)
}

impl Download<'_> {
    fn start_dump(&self, path: &str) -> Result<Run<'_>> {
        start_dump(&self.restic, self.stored, path, self.tick)
    }

    fn dump(&self) -> Result<Names> {
        let mut run = self.start_dump(&self.stored.path())?;
        let unpacked = unpack(&mut run, self.stored.bytes, &self.stored.segments, self.deliver);
        // If restic has failed, its error explains the short archive.
        let rest = std::io::copy(&mut (&mut run).take(SEGMENT), &mut std::io::sink());
        if unpacked.is_ok() || (rest.is_ok() && run.has_ended()) {
            run.finish(&[0])?;
        }
        unpacked
    }

    fn wanted(&self) -> Wanted<'_> {
        Wanted { first: self.position.get() / SEGMENT, held: self.held }
    }

    /// Waits until the next segment can be read, or returns restic's reason why it cannot.
    fn probe(&self, names: &Names) -> Result<()> {
        let Some((number, digest)) = self.wanted().among(names).next() else {
            return Ok(());
        };
        let path = format!("{}/{}", self.stored.path(), segments::relative_path(number, &digest));
        let begun = Instant::now();
        loop {
            match self.start_dump(&path)?.finish(&[0]) {
                Err(BackupError::Restic { cause: Some(Cause::Unreachable), .. })
                    if begun.elapsed() < OUTAGE_LIMIT => {}
                result => return result.map(drop),
            }
            let paused = Instant::now();
            while paused.elapsed() < OUTAGE_PAUSE {
                (self.tick)()?;
                std::thread::sleep(TICK_PERIOD);
            }
        }
    }

    /// Returns the list of all segments.
    fn run(&self) -> Result<Names> {
        let (mut names, mut idle_mounts) = (None, 0);
        while self.stored.segments.count > DUMPED_SEGMENTS_MAX && idle_mounts < IDLE_MOUNTS_MAX {
            let before = self.position.get();
            match mounted::read(
                &self.restic,
                (self.stored, self.wanted()),
                &mut names,
                self.tick,
                self.deliver,
            ) {
                Ok(()) => return Ok(names.expect("a complete read has the list")),
                Err(Stop::Failed(error)) => return Err(error),
                Err(Stop::Interrupted(why)) => {
                    tracing::warn!(remote = %self.restic.remote.name, why, "could not read from restic's mount");
                }
            }
            // If no mount has ever worked, the dump either does or says why not.
            let Some(names) = &names else { break };
            self.probe(names)?;
            idle_mounts = if self.position.get() > before { 0 } else { idle_mounts + 1 };
        }
        self.dump()
    }
}

/// Passes on a disk from the start of a chunk on.
pub(in crate::backup) fn read(
    workspace: &Workspace,
    remote: &RemoteAccess,
    stored: &Stored,
    from: u64,
    sink: CountingSink<'_>,
) -> Result<()> {
    let (position, sink, never) = (Cell::new(from), RefCell::new(sink), Cancel::default());
    // The sink ends a canceled copy, and tells the target that this node is alive.
    let tick = || sink.borrow_mut()(position.get(), &[], 0);
    let deliver = |segment: &Segment, digest: &Checksum| {
        segment.pass_on(digest, &mut |offset, data, read| {
            if offset < position.get() {
                return Ok(());
            }
            position.set(offset + bytes_u64(read));
            sink.borrow_mut()(offset, data, read)
        })
    };
    let restic = Restic::new(workspace, remote, &never)?;
    Download { restic, stored, held: None, position: &position, tick: &tick, deliver: &deliver }
        .run()
        .map(drop)
}

/// Passes on the segments of a disk that are not among those `held`, each once and in order. Returns the list of all.
pub(in crate::backup) fn changes(
    workspace: &Workspace,
    remote: &RemoteAccess,
    (stored, held): (&Stored, &Names),
    cancel: &Cancel,
    sink: Sink<'_>,
) -> Result<Names> {
    let (position, sink, tick) = (Cell::new(0), RefCell::new(sink), || check_cancel(cancel));
    let deliver = |segment: &Segment, digest: &Checksum| {
        let offset = segment.number * SEGMENT;
        if offset < position.get() || held.get(&segment.number) == Some(digest) {
            return Ok(());
        }
        segment.check(digest)?;
        position.set(offset + SEGMENT);
        sink.borrow_mut()(offset, &segment.data)
    };
    let restic = Restic::new(workspace, remote, cancel)?;
    Download { restic, stored, held: Some(held), position: &position, tick: &tick, deliver: &deliver }.run()
}

/// Reads a segment again that a mount could not deliver, and fails if restic finds it damaged.
fn diagnose(restic: &Restic<'_>, stored: &Stored, segment: &str) -> Result<()> {
    let begun = Instant::now();
    let tick = || if begun.elapsed() < DIAGNOSIS_LIMIT { Ok(()) } else { Err(BackupError::Cancelled) };
    let path = format!("{}/{segment}", stored.path());
    match start_dump(restic, stored, &path, &tick).and_then(|run| run.finish(&[0])) {
        Err(error @ BackupError::Restic { cause: Some(Cause::Damaged), .. }) => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Mounts disks of one snapshot for random access. `work` must regularly call its second argument, which supervises restic.
pub(in crate::backup) fn browse(
    workspace: &Workspace,
    remote: &RemoteAccess,
    disks: &[Stored],
    tick: Tick<'_>,
    work: impl FnOnce(Vec<MountedDisk>, &mut dyn FnMut() -> Result<()>) -> Result<()>,
) -> Result<()> {
    let never = Cancel::default();
    let restic = Restic::new(workspace, remote, &never)?;
    let mut unreadable = Vec::new();
    let result = mounted::with_disks(&restic, &Vec::from_iter(disks), None, tick, |_, run, disks| {
        unreadable.extend(disks.iter().map(|disk| disk.unreadable.clone()));
        Ok(work(disks, &mut || if run.is_alive()? { Ok(()) } else { Err(run.error("restic has ended")) })?)
    });
    for (stored, segment) in disks.iter().zip(&unreadable) {
        if let Some(segment) = segment.get() {
            diagnose(&restic, stored, segment)?;
        }
    }
    result.map_err(|stop| match stop {
        Stop::Failed(error) => error,
        Stop::Interrupted(why) => BackupError::Refused(format!("cannot read from restic's mount: {why}")),
    })
}

/// Unpacks an archive without a daemon, for the fuzz target. Returns whether it is complete.
pub fn unpack_segments(
    archive: &[u8],
    disk_bytes: u64,
    expected: &Segments,
    data: &mut dyn FnMut(u64, &[u8]),
) -> bool {
    let data = RefCell::new(data);
    let deliver = |segment: &Segment, digest: &Checksum| {
        segment.pass_on(digest, &mut |offset, bytes, _| {
            data.borrow_mut()(offset, bytes);
            Ok(())
        })
    };
    unpack(archive, disk_bytes, expected, &deliver).is_ok()
}
