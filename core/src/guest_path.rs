//! Paths of files in a guest's backup, such as `/sda1/etc/passwd`. The first name is that of a file system.
//!
//! A guest chooses its file names, and they may be any bytes. Everywhere outside the node they are therefore text, in which
//! `\xHH` stands for a byte that is not safe to show, and `\\` for a backslash.

use std::fmt::{self, Write};

use crate::text::is_layout_control;

/// Linux accepts no longer path.
const BYTES_MAX: usize = 4095;

/// An absolute path without `.` and `..`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GuestPath {
    names: Vec<Vec<u8>>,
}

/// Writes a name, or the target of a link, as text.
pub fn escape(bytes: &[u8]) -> String {
    let mut text = String::new();
    let push_bytes = |text: &mut String, bytes: &[u8]| {
        bytes.iter().for_each(|byte| write!(text, "\\x{byte:02x}").expect("a string takes any text"));
    };
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if character == '\\' {
                text.push_str("\\\\");
            } else if character.is_control() || is_layout_control(character) {
                push_bytes(&mut text, character.encode_utf8(&mut [0; 4]).as_bytes());
            } else {
                text.push(character);
            }
        }
        push_bytes(&mut text, chunk.invalid());
    }
    text
}

/// Returns the bytes that a text stands for.
///
/// # Errors
/// If a backslash starts no escape.
pub fn unescape(text: &str) -> Result<Vec<u8>, &'static str> {
    const EXPECTED: &str = "expected \\\\ or \\xHH after a backslash";
    let (mut bytes, mut rest) = (Vec::new(), text);
    while let Some((plain, escaped)) = rest.split_once('\\') {
        bytes.extend(plain.as_bytes());
        if let Some(after) = escaped.strip_prefix('\\') {
            bytes.push(b'\\');
            rest = after;
            continue;
        }
        let (digits, after) =
            escaped.strip_prefix('x').and_then(|it| it.split_at_checked(2)).ok_or(EXPECTED)?;
        bytes.extend(hex::decode(digits).map_err(|_| EXPECTED)?);
        rest = after;
    }
    bytes.extend(rest.as_bytes());
    Ok(bytes)
}

impl GuestPath {
    /// Parses a path. The slash at its start may be left out.
    ///
    /// # Errors
    /// With what was expected.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let bytes = unescape(text)?;
        let names = bytes.split(|byte| *byte == b'/').filter(|name| !name.is_empty() && *name != b".");
        let names = Vec::from_iter(names.map(<[u8]>::to_vec));
        if bytes.contains(&0) || names.iter().map(|name| name.len() + 1).sum::<usize>() > BYTES_MAX {
            return Err("expected a path of at most 4095 bytes without NUL");
        }
        if names.iter().any(|name| name == b"..") {
            return Err("expected a path without ..");
        }
        Ok(GuestPath { names })
    }

    /// Returns the name of the file system, and the absolute path within it. The root has neither.
    pub fn split(&self) -> Option<(String, Vec<u8>)> {
        let (file_system, names) = self.names.split_first()?;
        Some((escape(file_system), [b"/".as_slice(), &names.join(&b'/')].concat()))
    }

    /// Iterates over its names as text.
    pub fn names(&self) -> impl Iterator<Item = String> {
        self.names.iter().map(|name| escape(name))
    }
}

impl fmt::Display for GuestPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "/{}", Vec::from_iter(self.names()).join("/"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_is_safe_text_and_comes_back() {
        for (bytes, text) in [
            (b"caf\xc3\xa9 \"x\"".as_slice(), "café \"x\""),
            (b"caf\xe9", r"caf\xe9"),
            (b"a\nb\x1b[2J", r"a\x0ab\x1b[2J"),
            (br"a\x41\", r"a\\x41\\"),
            ("\u{202e}gpj".as_bytes(), r"\xe2\x80\xaegpj"),
        ] {
            assert_eq!((escape(bytes).as_str(), unescape(text).unwrap().as_slice()), (text, bytes));
        }
    }

    #[test]
    fn a_path_stays_below_its_file_system() {
        let path = GuestPath::parse("sda1//etc/./passwd/").unwrap();
        assert_eq!(path.to_string(), "/sda1/etc/passwd");
        assert_eq!(path.split(), Some(("sda1".to_owned(), b"/etc/passwd".to_vec())));
        assert_eq!(GuestPath::parse("/").unwrap().split(), None);
        for text in [
            "/sda1/../x",
            r"/sda1/\x2e\x2e",
            r"/a\x00",
            r"/a\",
            r"/a\x4",
            r"/a\xé",
            r"/a\x+1",
            &"/a".repeat(2048),
        ] {
            assert!(GuestPath::parse(text).is_err(), "{text}");
        }
    }
}
