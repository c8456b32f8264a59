//! A supervisor's report: an append-only file with one record per line. An unterminated line is ignored.

use std::fs::File;
use std::io::{Read, Write};
use std::path::PathBuf;

use muster_core::hooks::{ScriptResult, Skipped};
use muster_host::{NewerFormat, ProcessId, failed};
use serde::{Deserialize, Serialize};
use serde_json::Value;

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
    Ended(ScriptResult),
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
}

impl ReportWriter {
    /// A writer that goes on where the report ends.
    pub(super) fn new(run_dir: &RunDir, file: File, wake: File) -> Result<Self, SupervisorError> {
        let path = run_dir.report_path();
        let whole_bytes = file.metadata().map_err(failed("read", &path))?.len();
        Ok(ReportWriter { path, file, wake, whole_bytes })
    }

    /// Where the daemon is woken.
    pub(super) fn wake(&self) -> &File {
        &self.wake
    }

    /// Adds a record, and wakes the daemon where that is a result. After an error the report is as it was before.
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
        match record {
            // Of use only when this process is gone.
            Record::Begun { .. } | Record::Started(_) => {}
            Record::Ended(_) | Record::Done { .. } => {
                // Where the pipe is full the daemon has been woken often enough; where it is closed nobody listens.
                let _may_be_full = self.wake.write(b"\n");
            }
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
        let record: Value = serde_json::from_slice(line).map_err(damaged)?;
        // The first record has the version, which is read before anything else.
        if let Some(version) = record.pointer("/begun/version") {
            NewerFormat::check(self.path.display(), u32::deserialize(version).map_err(damaged)?, VERSION)?;
        }
        Record::deserialize(record).map_err(damaged)
    }
}
