//! Script output: stored in full on this node, with size-limited excerpts for the master (hook rule X4).
//!
//! The files are `ROOT/CALL/NN.stdout` and `NN.stderr`: one directory per call, where NN is the script's index in its
//! run. No externally supplied name becomes part of a path.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::num::NonZeroU32;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};

use muster_core::hooks::Captured;
use muster_host::{FileError, error_chain, failed, lock, make_private_dir, remove_dir};
use muster_node::CallId;
use serde::{Deserialize, Serialize};

/// Bytes of each end of a stream that go to the master (X4).
const CAPTURE_BYTES_MAX: usize = 32 * 1024;
/// What a file or a directory counts at least: scripts that print nothing must not use up the inodes.
const ENTRY_BYTES_MIN: u64 = 4096;
/// The files are looked over at least this often while runs end, for those that grew old.
const PRUNE_INTERVAL: Duration = Duration::from_secs(3600);

/// The age and size limits of stored output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// Older output is deleted.
    pub age_max: Duration,
    /// Beyond this many bytes in all the oldest output is deleted.
    pub bytes_max: u64,
}

impl Retention {
    /// Everything is kept: for a process that leaves the looking over to another.
    pub(crate) const ALL: Retention = Retention { age_max: Duration::MAX, bytes_max: u64::MAX };

    pub(crate) fn new(days: Option<NonZeroU32>, mib: Option<NonZeroU32>) -> Self {
        let or = |given: Option<NonZeroU32>, default| u64::from(given.map_or(default, NonZeroU32::get));
        Retention { age_max: Duration::from_secs(or(days, 30) * 24 * 3600), bytes_max: or(mib, 1024) << 20 }
    }
}

impl Default for Retention {
    fn default() -> Self {
        Retention::new(None, None)
    }
}

/// All output stored on this node.
#[derive(Debug)]
pub(crate) struct OutputStore {
    root: PathBuf,
    retention: Mutex<Retention>,
    state: Mutex<StoreState>,
    /// Held by the one run that prunes at its end.
    pruning: Mutex<()>,
}

#[derive(Debug, Default)]
struct StoreState {
    /// Directories of calls that run: never pruned.
    active: BTreeSet<PathBuf>,
    /// Bytes kept, as counted when last looked over plus what ended since.
    bytes: u64,
    pruned: Option<Instant>,
}

impl OutputStore {
    pub(crate) fn new(root: PathBuf, retention: Retention) -> Arc<Self> {
        Arc::new(OutputStore {
            root,
            retention: Mutex::new(retention),
            state: Mutex::default(),
            pruning: Mutex::default(),
        })
    }

    fn retention(&self) -> Retention {
        *lock(&self.retention)
    }

