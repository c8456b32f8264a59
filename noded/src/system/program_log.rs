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

/// Returns the last whole lines of a text, as [`last_lines`] does for a log.
pub(crate) fn last_lines_of(text: &str) -> &str {
    let from = text.len().saturating_sub(usize::try_from(TAIL_BYTES_MAX).expect("the limit is small"));
    let end = (from..text.len()).find_map(|from| text.get(from..)).unwrap_or_default();
    whole_lines(end, from > 0)
}

/// Reads the end of a log, and says whether there is more before it.
pub(crate) fn read_end(mut log: &File, bytes_max: u64) -> io::Result<(String, bool)> {
    let from = log.metadata()?.len().saturating_sub(bytes_max);
    log.seek(SeekFrom::Start(from))?;
    let mut bytes = Vec::new();
    log.take(bytes_max).read_to_end(&mut bytes)?;
    Ok((String::from_utf8_lossy(&bytes).into_owned(), from > 0))
}

fn read(log: &Path) -> io::Result<String> {
    let (text, is_cut) = read_end(&File::open(log)?, TAIL_BYTES_MAX)?;
    Ok(whole_lines(&text, is_cut).to_owned())
}

fn whole_lines(text: &str, is_cut: bool) -> &str {
    text.split_once('\n').filter(|_| is_cut).map_or(text, |(_, lines)| lines).trim()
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
