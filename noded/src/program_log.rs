//! The logs of long-running programs: limits their size and quotes their tail in errors, since the last output usually
//! explains a failure.

use std::{
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom},
    path::Path,
};

/// How much of a log an error holds: some lines, and far below a message's bound.
const TAIL_BYTES_MAX: u64 = 2000;

/// How large a log may become before it begins anew.
const BYTES_MAX: u64 = 1024 * 1024;

/// Makes an empty log, whose writer goes on at the new end when it was cut.
pub(crate) fn create(log: &Path) -> io::Result<File> {
    File::create(log)?;
    File::options().append(true).open(log)
}

/// Makes a log begin anew that is too large; one that is gone is fine.
pub(crate) fn cut(log: &Path) -> io::Result<()> {
    match fs::metadata(log) {
        Ok(metadata) if metadata.len() > BYTES_MAX => File::options().write(true).open(log)?.set_len(0),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Formats the last whole lines of a log as the end of an error message; empty if there are none or it can't be read.
pub(crate) fn tail(log: &Path) -> String {
    muster_core::text::output_suffix(&last_lines(log))
}

/// Returns the last whole lines of a log; empty if there are none or it can't be read.
pub(crate) fn last_lines(log: &Path) -> String {
    read(log).unwrap_or_default()
}

fn read(log: &Path) -> io::Result<String> {
    let mut file = File::open(log)?;
    let length = file.metadata()?.len();
    let from = length.saturating_sub(TAIL_BYTES_MAX);
    file.seek(SeekFrom::Start(from))?;
    let mut bytes = Vec::new();
    file.take(TAIL_BYTES_MAX).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let whole = if from == 0 { &text } else { text.split_once('\n').map_or(&*text, |(_, lines)| lines) };
    Ok(whole.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_log_that_grew_too_much_begins_anew() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        cut(&path).unwrap();
        let mut log = create(&path).unwrap();
        log.write_all(&vec![b'x'; usize::try_from(BYTES_MAX).unwrap()]).unwrap();
        cut(&path).unwrap();
        log.write_all(b"y").unwrap();
        assert_eq!(log.metadata().unwrap().len(), BYTES_MAX + 1);
        cut(&path).unwrap();
        log.write_all(b"new").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
    }

    #[test]
    fn the_last_whole_lines() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("log");
        assert_eq!(tail(&log), "");
        std::fs::write(&log, "one\ntwo\n").unwrap();
        assert_eq!(tail(&log), "; output: one\ntwo");
        std::fs::write(&log, format!("{}\nlast\n", "x".repeat(3000))).unwrap();
        assert_eq!(tail(&log), "; output: last");
        std::fs::write(&log, "y".repeat(3000)).unwrap();
        assert_eq!(read(&log).unwrap().len(), 2000);
    }
}
