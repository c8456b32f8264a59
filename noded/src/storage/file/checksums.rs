//! The checksums of an export's images: `SHA256SUMS`, as `sha256sum` writes and checks it.
//!
//! It has the digest of each image, or for one with large holes that of its chunk list. `docs/reference/backup-format.md` describes it.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Write},
};

use muster_host::hex_of;

use super::super::{ImageName, MIB};
use crate::disk_data::{
    image::is_zero,
    sha256::Sha256,
    sparse::{Pieces, SparseFile},
};

pub(crate) const CHECKSUMS: &str = "SHA256SUMS";
/// Ends the name of an image's chunk list.
pub(super) const CHUNKS: &str = ".chunks";
/// An image with more holes gets a chunk list. Hashing these takes about half a second.
const HASHED_HOLE_BYTES_MAX: u64 = 1 << 30;

/// What the entry of an image in `SHA256SUMS` is the digest of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Method {
    Whole,
    /// A text with the image's length, and the offset and the digest of each MiB that is not all zeros.
    Chunks,
}

impl Method {
    pub(super) fn choose(image: &mut SparseFile, length: u64) -> Self {
        let holes = image.data_bytes(length, MIB).map(|data| length - data);
        if holes.is_some_and(|holes| holes <= HASHED_HOLE_BYTES_MAX) { Method::Whole } else { Method::Chunks }
    }

    /// Returns the name of the file that the entry describes.
    pub(super) fn entry(self, image: &str) -> String {
        match self {
            Method::Whole => image.to_owned(),
            Method::Chunks => format!("{image}{CHUNKS}"),
        }
    }

    /// Removes the entry of an image from a list, and returns its method and its digest.
    pub(crate) fn take(all: &mut BTreeMap<String, String>, image: &str) -> Option<(Self, String)> {
        [Method::Whole, Method::Chunks].into_iter().find_map(|it| Some((it, all.remove(&it.entry(image))?)))
    }
}

/// Reads an image, and computes the digest of its entry from the very bytes that it yields.
pub(crate) struct Hashing {
    pieces: Pieces,
    method: Method,
    hasher: Sha256,
    /// The lines of the chunk list that are not yet hashed.
    lines: String,
    list: Option<io::BufWriter<File>>,
    /// The sum of all pieces.
    pub(crate) bytes: Option<u64>,
}

impl Hashing {
    /// Starts to read an image. With `list`, it also writes the chunk list there.
    pub(crate) fn new(mut image: SparseFile, length: u64, method: Method, list: Option<File>) -> Self {
        let (bytes, pieces, lines) = match method {
            Method::Whole => (Some(length), image.pieces(0..length, MIB).with_holes(), String::new()),
            Method::Chunks => (
                image.data_bytes(length, MIB),
                image.pieces(0..length, MIB),
                format!("muster-chunks 1 {length}\n"),
            ),
        };
        Hashing { pieces, method, hasher: Sha256::new(), lines, list: list.map(io::BufWriter::new), bytes }
    }

    /// Returns the next MiB. It is verified only once the whole digest is.
    pub(crate) fn next(&mut self) -> io::Result<Option<(u64, &[u8])>> {
        let piece = self.pieces.next()?;
        match (piece, self.method) {
            (Some((_, data)), Method::Whole) => self.hasher.update(data),
            (Some((offset, data)), Method::Chunks) if !is_zero(data) => {
                self.lines += &format!("{offset} {}\n", hex_of(&Sha256::digest(data)));
            }
            (Some(_), Method::Chunks) | (None, _) => {}
        }
        let lines = std::mem::take(&mut self.lines);
        self.hasher.update(&lines);
        self.list.iter_mut().try_for_each(|list| list.write_all(lines.as_bytes())).map(|()| piece)
    }

    /// Returns the digest in hexadecimal, after the last piece.
    pub(crate) fn finish(self) -> io::Result<String> {
        self.list.into_iter().try_for_each(|list| list.into_inner()?.sync_all())?;
        Ok(hex_of(&self.hasher.finalize()))
    }
}

pub(super) fn text(digests: &BTreeMap<String, String>) -> String {
    digests.iter().map(|(name, digest)| format!("{digest}  {name}\n")).collect()
}

/// Reads the file: the digest of each image. `None` where a line is not as [`text`] writes it.
pub(crate) fn parse(text: &str) -> Option<BTreeMap<String, String>> {
    let line = |line: &str| {
        let (digest, name) = line.split_once("  ")?;
        let is_digest = digest.len() == 64 && digest.bytes().all(|byte| byte.is_ascii_hexdigit());
        ImageName::parse(name.strip_suffix(CHUNKS).unwrap_or(name)).ok().filter(|_| is_digest)?;
        Some((name.to_owned(), digest.to_ascii_lowercase()))
    };
    text.lines().map(line).collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use sha2::{Digest, Sha256};

    use super::*;

    /// Returns the digest of a file, and the bytes that were hashed.
    fn digest(file: &File, list: Option<File>) -> (Method, String, usize) {
        let (mut image, length) =
            (SparseFile::new(file.try_clone().unwrap()), file.metadata().unwrap().len());
        let method = Method::choose(&mut image, length);
        let (mut hashing, mut hashed) = (Hashing::new(image, length, method, list), 0);
        while let Some((_, data)) = hashing.next().unwrap() {
            hashed += data.len();
        }
        (method, hashing.finish().unwrap(), hashed)
    }

    #[test]
    fn a_digest_is_of_the_whole_content_with_its_holes() {
        let (file, mut content) = (tempfile::tempfile().unwrap(), vec![0; (3 << 20) + 5]);
        file.set_len(3 * MIB + 5).unwrap();
        file.write_all_at(b"in the middle", 2_000_003).unwrap();
        content[2_000_003..2_000_016].copy_from_slice(b"in the middle");
        assert_eq!(digest(&file, None), (Method::Whole, hex_of(&Sha256::digest(&content)), content.len()));
        let empty = digest(&tempfile::tempfile().unwrap(), None).1;
        assert_eq!(empty, "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");
    }

    #[test]
    fn large_holes_are_not_hashed_and_the_digest_does_not_depend_on_allocation() {
        let (file, list) = (tempfile::tempfile().unwrap(), tempfile::NamedTempFile::new().unwrap());
        file.set_len(2 << 40).unwrap();
        file.write_all_at(b"data", (1 << 40) + 9).unwrap();
        let (method, found, hashed) = digest(&file, Some(list.reopen().unwrap()));
        assert_eq!((method, hashed), (Method::Chunks, 1 << 20));
        assert_eq!(found, hex_of(&Sha256::digest(std::fs::read(list.path()).unwrap())));
        file.write_all_at(&[0; 4096], 5 * MIB).unwrap();
        assert_eq!(digest(&file, None).1, found);
        file.write_all_at(&[1], 7 * MIB).unwrap();
        assert_ne!(digest(&file, None).1, found, "damage in a hole");
    }

    #[test]
    fn the_file_is_read_as_it_is_written() {
        let digests = BTreeMap::from([
            ("sda.raw".to_owned(), "0a".repeat(32)),
            ("sdb.raw".to_owned(), "0b".repeat(32)),
        ]);
        let written = text(&digests);
        assert!(written.starts_with(&format!("{}  sda.raw\n", "0a".repeat(32))), "{written}");
        assert_eq!(parse(&written), Some(digests));
        assert_eq!(parse(""), Some(BTreeMap::new()));
        for wrong in [
            "sda.raw",
            "0a  sda.raw",
            &format!("{}  ../x.raw", "0a".repeat(32)),
            &format!("{} sda.raw", "0a".repeat(32)),
        ] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
