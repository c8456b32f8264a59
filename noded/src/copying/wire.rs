//! The protocol of a transfer between two nodes, inside TLS. Numbers are big-endian.
//!
//! | from | message |
//! |---|---|
//! | target | the first half of the grant's secret |
//! | source | the second half, and the [`Header`] |
//! | target | any number of `WAIT` while it clears its volume, then `START` with the offset |
//! | source | pieces in order, then `END` or `FAILED` with a text |
//! | target | `END` |

use std::io::{self, Read, Write};

use uuid::Uuid;

use crate::disk_data::image::{CHUNK_BYTES_MAX, bytes_u64};

pub(super) const SECRET_BYTES: usize = 32;
const WAIT: u8 = 1;
const START: u8 = 2;
const PIECE: u8 = 3;
const END: u8 = 4;
const FAILED: u8 = 5;
const TEXT_BYTES_MAX: usize = 4096;

/// The secret of a grant. Guests' QEMU processes can read their node's data certificate, so that alone proves too little.
#[derive(Clone, Copy)]
pub(crate) struct Secret(pub(crate) [u8; SECRET_BYTES]);

/// The description of an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    pub length: u64,
    /// The bytes that the source must read.
    pub data_bytes: Option<u64>,
    /// Equal for two attempts only if the content is.
    pub stamp: Option<Uuid>,
}

/// A part of an image. One without data only reports progress.
#[derive(Debug, PartialEq, Eq)]
pub struct Piece<'a> {
    pub offset: u64,
    pub data: &'a [u8],
    /// The bytes that the source has read in this attempt.
    pub done: u64,
}

/// A message of the source after the header.
#[derive(Debug, PartialEq, Eq)]
pub enum Message<'a> {
    Piece(Piece<'a>),
    End,
    Failed(String),
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

fn bytes<const N: usize>(stream: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes).map(|()| bytes)
}

fn number(stream: &mut impl Read) -> io::Result<u64> {
    bytes(stream).map(u64::from_be_bytes)
}

fn send(stream: &mut impl Write, parts: &[&[u8]]) -> io::Result<()> {
    stream.write_all(&parts.concat()).and_then(|()| stream.flush())
}

fn expect_half(stream: &mut impl Read, half: &[u8]) -> io::Result<()> {
    let found: [u8; SECRET_BYTES / 2] = bytes(stream)?;
    // In constant time.
    match found.iter().zip(half).fold(0, |differs, (one, other)| differs | (one ^ other)) {
        0 => Ok(()),
        _ => Err(io::Error::new(io::ErrorKind::PermissionDenied, "the peer has no grant for this transfer")),
    }
}

impl Secret {
    /// Proves the grant to the source, and checks its proof.
    pub(super) fn present(&self, stream: &mut (impl Read + Write)) -> io::Result<()> {
        let (own, other) = self.0.split_at(SECRET_BYTES / 2);
        send(stream, &[own])?;
        expect_half(stream, other)
    }

    /// Checks the target's proof, and only then gives the source's.
    pub(super) fn admit(&self, stream: &mut (impl Read + Write)) -> io::Result<()> {
        let (other, own) = self.0.split_at(SECRET_BYTES / 2);
        expect_half(stream, other)?;
        send(stream, &[own])
    }
}

impl Header {
    /// # Errors
    /// When the stream fails.
    pub fn write(&self, stream: &mut impl Write) -> io::Result<()> {
        let data_bytes = self.data_bytes.unwrap_or(u64::MAX);
        send(
            stream,
            &[
                &self.length.to_be_bytes(),
                &data_bytes.to_be_bytes(),
                self.stamp.unwrap_or_default().as_bytes(),
            ],
        )
    }

    /// # Errors
    /// When the stream fails or ends.
    pub fn read(stream: &mut impl Read) -> io::Result<Self> {
        let (length, data_bytes, stamp) =
            (number(stream)?, number(stream)?, Uuid::from_bytes(bytes(stream)?));
        Ok(Header {
            length,
            data_bytes: Some(data_bytes).filter(|it| *it <= length),
            stamp: Some(stamp).filter(|it| !it.is_nil()),
        })
    }
}

pub(super) fn write_wait(stream: &mut impl Write) -> io::Result<()> {
    send(stream, &[&[WAIT]])
}

pub(super) fn write_start(stream: &mut impl Write, offset: u64) -> io::Result<()> {
    send(stream, &[&[START], &offset.to_be_bytes()])
}

/// Waits for the offset from which the target wants an image of `length` bytes.
///
/// # Errors
/// When the stream fails, or has anything else.
pub fn read_start(stream: &mut impl Read, length: u64) -> io::Result<u64> {
    loop {
        match bytes(stream)? {
            [WAIT] => {}
            [START] => {
                return Some(number(stream)?)
                    .filter(|it| *it <= length)
                    .ok_or_else(|| invalid("invalid offset"));
            }
            _ => return Err(invalid("unexpected message")),
        }
    }
}

impl<'a> Message<'a> {
    /// Writes it, without a flush.
    ///
    /// # Errors
    /// When the stream fails.
    pub fn write(&self, stream: &mut impl Write) -> io::Result<()> {
        let (kind, numbers, data) = match self {
            Message::Piece(Piece { offset, data, done }) => (PIECE, [*offset, *done], *data),
            Message::End => return stream.write_all(&[END]),
            Message::Failed(why) => (FAILED, [0, 0], &why.as_bytes()[..why.len().min(TEXT_BYTES_MAX)]),
        };
        stream.write_all(&[kind])?;
        numbers
            .into_iter()
            .chain([bytes_u64(data.len())])
            .try_for_each(|it| stream.write_all(&it.to_be_bytes()))?;
        stream.write_all(data)
    }

    /// Reads a message, whose data goes into `buffer`.
    ///
    /// # Errors
    /// When the stream fails, or the message is invalid.
    pub fn read(stream: &mut impl Read, buffer: &'a mut Vec<u8>) -> io::Result<Self> {
        let bytes_max = match bytes(stream)? {
            [END] => return Ok(Message::End),
            [PIECE] => CHUNK_BYTES_MAX,
            [FAILED] => TEXT_BYTES_MAX,
            _ => return Err(invalid("unexpected message")),
        };
        let (offset, done, length) = (number(stream)?, number(stream)?, number(stream)?);
        let length = usize::try_from(length)
            .ok()
            .filter(|it| *it <= bytes_max)
            .ok_or_else(|| invalid("a message is too long"))?;
        buffer.resize(buffer.len().max(length), 0);
        let data = &mut buffer[..length];
        stream.read_exact(data)?;
        Ok(match bytes_max {
            CHUNK_BYTES_MAX => Message::Piece(Piece { offset, data, done }),
            _ => Message::Failed(String::from_utf8_lossy(data).into_owned()),
        })
    }
}
