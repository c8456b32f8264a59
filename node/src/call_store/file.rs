//! The journal file: a version line, then one [line](super::line) for each record, answer and removal.
//!
//! The file is extended with zeros ahead of its lines. A flush then writes only data, and no file system metadata. When
//! most of its lines are obsolete, it is replaced by a file with the others.

use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions},
    io::{self, BufRead, BufReader, BufWriter, Write},
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Mutex,
};

use muster_host::{
    FileError, JsonFormat, MODE_PRIVATE, error_chain, failed, lock, make_private_dir, remove_file, sync_dir,
};

use super::{
    CallStore, StoreError, StoredCall,
    line::{self, Kind, Line},
    per_call_files,
};
use crate::call_id::CallId;

const NAME: &str = "journal";
const FORMAT: JsonFormat = JsonFormat { version: 1 };
const HEADER: &str = "{\"version\":1}\n";
/// The file grows by this much at a time: room for about fifty hook runs.
static ZEROS: [u8; 64 * 1024] = [0; 64 * 1024];
/// The file is compacted when it has this much more than twice its live lines.
const SLACK_BYTES: u64 = 1 << 20;

/// The position of a line in the file.
#[derive(Debug, Clone, Copy)]
struct Span {
    start: u64,
    bytes: u64,
}

#[derive(Debug, Clone, Copy)]
struct Spans {
    record: Span,
    answer: Option<Span>,
}

impl Spans {
    fn bytes(&self) -> u64 {
        self.record.bytes + self.answer.map_or(0, |answer| answer.bytes)
    }
}

/// The storage of a call journal in one directory.
#[derive(Debug)]
pub struct FileStore(Mutex<JournalFile>);

#[derive(Debug)]
struct JournalFile {
    dir: PathBuf,
    path: PathBuf,
    file: File,
    calls: BTreeMap<CallId, Spans>,
    /// The end of the last complete line.
    end: u64,
    /// The end of the zeros.
    length: u64,
    /// The size of the lines in `calls`.
    live_bytes: u64,
    /// After a failed compaction, the next is not tried before the file is this long.
    compact_from: u64,
    /// Whether the file's name is durable.
    is_linked: bool,
}

fn length_of(bytes: &[u8]) -> u64 {
    u64::try_from(bytes.len()).expect("a length fits into 64 bits")
}

fn open_file(path: &Path) -> Result<File, FileError> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).mode(MODE_PRIVATE).open(path).map_err(failed("open", path))
}

impl FileStore {
    /// Opens the journal, creates it if it is missing, and takes over the calls of an earlier release.
    ///
    /// # Errors
    /// When a file cannot be used, or a newer release wrote it.
    pub fn open(dir: &Path) -> Result<Self, StoreError> {
        make_private_dir(dir)?;
        let path = dir.join(NAME);
        let mut journal = JournalFile {
            file: open_file(&path)?,
            dir: dir.to_owned(),
            path,
            calls: BTreeMap::new(),
            end: 0,
            length: 0,
            live_bytes: 0,
            compact_from: 0,
            is_linked: false,
        };
        journal.load()?;
        journal.import()?;
        Ok(FileStore(Mutex::new(journal)))
    }
}

impl JournalFile {
    /// Reads all lines. A damaged record makes its call a lost one; any other damaged line is skipped.
    fn load(&mut self) -> Result<(), StoreError> {
        let mut reader = BufReader::new(self.file.try_clone().map_err(failed("read", &self.path))?);
        let mut bytes = Vec::new();
        loop {
            bytes.clear();
            reader.read_until(b'\n', &mut bytes).map_err(failed("read", &self.path))?;
            if bytes.first() == Some(&b'{') && self.end == 0 {
                match FORMAT.check(self.path.display(), &bytes) {
                    Err(error) if !error.is_damage() => return Err(error.into()),
                    Ok(_) | Err(_) => {}
                }
            }
            if bytes.last() != Some(&b'\n') {
                break;
            }
            let span = Span { start: self.end, bytes: length_of(&bytes) };
            self.end += span.bytes;
            let line = line::parse(&bytes);
            if span.start > 0 && line.as_ref().is_none_or(|line| line.text.is_none()) {
                tracing::warn!(path = %self.path.display(), offset = span.start, "a line of the call journal is damaged");
            }
            match line {
                Some(Line { kind, id, text }) if text.is_some() || kind == Kind::Record => {
                    self.index(kind, id, span)
                }
                Some(_) | None => {}
            }
        }
        // What follows is zeros, or a line that was cut off.
        self.length = self.end;
        Ok(self.file.set_len(self.end).map_err(failed("truncate", &self.path))?)
    }

    /// Moves the calls of an earlier release into the file. After a crash it adds those that are still missing.
    fn import(&mut self) -> Result<(), StoreError> {
        let files = per_call_files::files(&self.dir)?;
        if files.is_empty() {
            return Ok(());
        }
        for path in &files {
            let Some(call) = per_call_files::read(path)? else { continue };
            let text = |span: Option<Span>| span.map(|span| self.text(span)).transpose().map(Option::flatten);
            let known = self.calls.get(&call.id);
            let has_record = text(known.map(|it| it.record))?.as_ref() == Some(&call.record);
            let has_answer = has_record && text(known.and_then(|it| it.answer))? == call.answer;
            if !has_record {
                self.append(Kind::Record, &call.id, &call.record)?;
            }
            if let Some(answer) = call.answer.as_ref().filter(|_| !has_answer) {
                self.append(Kind::Answer, &call.id, answer)?;
            }
        }
        self.sync()?;
        files.iter().try_for_each(|path| remove_file(path))?;
        Ok(sync_dir(&self.dir)?)
    }

