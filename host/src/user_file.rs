//! The reader of every text file that users write: configuration, users, tags, tokens, certificates and OS definitions.
//!
//! It takes a file as editors save it: UTF-8 with or without a byte order mark, UTF-16 with one, any kind of line end, and comments
//! in any encoding. Every file has a size limit, and every error names the file.

use std::{
    borrow::Cow,
    fmt::Display,
    fs::File,
    io::{self, Read},
    path::Path,
};

use serde::de::DeserializeOwned;

use crate::{FileError, failed};

/// The size limit of configuration files, OS definitions' settings and tokens.
pub const CONFIG_BYTES_MAX: u64 = 64 * 1024;
/// The size limit of files with certificates or keys. A bundle of all public CAs fits.
pub const PEM_BYTES_MAX: u64 = 1024 * 1024;

/// The replacement for invalid bytes.
const INVALID: char = char::REPLACEMENT_CHARACTER;
const NOT_UTF8: &str = "it contains invalid UTF-8 outside a comment; save the file as UTF-8";

/// A file that cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UserFileError {
    #[error(transparent)]
    Read(#[from] FileError),
    #[error("{file} is larger than the limit of {bytes_max} bytes")]
    TooLarge { file: String, bytes_max: u64 },
    #[error("{file}, line {line}: {why}")]
    Line { file: String, line: usize, why: String },
}

impl UserFileError {
    /// Whether the file does not exist.
    pub fn is_missing(&self) -> bool {
        matches!(self, UserFileError::Read(error) if error.kind() == io::ErrorKind::NotFound)
    }
}

/// A decoded file, whose lines end in LF.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserFile {
    name: String,
    text: String,
}

/// A line that is neither empty nor a comment.
#[derive(Debug, Clone, Copy)]
pub struct Line<'a> {
    file: &'a UserFile,
    number: usize,
    text: &'a str,
}

/// Decodes UTF-8, or UTF-16 that has a byte order mark. Drops the mark, and puts U+FFFD in place of invalid bytes.
pub fn decode_text(bytes: &[u8]) -> Cow<'_, str> {
    let (text, _, _) = encoding_rs::UTF_8.decode(bytes);
    text
}

fn read_limited(name: &Path, source: impl Read, bytes_max: u64) -> Result<Vec<u8>, UserFileError> {
    let mut bytes = Vec::new();
    let mut source = source.take(bytes_max.saturating_add(1));
    source.read_to_end(&mut bytes).map_err(failed("read", name))?;
    if source.limit() == 0 {
        return Err(UserFileError::TooLarge { file: name.display().to_string(), bytes_max });
    }
    Ok(bytes)
}

impl UserFile {
    /// Reads a file. One that is too large is refused without reading more than the limit.
    pub fn read(path: &Path, bytes_max: u64) -> Result<Self, UserFileError> {
        let file = File::open(path).map_err(failed("read", path))?;
        if file.metadata().map_err(failed("read", path))?.len() > bytes_max {
            return Err(UserFileError::TooLarge { file: path.display().to_string(), bytes_max });
        }
        Self::read_from(path, file, bytes_max)
    }

    /// Reads the bytes of a file, or of standard input for `-`, for content that must not be decoded.
    pub fn read_bytes(path: &Path, bytes_max: u64) -> Result<Vec<u8>, UserFileError> {
        if path == Path::new("-") {
            return read_limited(Path::new("standard input"), io::stdin(), bytes_max);
        }
        read_limited(path, File::open(path).map_err(failed("read", path))?, bytes_max)
    }

    /// Reads a file, or standard input for `-`.
    pub fn read_or_stdin(path: &Path, bytes_max: u64) -> Result<Self, UserFileError> {
        if path == Path::new("-") {
            return Self::read_from(Path::new("standard input"), io::stdin(), bytes_max);
        }
        Self::read(path, bytes_max)
    }

