//! Lists the files of a tar archive, with the places of their data. Nothing is ever extracted under its own name.
//!
//! The `tar` crate is not used: it lacks the sparse files of pax, and yields holes as zeros that must all be read.

use std::io;

use super::{
    archive::{Bounded, TarError},
    header::{self, BLOCK_BYTES, Extensions, corrupt, has_valid_checksum, number, shown},
    sparse::{MAP_NUMBERS_MAX, extents, gnu_map, pax_map, too_fragmented},
};
use crate::read_at::ReadAt;

/// An appliance has a handful of files, and a root file system has thousands.
const HEADERS_MAX: usize = 1000;
/// The limit on all extended headers together, which may hold the maps of sparse files.
const EXTENSION_BYTES_MAX: u64 = 8 << 20;

/// A regular file in an archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub name: String,
    /// Its length, with its holes.
    pub bytes: u64,
    /// Its data, in ascending order.
    pub extents: Vec<Extent>,
}

/// A part of a member that is stored in one piece.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    /// The offset in the archive.
    pub stored_at: u64,
    /// The offset in the member.
    pub offset: u64,
    pub bytes: u64,
}

impl Member {
    /// Reads at most `bytes_max` bytes from its start.
    pub fn head(&self, archive: &dyn ReadAt, bytes_max: u64) -> io::Result<Vec<u8>> {
        let index = |bytes: u64| usize::try_from(bytes).map_err(io::Error::other);
        let (length, mut head) = (self.bytes.min(bytes_max), Vec::new());
        for extent in self.extents.iter().take_while(|extent| extent.offset < length) {
            head.resize(index(extent.offset)?, 0);
            head.extend(archive.bytes_at(extent.stored_at, extent.bytes.min(length - extent.offset))?);
        }
        head.resize(index(length)?, 0);
        Ok(head)
    }
}

/// The way in which an archive must end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// With a block of zeros. Without it, the archive may have lost whole members.
    Marked,
    /// After any member, for a caller that knows which ones it needs.
    Any,
}

/// A position in an archive, with what the headers before it have said.
struct Reader<'a> {
    archive: &'a Bounded<'a>,
    position: u64,
    extensions: Extensions,
    extension_bytes: u64,
    bytes_max: u64,
}

/// Lists the regular files. Refuses links and devices, and any file of more than `bytes_max` bytes.
pub fn members(
    file: &dyn ReadAt,
    length: u64,
    bytes_max: u64,
    ending: Ending,
) -> Result<Vec<Member>, TarError> {
    let archive = &Bounded { file, length };
    let mut reader =
        Reader { archive, position: 0, extensions: Extensions::default(), extension_bytes: 0, bytes_max };
    let mut members = Vec::<Member>::new();
    for _ in 0..HEADERS_MAX {
        if ending == Ending::Any && reader.position >= length {
            return Ok(members);
        }
        let header = archive.read(reader.position, BLOCK_BYTES, "the next header of its tar archive")?;
        if header.iter().all(|byte| *byte == 0) {
            return Ok(members);
        }
        if !has_valid_checksum(&header) {
            return Err(corrupt(&format!("a damaged header at offset {}", reader.position)));
        }
        reader.position += BLOCK_BYTES;
        members.extend(reader.entry(&header)?);
        reader.position = reader.position.next_multiple_of(BLOCK_BYTES);
        if members.iter().map(|member| 2 * member.extents.len()).sum::<usize>() > MAP_NUMBERS_MAX {
            return Err(too_fragmented());
        }
    }
    Err(TarError::Archive(format!("has more than {HEADERS_MAX} entries")))
}

impl Reader<'_> {
    /// Moves past the data that belongs to a header. Returns the file that it describes, if any.
    fn entry(&mut self, header: &[u8]) -> Result<Option<Member>, TarError> {
        let (kind, stored) = (header[156], number(&header[124..136])?);
        match kind {
            b'x' => {
                let records = self.extension(stored)?;
                self.extensions.add_records(&records)?;
            }
            b'L' => self.extensions.name = Some(shown(&self.extension(stored)?)),
            // Global pax records, the target of a link, and the label of a volume.
            b'g' | b'K' | b'V' => drop(self.extension(stored)?),
            _ => {
                let mut extensions = std::mem::take(&mut self.extensions);
                let name = extensions.sparse_name.take().or(extensions.name.take());
                let name = name.unwrap_or_else(|| header::name(header));
                return match kind {
                    0 | b'0' | b'7' | b'S' => self.file(header, name, extensions).map(Some),
                    b'5' => Ok(None),
                    b'1' | b'2' => Err(TarError::Archive(format!("contains the link {name:?}"))),
                    _ => Err(TarError::Archive(format!("contains {name:?}, which is not a regular file"))),
                };
            }
        }
        Ok(None)
    }

    fn extension(&mut self, bytes: u64) -> Result<Vec<u8>, TarError> {
        self.extension_bytes = self.extension_bytes.saturating_add(bytes);
        if self.extension_bytes > EXTENSION_BYTES_MAX {
            return Err(TarError::Archive(format!(
                "has more than {EXTENSION_BYTES_MAX} bytes of extended headers"
            )));
        }
        let data = self.archive.read(self.position, bytes, "an extended header of its tar archive")?;
        self.position += bytes;
        Ok(data)
    }

    fn file(&mut self, header: &[u8], name: String, extensions: Extensions) -> Result<Member, TarError> {
        let stored = extensions.stored_bytes.map_or_else(|| number(&header[124..136]), Ok)?;
        let is_gnu_sparse = header[156] == b'S';
        let sparse_bytes =
            if is_gnu_sparse { Some(number(&header[483..495])?) } else { extensions.sparse_bytes };
        let bytes = sparse_bytes.unwrap_or(stored);
        if bytes > self.bytes_max {
            return Err(TarError::OverLimit { what: "a file in the tar archive", bytes_max: self.bytes_max });
        }
        let mut map = match sparse_bytes {
            None => vec![0, stored],
            Some(_) if is_gnu_sparse => gnu_map(self.archive, header, &mut self.position)?,
            Some(_) => extensions.sparse_map,
        };
        self.archive.require(self.position, stored, "a file in its tar archive")?;
        // Unlike GNU tar's own map, that of pax counts as data.
        let end = self.position + stored;
        if extensions.has_map_in_data {
            map = pax_map(self.archive, &mut self.position)?;
        }
        let extents = extents(&map, bytes, (self.position, end))?;
        self.position = end;
        Ok(Member { name, bytes, extents })
    }
}