    fn index(&mut self, kind: Kind, id: CallId, span: Span) {
        let before = self.calls.remove(&id);
        let after = match kind {
            Kind::Record => Some(Spans { record: span, answer: None }),
            Kind::Answer => before.map(|before| Spans { answer: Some(span), ..before }),
            Kind::Forget => None,
        };
        self.live_bytes -= before.map_or(0, |spans| spans.bytes());
        self.live_bytes += after.map_or(0, |spans| spans.bytes());
        self.calls.extend(after.map(|spans| (id, spans)));
    }

    /// Appends a line. After an error the next line overwrites what was written of this one.
    fn append(&mut self, kind: Kind, id: &CallId, text: &str) -> Result<(), FileError> {
        if self.end == 0 {
            self.write(HEADER.as_bytes())?;
        }
        let span = self.write(line::format(kind, id, text).as_bytes())?;
        self.index(kind, id.clone(), span);
        if self.end > (2 * self.live_bytes + SLACK_BYTES).max(self.compact_from)
            && let Err(error) = self.compact()
        {
            tracing::warn!(error = error_chain(&error), "cannot compact the call journal");
            self.compact_from = self.end + SLACK_BYTES;
        }
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> Result<Span, FileError> {
        self.file.write_all_at(bytes, self.end).map_err(failed("write", &self.path))?;
        let span = Span { start: self.end, bytes: length_of(bytes) };
        self.end += span.bytes;
        // On a disk that is nearly full, the lines go on without them.
        if self.end > self.length && self.file.write_all_at(&ZEROS, self.end).is_ok() {
            self.length = self.end + length_of(&ZEROS);
        }
        Ok(span)
    }

    fn read(&self, span: Span) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(span.bytes).map_err(io::Error::other)?];
        self.file.read_exact_at(&mut bytes, span.start)?;
        Ok(bytes)
    }

    /// Returns the text of a line; `None` if it is damaged.
    fn text(&self, span: Span) -> Result<Option<String>, FileError> {
        let bytes = self.read(span).map_err(failed("read", &self.path))?;
        Ok(line::parse(&bytes).and_then(|line| line.text).map(str::to_owned))
    }

    fn sync(&mut self) -> Result<(), FileError> {
        self.file.sync_data().map_err(failed("sync", &self.path))?;
        if !self.is_linked {
            sync_dir(&self.dir)?;
            self.is_linked = true;
        }
        Ok(())
    }

    /// Replaces the file with one that has only the live lines.
    fn compact(&mut self) -> Result<(), FileError> {
        let new = self.path.with_extension("new");
        let file = open_file(&new)?;
        let copied = self.copy_to(&file).and_then(|copied| fs::rename(&new, &self.path).map(|()| copied));
        let (calls, end) = copied.map_err(failed("write", &new)).inspect_err(|_| drop(remove_file(&new)))?;
        (self.file, self.calls, self.end, self.length) = (file, calls, end, end);
        (self.compact_from, self.is_linked) = (0, false);
        Ok(())
    }

    fn copy_to(&self, file: &File) -> io::Result<(BTreeMap<CallId, Spans>, u64)> {
        file.set_len(0)?;
        let mut writer = BufWriter::new(file);
        writer.write_all(HEADER.as_bytes())?;
        let mut end = length_of(HEADER.as_bytes());
        let mut copy = |span: Span| {
            writer.write_all(&self.read(span)?)?;
            end += span.bytes;
            Ok::<_, io::Error>(Span { start: end - span.bytes, ..span })
        };
        let mut calls = self.calls.clone();
        for spans in calls.values_mut() {
            *spans = Spans { record: copy(spans.record)?, answer: spans.answer.map(&mut copy).transpose()? };
        }
        writer.flush()?;
        file.sync_all()?;
        Ok((calls, end))
    }
}

impl CallStore for FileStore {
    fn calls(&self) -> Result<Vec<StoredCall>, StoreError> {
        let journal = lock(&self.0);
        let call = |(id, spans): (&CallId, &Spans)| {
            let record = journal.text(spans.record)?.unwrap_or_default();
            Ok(StoredCall { id: id.clone(), record, answer_bytes: spans.answer.map(|answer| answer.bytes) })
        };
        journal.calls.iter().map(call).collect()
    }

    fn write_record(&self, id: &CallId, record: &str) -> Result<(), StoreError> {
        Ok(lock(&self.0).append(Kind::Record, id, record)?)
    }

    fn write_answer(&self, id: &CallId, answer: &str) -> Result<(), StoreError> {
        Ok(lock(&self.0).append(Kind::Answer, id, answer)?)
    }

    fn read_answer(&self, id: &CallId) -> Result<Option<String>, StoreError> {
        let journal = lock(&self.0);
        let span = journal.calls.get(id).and_then(|spans| spans.answer);
        Ok(span.map(|span| journal.text(span)).transpose()?.flatten())
    }

    fn sync(&self, _: &CallId) -> Result<(), StoreError> {
        Ok(lock(&self.0).sync()?)
    }

    fn remove(&self, id: &CallId) -> Result<(), StoreError> {
        Ok(lock(&self.0).append(Kind::Forget, id, "")?)
    }
}
