//! Storage for the call journal: a trait, and an implementation with one small file per call in one directory.

mod upgrade;

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use muster_host::{FileError, MODE_PRIVATE, failed, make_private_dir, read_if_there, remove_file, sync_dir};

use crate::call_id::CallId;

/// What a call's file is named after its id.
const SUFFIX: &str = ".call";

/// An error of the call storage.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// A file or the directory.
    #[error(transparent)]
    File(#[from] FileError),
    /// A value has no form as text.
    #[error("could not encode a record")]
    Encode(#[source] serde_json::Error),
}

/// The stored form of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredCall {
    pub id: CallId,
    pub record: String,
    /// Length of the answer, if it has one.
    pub answer_bytes: Option<u64>,
}

/// Storage of the call journal. What is written survives the end of the daemon at once, and a loss of power after
/// [`CallStore::sync`]. A record and an answer are one line each.
pub trait CallStore {
    /// All calls, without their answers; read once, at the start.
    ///
    /// # Errors
    /// When they can't be read.
    fn calls(&self) -> Result<Vec<StoredCall>, StoreError>;

    /// Writes the record of a call, and forgets what was kept of it before.
    ///
    /// # Errors
    /// When that fails; the record may then be damaged.
    fn write_record(&self, id: &CallId, record: &str) -> Result<(), StoreError>;

    /// Adds the answer to the record, wholly or not at all.
    ///
    /// # Errors
    /// When that fails.
    fn write_answer(&self, id: &CallId, answer: &str) -> Result<(), StoreError>;

    /// Reads the answer; `None` if there is none.
    ///
    /// # Errors
    /// When it can't be read.
    fn read_answer(&self, id: &CallId) -> Result<Option<String>, StoreError>;

    /// Makes what was written of a call durable.
    ///
    /// # Errors
    /// When that fails.
    fn sync(&self, id: &CallId) -> Result<(), StoreError>;

    /// Removes a call; it may be missing.
    ///
    /// # Errors
    /// When it can't be removed.
    fn remove(&self, id: &CallId) -> Result<(), StoreError>;
}

/// One directory with a file for each call: its record, and below it the answer. A line without its end does not count.
#[derive(Debug, Clone)]
pub struct FileStore {
    dir: PathBuf,
}

impl FileStore {
    /// Opens the directory, made if missing.
    ///
    /// # Errors
    /// When the directory can't be made.
    pub fn open(dir: &Path) -> Result<Self, StoreError> {
        make_private_dir(dir)?;
        Ok(FileStore { dir: dir.to_owned() })
    }

    fn path(&self, id: &CallId) -> PathBuf {
        self.dir.join(format!("{}{SUFFIX}", id.file_name()))
    }
}

impl CallStore for FileStore {
    fn calls(&self) -> Result<Vec<StoredCall>, StoreError> {
        let entries = fs::read_dir(&self.dir).map_err(failed("read", &self.dir))?;
        // Listed before any file is replaced, so that none is met twice.
        let paths = entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>();
        let paths = paths.map_err(failed("read", &self.dir))?;
        let mut calls = Vec::new();
        for path in &paths {
            let name = path.file_name().and_then(|name| name.to_str()?.strip_suffix(SUFFIX));
            let Some(Ok(id)) = name.map(CallId::from_file_name) else { continue };
            let mut head = read_head(path).map_err(failed("read", path))?;
            if upgrade::upgrade(path, &head.0)? {
                head = read_head(path).map_err(failed("read", path))?;
            }
            let (record, answer_bytes) = head;
            calls.push(StoredCall { id, record, answer_bytes });
        }
        upgrade::remove_leftovers(paths.iter().map(PathBuf::as_path))?;
        Ok(calls)
    }

    fn write_record(&self, id: &CallId, record: &str) -> Result<(), StoreError> {
        let path = self.path(id);
        let mut options = OpenOptions::new();
        let file = options.write(true).create(true).truncate(true).mode(MODE_PRIVATE).open(&path);
        let written = file.and_then(|mut file| file.write_all(format!("{record}\n").as_bytes()));
        Ok(written.map_err(failed("write", &path))?)
    }

    fn write_answer(&self, id: &CallId, answer: &str) -> Result<(), StoreError> {
        let path = self.path(id);
        let file = OpenOptions::new().append(true).open(&path);
        let written = file.and_then(|mut file| file.write_all(format!("{answer}\n").as_bytes()));
        Ok(written.map_err(failed("write", &path))?)
    }

    fn read_answer(&self, id: &CallId) -> Result<Option<String>, StoreError> {
        let path = self.path(id);
        let text = read_if_there(&path)?.map(String::from_utf8).transpose();
        let text = text.map_err(|_| failed("read", &path)(io::ErrorKind::InvalidData))?;
        let answer = text.as_deref().and_then(|text| text.split_once('\n')?.1.strip_suffix('\n'));
        Ok(answer.map(str::to_owned))
    }

    fn sync(&self, id: &CallId) -> Result<(), StoreError> {
        let path = self.path(id);
        File::open(&path).and_then(|file| file.sync_all()).map_err(failed("sync", &path))?;
        Ok(sync_dir(&self.dir)?)
    }

    fn remove(&self, id: &CallId) -> Result<(), StoreError> {
        Ok(remove_file(&self.path(id))?)
    }
}

/// A call's record and the length of its answer, which is not read: it may be long.
fn read_head(path: &Path) -> io::Result<(String, Option<u64>)> {
    let mut file = BufReader::new(File::open(path)?);
    let mut record = Vec::new();
    let begun_bytes = u64::try_from(file.read_until(b'\n', &mut record)?).expect("a line fits into memory");
    let whole_bytes = file.get_ref().metadata()?.len();
    let mut last = [0];
    let has_answer = whole_bytes > begun_bytes
        && file.get_ref().read_at(&mut last, whole_bytes - 1)? == 1
        && last == *b"\n";
    // Lossy: bytes that are not text are a damaged record, which the journal tells from a good one.
    let record = String::from_utf8_lossy(&record).trim_end_matches('\n').to_owned();
    Ok((record, has_answer.then(|| whole_bytes - begun_bytes - 1)))
}