    pub(crate) fn set_retention(&self, retention: Retention) {
        *lock(&self.retention) = retention;
        self.lock().pruned = None;
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Where a call's output is, whether or not it exists.
    pub(crate) fn directory_of(&self, call: &CallId) -> PathBuf {
        self.root.join(call.file_name())
    }

    /// Makes the directory of a call. One of an earlier call with the same id (of another cluster, or forgotten) is
    /// moved aside, since its files are kept until they are old.
    pub(crate) fn create(self: &Arc<Self>, call: &CallId) -> Result<CallOutput, FileError> {
        let path = self.directory_of(call);
        make_private_dir(&self.root)?;
        match private_directory().create(&path) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                let aside = self.root.join(format!("{}.{}", call.file_name(), uuid::Uuid::new_v4()));
                fs::rename(&path, aside)
                    .and_then(|()| private_directory().create(&path))
                    .map_err(failed("create directory", &path))?;
            }
            Err(error) => return Err(failed("create directory", &path)(error)),
        }
        self.lock().active.insert(path.clone());
        Ok(CallOutput { store: Arc::clone(self), path })
    }

    /// The directory of a call, made where it is missing.
    pub(crate) fn open(self: &Arc<Self>, call: &CallId) -> Result<CallOutput, FileError> {
        make_private_dir(&self.directory_of(call))?;
        Ok(self.spare(call))
    }

    /// Spares the output of a call that another process makes, until the value is closed or dropped.
    pub(crate) fn spare(self: &Arc<Self>, call: &CallId) -> CallOutput {
        let path = self.directory_of(call);
        self.lock().active.insert(path.clone());
        CallOutput { store: Arc::clone(self), path }
    }

    /// Deletes what is too old, then the oldest beyond the bound; output of running calls stays.
    pub(crate) fn prune(&self, now: SystemTime) -> Result<(), FileError> {
        let counted = self.lock().bytes;
        let mut kept = match kept_directories(&self.root) {
            Ok(kept) => kept,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(failed("prune", &self.root)(error)),
        };
        kept.sort_by_key(|directory| directory.changed);
        let mut bytes: u64 = kept.iter().map(|directory| directory.bytes).sum();
        // Well below the bound, or all files would be looked over again after the next run.
        let bound = self.retention().bytes_max;
        let goal = if bytes > bound { bound - bound / 10 } else { bound };
        for directory in kept {
            let age = now.duration_since(directory.changed).unwrap_or_default();
            if age <= self.retention().age_max && bytes <= goal {
                continue;
            }
            // Held while deleting, so that no call takes this directory meanwhile.
            let state = self.lock();
            if !state.active.contains(&directory.path) {
                remove_dir(&directory.path)?;
                bytes -= directory.bytes;
            }
        }
        let mut state = self.lock();
        // Runs that ended meanwhile may count twice until the next time.
        state.bytes = bytes + state.bytes.saturating_sub(counted);
        state.pruned = Some(Instant::now());
        Ok(())
    }

    /// Whether enough ended since the last look for another one.
    fn is_prune_due(&self) -> bool {
        let state = self.lock();
        state.bytes > self.retention().bytes_max
            || state.pruned.is_none_or(|at| at.elapsed() >= PRUNE_INTERVAL)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, StoreState> {
        lock(&self.state)
    }
}

fn private_directory() -> DirBuilder {
    let mut builder = DirBuilder::new();
    builder.mode(0o700);
    builder
}

/// One call's directory as the pruning sees it.
struct OutputDir {
    path: PathBuf,
    changed: SystemTime,
    bytes: u64,
}

fn kept_directories(root: &Path) -> io::Result<Vec<OutputDir>> {
    let mut kept = Vec::new();
    for entry in fs::read_dir(root)? {
        let path = entry?.path();
        if let Some(directory) = measured(&path)? {
            kept.push(directory);
        } else if path.extension() == Some("json".as_ref())
            && fs::metadata(&path).is_ok_and(|it| it.nlink() == 1)
        {
            // The operation file of a lost run, whose directory has been pruned.
            let _may_be_gone = fs::remove_file(&path);
        }
    }
    Ok(kept)
}

/// Newest change and size of a call's directory; `None` for what is no directory.
fn measured(path: &Path) -> io::Result<Option<OutputDir>> {
    let metadata = match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_dir() => metadata,
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(_) | Err(_) => return Ok(None),
    };
    let mut kept = OutputDir { path: path.to_owned(), changed: metadata.modified()?, bytes: ENTRY_BYTES_MIN };
    for file in fs::read_dir(path)? {
        let metadata = match file?.metadata() {
            // The report of a run that has just ended.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            metadata => metadata?,
        };
        kept.changed = kept.changed.max(metadata.modified()?);
        kept.bytes += metadata.size().max(ENTRY_BYTES_MIN);
    }
    Ok(Some(kept))
}

/// The output directory of a running call; pruning spares it until this is dropped.
#[derive(Debug)]
pub(crate) struct CallOutput {
    store: Arc<OutputStore>,
    path: PathBuf,
}

