//! Decodes the headers of a tar archive: the blocks of v7, ustar and GNU tar, and the records of pax.

use super::archive::TarError;

pub(super) const BLOCK_BYTES: u64 = 512;
const SHOWN_CHARS_MAX: usize = 256;

pub(super) fn corrupt(what: &str) -> TarError {
    TarError::Corrupt(format!("its tar archive has {what}"))
}

/// Returns a field up to its first NUL.
fn text(field: &[u8]) -> &[u8] {
    field.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// Returns a name for messages and comparisons. Names are never used as paths.
pub(super) fn shown(name: &[u8]) -> String {
    String::from_utf8_lossy(text(name)).chars().take(SHOWN_CHARS_MAX).collect()
}

/// Decodes a numeric field: octal, or binary where GNU tar needs 8 GiB or more.
pub(super) fn number(field: &[u8]) -> Result<u64, TarError> {
    let number = match field {
        [0x80, binary @ ..] => {
            binary.iter().try_fold(0_u64, |number, byte| Some(number.checked_mul(256)? + u64::from(*byte)))
        }
        _ => match text(field).trim_ascii() {
            [] => Some(0),
            digits => str::from_utf8(digits).ok().and_then(|digits| u64::from_str_radix(digits, 8).ok()),
        },
    };
    number.ok_or_else(|| corrupt("an invalid number"))
}

pub(super) fn decimal(digits: &[u8]) -> Result<u64, TarError> {
    str::from_utf8(digits)
        .ok()
        .and_then(|digits| digits.parse().ok())
        .ok_or_else(|| corrupt("an invalid number"))
}

/// Returns whether bytes start with a header block. The oldest format has no signature.
pub fn has_valid_checksum(bytes: &[u8]) -> bool {
    let Some(block) = bytes.get(..512) else { return false };
    let sum =
        block[..148].iter().chain(&[b' '; 8]).chain(&block[156..]).map(|byte| u64::from(*byte)).sum::<u64>();
    number(&block[148..156]).is_ok_and(|stated| stated == sum)
}

/// Returns the name in a header block.
pub(super) fn name(block: &[u8]) -> String {
    // GNU tar has another signature, and other fields in the place of the prefix.
    match text(&block[345..500]) {
        prefix if !prefix.is_empty() && block[257..].starts_with(b"ustar\0") => {
            shown(&[prefix, b"/", text(&block[..100])].concat())
        }
        _ => shown(&block[..100]),
    }
}

/// The properties that extended headers give to the next member.
#[derive(Default)]
pub(super) struct Extensions {
    pub(super) name: Option<String>,
    pub(super) stored_bytes: Option<u64>,
    /// The real name of a sparse file.
    pub(super) sparse_name: Option<String>,
    /// The length of a sparse file with its holes.
    pub(super) sparse_bytes: Option<u64>,
    /// Alternating offsets and lengths, in the sparse formats 0.0 and 0.1.
    pub(super) sparse_map: Vec<u64>,
    /// In the sparse format 1.0, the map precedes the data.
    pub(super) has_map_in_data: bool,
}

impl Extensions {
    /// Adds pax records, each of the form `LENGTH KEY=VALUE\n`.
    pub(super) fn add_records(&mut self, mut records: &[u8]) -> Result<(), TarError> {
        while !records.is_empty() {
            let (key, value, rest) = split_record(records).ok_or_else(|| corrupt("an invalid pax record"))?;
            match key {
                b"path" => self.name = Some(shown(value)),
                b"size" => self.stored_bytes = Some(decimal(value)?),
                b"GNU.sparse.name" => self.sparse_name = Some(shown(value)),
                b"GNU.sparse.size" | b"GNU.sparse.realsize" => self.sparse_bytes = Some(decimal(value)?),
                b"GNU.sparse.major" => self.has_map_in_data = decimal(value)? > 0,
                b"GNU.sparse.map" | b"GNU.sparse.offset" | b"GNU.sparse.numbytes" => {
                    for digits in value.split(|byte| *byte == b',') {
                        self.sparse_map.push(decimal(digits)?);
                    }
                }
                _ => {}
            }
            records = rest;
        }
        Ok(())
    }
}

/// Returns the key and value of the first record, and the other records.
fn split_record(records: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let space = records.iter().position(|byte| *byte == b' ')?;
    let (record, rest) = records.split_at_checked(usize::try_from(decimal(&records[..space]).ok()?).ok()?)?;
    let pair = record.get(space + 1..)?.strip_suffix(b"\n")?;
    let equals = pair.iter().position(|byte| *byte == b'=')?;
    Some((&pair[..equals], &pair[equals + 1..], rest))
}
