//! Shows a supervisor's current run in its command line, for `ps` and for a daemon that looks for the processes of a run.

use std::fs::{self, File, OpenOptions};

use procfs_core::{FromRead, process::Stat};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The argument of a supervisor that takes its runs from the daemon's socket: blanks, which it overwrites.
pub(super) const PLACE_FOR_DIRECTORY: &str = match std::str::from_utf8(&[b' '; 300]) {
    Ok(blanks) => blanks,
    Err(_) => panic!("blanks are text"),
};

/// The place of [`PLACE_FOR_DIRECTORY`] in this process's memory.
pub(super) struct CommandLine {
    memory: File,
    place: u64,
}

impl CommandLine {
    pub(super) fn find() -> io::Result<Self> {
        let line = fs::read("/proc/self/cmdline")?;
        let place =
            line.windows(PLACE_FOR_DIRECTORY.len()).position(|part| part == PLACE_FOR_DIRECTORY.as_bytes());
        let begin = Stat::from_file("/proc/self/stat").map_err(io::Error::other)?.arg_start;
        let (Some(place), Some(begin)) = (place, begin) else { return Err(ErrorKind::NotFound.into()) };
        let place = begin + u64::try_from(place).map_err(io::Error::other)?;
        Ok(CommandLine { memory: OpenOptions::new().write(true).open("/proc/self/mem")?, place })
    }

    /// Shows a run's directory, or `idle`.
    pub(super) fn show(&self, dir: Option<&Path>) {
        let mut text = dir.map_or(&b"idle"[..], |dir| dir.as_os_str().as_bytes()).to_vec();
        text.resize(PLACE_FOR_DIRECTORY.len(), 0);
        let _only_a_name = self.memory.write_all_at(&text, self.place);
    }
}
