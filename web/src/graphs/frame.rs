//! A frame: the mean values of all objects in one slot of time.
//!
//! Its file has a SHA-256 of the rest, the version (1 byte), the slot (8), and rows in the order of their keys. A row
//! has the key (8), the seconds that it covers (2), and the values (2 each). Numbers are little-endian.

use std::array;

use sha2::{Digest, Sha256};

/// The rows of a frame. Further objects get no points.
pub(crate) const OBJECTS_MAX: usize = 32_768;
pub(super) const COLUMNS: usize = 7;
pub(super) const FILE_BYTES_MAX: usize = 32 + 1 + 8 + OBJECTS_MAX * size_of::<Row>();
const VERSION: u8 = 1;
/// A stored value is a mantissa of so many bits below a shift, which is exact to 0.1%.
const MANTISSA_BITS: u32 = 11;
const MANTISSA_MAX: u64 = (1 << MANTISSA_BITS) - 1;
const VALUE_MAX: u64 = MANTISSA_MAX << 30;
const UNKNOWN: u16 = u16::MAX;

/// The quantities of one object, with `None` for those that are unknown.
pub(crate) type Values = [Option<u64>; COLUMNS];
/// A digest of an object's UUID.
pub(super) type Key = [u8; 8];
pub(super) type Row = [u8; 10 + 2 * COLUMNS];

pub(super) fn key_of(uuid: &str) -> Key {
    let digest = Sha256::digest(uuid);
    array::from_fn(|index| digest[index])
}

fn pack(value: u64) -> u16 {
    let value = value.min(VALUE_MAX);
    let shift = (u64::BITS - value.leading_zeros()).saturating_sub(MANTISSA_BITS);
    u16::try_from((u64::from(shift) << MANTISSA_BITS) | (value >> shift)).expect("the shift has five bits")
}

fn unpack(packed: u16) -> Option<u64> {
    (packed != UNKNOWN).then(|| (u64::from(packed) & MANTISSA_MAX) << (packed >> MANTISSA_BITS))
}

pub(super) fn encode_row(key: Key, seconds: u16, values: Values) -> Row {
    let mut row = Row::default();
    row[..8].copy_from_slice(&key);
    row[8..10].copy_from_slice(&seconds.to_le_bytes());
    row[10..].copy_from_slice(values.map(|it| it.map_or(UNKNOWN, pack).to_le_bytes()).as_flattened());
    row
}

pub(super) fn decode_row(row: &Row) -> (Key, u16, Values) {
    let number = |at: usize| u16::from_le_bytes([row[at], row[at + 1]]);
    (array::from_fn(|index| row[index]), number(8), array::from_fn(|index| unpack(number(10 + 2 * index))))
}

/// The reason why a file holds no frame.
#[derive(Debug, thiserror::Error)]
pub(super) enum FrameError {
    #[error(transparent)]
    Read(#[from] std::io::Error),
    #[error("it is damaged")]
    Damaged,
    #[error("it has format {0}, which is from a newer release")]
    Newer(u8),
}

pub(super) struct Frame {
    /// The time since 1970, in steps of its span.
    pub(super) slot: u64,
    pub(super) rows: Box<[Row]>,
}

impl Frame {
    pub(super) fn get(&self, key: Key) -> Option<Values> {
        let index = self.rows.binary_search_by(|row| row[..8].cmp(&key)).ok()?;
        Some(decode_row(&self.rows[index]).2)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let body = [&[VERSION][..], &self.slot.to_le_bytes(), self.rows.as_flattened()].concat();
        [&Sha256::digest(&body)[..], &body].concat()
    }

    pub(super) fn decode(file: &[u8]) -> Result<Self, FrameError> {
        let checked = file.split_at_checked(32).filter(|(sum, body)| **sum == Sha256::digest(body)[..]);
        let (version, rest) = checked.and_then(|(_, body)| body.split_first()).ok_or(FrameError::Damaged)?;
        if *version > VERSION {
            return Err(FrameError::Newer(*version));
        }
        let (slot, rows) = rest.split_first_chunk().ok_or(FrameError::Damaged)?;
        let (rows, []) = rows.as_chunks() else { return Err(FrameError::Damaged) };
        Ok(Frame { slot: u64::from_le_bytes(*slot), rows: rows.into() })
    }
}
