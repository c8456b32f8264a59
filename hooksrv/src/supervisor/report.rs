//! A supervisor's report: an append-only file with one record per line. An unterminated line is ignored.

use std::fs::File;
use std::io::{Read, Write};
use std::path::PathBuf;

use muster_core::hooks::{ScriptResult, Skipped};
use muster_host::{NewerFormat, ProcessId, failed};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::pool::NEWS;
use super::request::VERSION;
use super::run_dir::{RunDir, SupervisorError};

/// A record of the report.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Record {
    /// No script was started before this.
    Begun {
        version: u32,
    },
    /// A script's process, so that what is left of it can be ended should the supervisor die.
    Started(ProcessId),
    Ended(Box<ScriptResult>),
    /// The run has ended; with the results before it this is the whole answer.
    Done {
        skipped: Vec<Skipped>,
        failure: Option<String>,
        global_post_absent: bool,
    },
}

/// The supervisor's writer of a report.
#[derive(Debug)]
pub(super) struct ReportWriter {
    path: PathBuf,
    file: File,
    /// Where the daemon that started the supervisor is woken.
    wake: File,
    /// Length of the whole records.
    whole_bytes: u64,
    /// The daemon has not been woken for the last result.
    has_news: bool,
}

impl ReportWriter {
    /// A writer that goes on where the report ends.
    pub(super) fn new(run_dir: &RunDir, file: File, wake: File) -> Result<Self, SupervisorError> {
        let path = run_dir.report_path();
        let whole_bytes = file.metadata().map_err(failed("read", &path))?.len();
        Ok(ReportWriter { path, file, wake, whole_bytes, has_news: false })
    }

    /// Where the daemon is woken.
    pub(super) fn wake(&self) -> &File {
        &self.wake
    }

    /// Wakes the daemon if the report has a result that it has not been woken for.
    pub(super) fn signal(&mut self) {
        if std::mem::take(&mut self.has_news) {
            // Where the socket is full the daemon has been woken often enough; where it is closed nobody listens.
            let _may_be_full = self.wake.write(&[NEWS]);
        }
    }

    /// Adds a record. The daemon is woken for a result when the next script has started or the run has ended, which keeps
    /// its work out of their way. After an error the report is as it was before.
    pub(super) fn write(&mut self, record: &Record) -> Result<(), SupervisorError> {
        let mut line = serde_json::to_vec(record)
            .map_err(|source| SupervisorError::Record { path: self.path.clone(), source })?;
        line.push(b'\n');
        if let Err(error) = self.file.write_all(&line) {
            // Else the next record would continue the broken line.
            self.file.set_len(self.whole_bytes).map_err(failed("truncate", &self.path))?;
            return Err(failed("write", &self.path)(error).into());
        }
        self.whole_bytes += u64::try_from(line.len()).expect("a line fits into memory");
        self.has_news |= matches!(record, Record::Ended(_) | Record::Done { .. });
        if matches!(record, Record::Started(_) | Record::Done { .. }) {
            self.signal();
        }
        Ok(())
    }
}

/// The daemon's reader of a report, which returns each record once.
#[derive(Debug)]
pub(super) struct ReportReader<F> {
    path: PathBuf,
    file: F,
    /// What was read of a line that had no end yet.
    begun: Vec<u8>,
}

impl ReportReader<File> {
    pub(super) fn open(run_dir: &RunDir) -> Result<Self, SupervisorError> {
        let path = run_dir.report_path();
        let file = File::open(&path).map_err(failed("open", &path))?;
        Ok(ReportReader { path, file, begun: Vec::new() })
    }
}

impl<F: Read> ReportReader<F> {
    /// Reads by a handle that is there: another one would end the lock when it is closed.
    pub(super) fn of(run_dir: &RunDir, file: F) -> Self {
        ReportReader { path: run_dir.report_path(), file, begun: Vec::new() }
    }

    /// The records that were written since the last time.
    pub(super) fn read(&mut self) -> Result<Vec<Record>, SupervisorError> {
        self.file.read_to_end(&mut self.begun).map_err(failed("read", &self.path))?;
        let whole = self.begun.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        let lines: Vec<u8> = self.begun.drain(..whole).collect();
        let lines = lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        let records = lines.map(|line| self.record(line));
        records.collect()
    }

    fn record(&self, line: &[u8]) -> Result<Record, SupervisorError> {
        let damaged = |source| SupervisorError::Record { path: self.path.clone(), source };
        // The first record has the version, which is read before anything else.
        if line.starts_with(b"{\"begun\"") {
            let record: Value = serde_json::from_slice(line).map_err(damaged)?;
            let version = u32::deserialize(&record["begun"]["version"]).map_err(damaged)?;
            NewerFormat::check(self.path.display(), version, VERSION)?;
        }
        serde_json::from_slice(line).map_err(damaged)
    }
}