impl CallOutput {
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Makes both files of a script.
    pub(crate) fn files(&self, number: usize) -> Result<(OutputFile, OutputFile), FileError> {
        let file = |stream: &str| OutputFile::create(self.path.join(format!("{number:02}.{stream}")));
        Ok((file("stdout")?, file("stderr")?))
    }

    /// Ends the call's part and prunes where that is due. Blocks.
    pub(crate) fn close(self) {
        let store = Arc::clone(&self.store);
        if store.retention() == Retention::ALL {
            return;
        }
        let bytes = measured(&self.path).ok().flatten().map_or(0, |directory| directory.bytes);
        drop(self);
        store.lock().bytes += bytes;
        if let Ok(_alone) = store.pruning.try_lock()
            && store.is_prune_due()
            && let Err(error) = store.prune(SystemTime::now())
        {
            tracing::warn!(error = error_chain(&error), "cannot remove old hook output");
        }
    }
}

impl Drop for CallOutput {
    fn drop(&mut self) {
        self.store.lock().active.remove(&self.path);
    }
}

/// One output file: written by the script through a descriptor of its own, read here.
#[derive(Debug)]
pub(crate) struct OutputFile {
    path: PathBuf,
    reader: File,
    /// For the script alone, which gets a copy of this descriptor.
    writer: File,
}

impl OutputFile {
    fn create(path: PathBuf) -> Result<Self, FileError> {
        let writer = OpenOptions::new()
            .append(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)
            .map_err(failed("create", &path))?;
        let reader = File::open(&path).map_err(failed("create", &path))?;
        Ok(OutputFile { path, reader, writer })
    }

    /// The descriptor that the script gets.
    pub(crate) fn writer(&self) -> &File {
        &self.writer
    }

    /// Where its length can be seen.
    pub(crate) fn reader(&self) -> &File {
        &self.reader
    }

    fn bytes(&self) -> Result<u64, FileError> {
        Ok(self.reader.metadata().map_err(|source| self.unreadable(source))?.len())
    }

    /// Both ends of it and its length.
    pub(crate) fn captured(&self) -> Result<Captured, FileError> {
        let total_bytes = self.bytes()?;
        let head = self.read_at(0, total_bytes)?;
        let head_bytes = u64::try_from(head.len()).expect("at most 32 KiB");
        let capture_max = u64::try_from(CAPTURE_BYTES_MAX).expect("a small constant");
        let tail_start = total_bytes.saturating_sub(capture_max).max(head_bytes);
        let tail = self.read_at(tail_start, total_bytes)?;
        Ok(Captured { head, tail, total_bytes, path: self.path.display().to_string() })
    }

    /// Up to 32 KiB from `start` to `end`; less if the script cut its file short meanwhile.
    fn read_at(&self, start: u64, end: u64) -> Result<Vec<u8>, FileError> {
        let wanted = usize::try_from(end.saturating_sub(start)).unwrap_or(usize::MAX).min(CAPTURE_BYTES_MAX);
        let mut buffer = vec![0; wanted];
        let mut filled = 0;
        while filled < wanted {
            let offset = start + u64::try_from(filled).expect("at most 32 KiB");
            match self
                .reader
                .read_at(&mut buffer[filled..], offset)
                .map_err(|source| self.unreadable(source))?
            {
                0 => break,
                count => filled += count,
            }
        }
        buffer.truncate(filled);
        Ok(buffer)
    }