    /// Reads the configuration file that was named, which must exist, or else the default one, which counts as empty if it does not.
    pub fn read_config(named: Option<&Path>, default: &Path) -> Result<Self, UserFileError> {
        match Self::read(named.unwrap_or(default), CONFIG_BYTES_MAX) {
            Err(error) if named.is_none() && error.is_missing() => Self::decode(default, Vec::new()),
            read => read,
        }
    }

    fn read_from(name: &Path, source: impl Read, bytes_max: u64) -> Result<Self, UserFileError> {
        Self::decode(name, read_limited(name, source, bytes_max)?)
    }

    /// Decodes a file's content.
    pub fn decode(name: &Path, bytes: Vec<u8>) -> Result<Self, UserFileError> {
        let text = decode_text(&bytes).replace("\r\n", "\n").replace('\r', "\n");
        // Files that were joined with cat have a byte order mark at the start of later lines too.
        let text = text.replace("\n\u{feff}", "\n");
        let file = UserFile { name: name.display().to_string(), text };
        // UTF-16 without a mark has a NUL in every ASCII character, so in its first two bytes.
        if file.text.chars().take(2).any(|c| c == '\0') {
            return Err(file.error_at(
                0,
                "it contains NUL bytes, as UTF-16 and binary files do; save the file as UTF-8",
            ));
        }
        Ok(file)
    }

    /// Returns the name by which errors refer to the file.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the whole text, with U+FFFD in place of invalid bytes. For PEM and JSON, which programs generate.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the lines without the blanks around them, except for empty ones and those that start with `#`.
    pub fn lines(&self) -> impl Iterator<Item = Line<'_>> {
        let lines = self.text.lines().zip(1..);
        let lines = lines.map(|(text, number)| Line { file: self, number, text: text.trim() });
        lines.filter(|line| !line.text.is_empty() && !line.text.starts_with('#'))
    }

    /// Parses the file as TOML.
    pub fn toml<T: DeserializeOwned>(&self) -> Result<T, UserFileError> {
        let invalid = |error: toml::de::Error| {
            let offset = error.span().map_or(0, |span| span.start);
            let is_encoding = self.text.get(offset..).is_some_and(|rest| rest.starts_with(INVALID));
            self.error_at(offset, if is_encoding { NOT_UTF8 } else { error.message().trim_end() })
        };
        if self.text.contains(INVALID) {
            let table = toml::from_str::<toml::Table>(&self.text).map_err(invalid)?;
            if let Some((key, _)) = table.iter().find(|(_, value)| has_invalid_text(value)) {
                return Err(self.error_at_key(key, NOT_UTF8));
            }
        }
        toml::from_str(&self.text).map_err(invalid)
    }

    /// Makes an error about the line that sets a TOML key; about the first line if none does.
    pub fn error_at_key(&self, key: &str, why: impl Display) -> UserFileError {
        let sets_key = |line: &Line<'_>| {
            line.text.split_once('=').is_some_and(|(name, _)| name.trim().trim_matches(['"', '\'']) == key)
        };
        self.error(self.lines().find(sets_key).map_or(1, |line| line.number), why)
    }

    fn error_at(&self, offset: usize, why: impl Display) -> UserFileError {
        self.error(self.text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1, why)
    }

    fn error(&self, line: usize, why: impl Display) -> UserFileError {
        UserFileError::Line { file: self.name.clone(), line, why: why.to_string() }
    }
}

fn has_invalid_text(value: &toml::Value) -> bool {
    value.as_str().is_some_and(|text| text.contains(INVALID))
        || value.as_array().is_some_and(|items| items.iter().any(has_invalid_text))
        || value.as_table().is_some_and(|table| table.values().any(has_invalid_text))
}

