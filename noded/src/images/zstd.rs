//! Reads the headers of zstd frames and blocks (RFC 8878), which tell lengths without any decompression.

use super::bytes::{ReadAt, little_endian};

const FRAME: u64 = 0xfd2f_b528;
/// The first of the 16 magic numbers of frames that hold no content.
const SKIPPABLE: u64 = 0x184d_2a50;
/// Covers 128 GiB in full blocks, and takes about a second.
const HEADERS_MAX: u32 = 1 << 20;

/// Returns whether a file starts with a frame. pzstd starts with a skippable one.
pub(super) fn has_magic(head: &[u8]) -> bool {
    head.get(..4).map(little_endian).is_some_and(|magic| magic == FRAME || magic & !0xf == SKIPPABLE)
}

/// A position in a sequence of frames.
struct Cursor<'a> {
    file: &'a dyn ReadAt,
    position: u64,
    headers_left: u32,
    /// A lower bound on the content of the frames so far.
    content_bytes: u64,
}

impl<'a> Cursor<'a> {
    fn new(file: &'a dyn ReadAt) -> Self {
        Cursor { file, position: 0, headers_left: HEADERS_MAX, content_bytes: 0 }
    }

    fn number(&mut self, bytes: u64) -> Option<u64> {
        self.headers_left = self.headers_left.checked_sub(1)?;
        let number = little_endian(&self.file.bytes_at(self.position, bytes).ok()?);
        self.position += bytes;
        Some(number)
    }

    /// Moves past one frame. Returns `None` if its headers are invalid or missing.
    fn skip_frame(&mut self) -> Option<()> {
        match self.number(4)? {
            FRAME => {}
            magic if magic & !0xf == SKIPPABLE => return self.number(4).map(|bytes| self.position += bytes),
            _ => return None,
        }
        let descriptor = self.number(1)?;
        let (is_single_segment, has_checksum) = (descriptor & 0x20 != 0, descriptor & 0x04 != 0);
        let dictionary_id_bytes = (1 << (descriptor & 3)) >> 1;
        self.position += u64::from(!is_single_segment) + dictionary_id_bytes;
        let declared = match descriptor >> 6 {
            0 => self.number(u64::from(is_single_segment))?,
            1 => self.number(2)? + 256,
            flag => self.number(1 << flag)?,
        };
        self.content_bytes = self.content_bytes.saturating_add(declared);
        loop {
            let header = self.number(3)?;
            // A block is raw, one repeated byte, or compressed to an unknown length.
            let (stored, content) = match (header >> 1 & 3, header >> 3) {
                (0, bytes) => (bytes, bytes),
                (1, bytes) => (1, bytes),
                (2, bytes) => (bytes, 0),
                _ => return None,
            };
            self.position += stored;
            if declared == 0 {
                self.content_bytes = self.content_bytes.saturating_add(content);
            }
            if header & 1 != 0 {
                self.position += if has_checksum { 4 } else { 0 };
                return Some(());
            }
        }
    }
}

/// Returns a lower bound on the length that a zstd file decompresses to.
pub fn content_bytes_min(file: &impl ReadAt) -> u64 {
    let mut cursor = Cursor::new(file);
    while cursor.skip_frame().is_some() {}
    cursor.content_bytes
}

pub(super) fn starts_with_whole_frame(data: &[u8]) -> bool {
    let mut cursor = Cursor::new(&data);
    cursor.skip_frame().is_some() && usize::try_from(cursor.position).is_ok_and(|end| end <= data.len())
}