    fn unreadable(&self, source: io::Error) -> FileError {
        failed("read", &self.path)(source)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn call(text: &str) -> CallId {
        CallId::parse(text).unwrap()
    }

    fn write(store: &Arc<OutputStore>, id: &str, bytes: usize) -> CallOutput {
        let output = store.create(&call(id)).unwrap();
        let (stdout, _stderr) = output.files(1).unwrap();
        stdout.writer().write_all(&vec![b'x'; bytes]).unwrap();
        output
    }

    fn ids(root: &Path) -> BTreeSet<String> {
        fs::read_dir(root).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    #[test]
    fn x4_both_ends_are_kept_and_a_cut_is_seen() {
        let dir = tempfile::tempdir().unwrap();
        let store = OutputStore::new(dir.path().join("out"), Retention::default());
        let output = store.create(&call("1/pre/1")).unwrap();
        for (number, (length, cut)) in
            [(0, false), (1, false), (32_768, false), (65_536, false), (65_537, true), (1_000_000, true)]
                .into_iter()
                .enumerate()
        {
            let (stdout, _stderr) = output.files(number).unwrap();
            let bytes: Vec<u8> = (0..=250).cycle().take(length).collect();
            stdout.writer().write_all(&bytes).unwrap();
            let captured = stdout.captured().unwrap();
            assert_eq!((captured.cut(), captured.total_bytes), (cut, u64::try_from(length).unwrap()));
            assert!(bytes.starts_with(&captured.head) && bytes.ends_with(&captured.tail), "{length}");
            assert!(cut || captured.head.len() + captured.tail.len() == length, "{length}");
            assert!(captured.head.len() <= 32_768 && captured.tail.len() <= 32_768, "{length}");
        }
    }

    #[test]
    fn x4_output_is_private() {
        let dir = tempfile::tempdir().unwrap();
        let store = OutputStore::new(dir.path().join("out"), Retention::default());
        let _output = write(&store, "1/pre/1", 1);
        for (path, mode) in [("out", 0o700), ("out/1.pre.1", 0o700), ("out/1.pre.1/01.stdout", 0o600)] {
            assert_eq!(fs::metadata(dir.path().join(path)).unwrap().mode() & 0o777, mode, "{path}");
        }
    }

    #[test]
    fn x4_the_oldest_output_goes_beyond_the_bound_but_never_that_of_a_running_call() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("out");
        let store = OutputStore::new(root.clone(), Retention { bytes_max: 250_000, ..Retention::default() });
        let running = write(&store, "1/pre/1", 100_000);
        for (id, age_s) in [("2/pre/1", 30), ("3/pre/1", 20), ("4/pre/1", 10)] {
            let output = write(&store, id, 100_000);
            let then = SystemTime::now() - Duration::from_secs(age_s);
            File::open(output.path.join("01.stdout")).unwrap().set_modified(then).unwrap();
            File::open(output.path.join("01.stderr")).unwrap().set_modified(then).unwrap();
            File::open(&output.path).unwrap().set_modified(then).unwrap();
        }
        store.prune(SystemTime::now()).unwrap();
        assert_eq!(ids(&root), BTreeSet::from(["1.pre.1".to_owned(), "4.pre.1".to_owned()]));
        store.prune(SystemTime::now() + Duration::from_secs(31 * 24 * 3600)).unwrap();
        assert_eq!(ids(&root), BTreeSet::from(["1.pre.1".to_owned()]));
        drop(running);
        store.prune(SystemTime::now() + Duration::from_secs(31 * 24 * 3600)).unwrap();
        assert!(ids(&root).is_empty());
    }

    #[test]
    fn x4_empty_output_counts_and_room_is_made_for_more_than_one_run() {
        let dir = tempfile::tempdir().unwrap();
        let bytes_max = 100 * 3 * ENTRY_BYTES_MIN;
        let store = OutputStore::new(dir.path().to_owned(), Retention { bytes_max, ..Retention::default() });
        for job in 1..=101 {
            write(&store, &format!("{job}/pre/1"), 0).close();
        }
        assert_eq!(ids(dir.path()).len(), 90);
    }

    #[test]
    fn x4_output_of_a_forgotten_call_with_the_same_id_is_kept_aside() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("out");
        let store = OutputStore::new(root.clone(), Retention::default());
        drop(write(&store, "1/pre/1", 7));
        drop(write(&store, "1/pre/1", 8));
        assert_eq!(ids(&root).len(), 2);
        assert_eq!(fs::metadata(root.join("1.pre.1/01.stdout")).unwrap().len(), 8);
    }
}