impl<'a> Line<'a> {
    /// Returns the line without its comment, which starts with a `#` after a blank.
    pub fn content(self) -> Result<&'a str, UserFileError> {
        self.content_after(0)
    }

    /// Returns the line without its comment, which cannot start within the first `words` words: a password may begin with `#`.
    pub fn content_after(self, words: usize) -> Result<&'a str, UserFileError> {
        let starts_word = |at: &usize| self.text[..*at].ends_with(char::is_whitespace);
        let is_late = |at: &usize| self.text[..*at].split_whitespace().take(words).count() == words;
        let mut marks = self.text.match_indices('#').map(|(at, _)| at);
        let content = self.text[..marks.find(|at| starts_word(at) && is_late(at)).unwrap_or(self.text.len())]
            .trim_end();
        if content.contains(INVALID) { Err(self.error(NOT_UTF8)) } else { Ok(content) }
    }

    /// Returns the line with its comment.
    pub fn whole(self) -> &'a str {
        self.text
    }

    /// Returns the first word, whatever the rest of the line holds.
    pub fn first_word(self) -> &'a str {
        self.text.split_whitespace().next().unwrap_or_default()
    }

    /// Makes an error about this line.
    pub fn error(self, why: impl Display) -> UserFileError {
        self.file.error(self.number, why)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn decode(bytes: &[u8]) -> Result<UserFile, String> {
        UserFile::decode(Path::new("f"), bytes.to_vec()).map_err(|error| error.to_string())
    }

    fn lines(bytes: &[u8]) -> Result<Vec<String>, String> {
        let file = decode(bytes)?;
        file.lines()
            .map(|line| line.content().map(str::to_owned).map_err(|error| error.to_string()))
            .collect()
    }

    fn toml(bytes: &[u8]) -> Result<BTreeMap<String, String>, String> {
        decode(bytes)?.toml().map_err(|error| error.to_string())
    }

    #[test]
    fn files_read_the_same_however_they_were_saved() {
        let plain = "a = 'x#y'\nb = 'é'\n";
        let utf16 = |unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
            format!("\u{feff}{}", plain.replace('\n', "\r\n")).encode_utf16().flat_map(unit).collect()
        };
        let variants = [
            format!("\u{feff}{plain}").into_bytes(),
            format!("\u{feff}{}", plain.replace('\n', "\n\u{feff}")).into_bytes(),
            plain.replace('\n', "\r\n").into_bytes(),
            plain.replace('\n', "\r").into_bytes(),
            plain.replace('\n', " \t\n\n").into_bytes(),
            plain.trim_end().as_bytes().to_vec(),
            [b"# M\xfcller\n", plain.trim_end().as_bytes(), b" # M\xfcller"].concat(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ];
        for variant in variants {
            assert_eq!(lines(&variant).unwrap(), ["a = 'x#y'", "b = 'é'"], "{variant:?}");
            assert_eq!(toml(&variant).unwrap(), toml(plain.as_bytes()).unwrap(), "{variant:?}");
        }
    }

    #[test]
    fn errors_name_the_file_the_line_and_the_cause() {
        let latin = b"# M\xfcller\r\na = '#M\xfcller'\r\n";
        assert_eq!(lines(latin).unwrap_err(), format!("f, line 2: {NOT_UTF8}"));
        assert_eq!(toml(latin).unwrap_err(), format!("f, line 2: {NOT_UTF8}"));
        assert_eq!(toml(b"\n\nM\xfcller = 'a'").unwrap_err(), format!("f, line 3: {NOT_UTF8}"));
        assert!(toml(b"a = 'x'\nb = 1").unwrap_err().starts_with("f, line 2: invalid type"));
        assert!(lines(b"a\0b\0").unwrap_err().starts_with("f, line 1: it contains NUL bytes"));
    }

    #[test]
    fn a_large_file_and_an_endless_one_are_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "1234").unwrap();
        assert_eq!(UserFile::read(file.path(), 4).unwrap().text(), "1234");
        file.as_file().set_len(1 << 40).unwrap();
        for path in [file.path(), Path::new("/dev/zero")] {
            let error = UserFile::read(path, 4).unwrap_err().to_string();
            assert_eq!(error, format!("{} is larger than the limit of 4 bytes", path.display()));
        }
    }
}
