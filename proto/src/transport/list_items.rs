//! Counts the items in a message's repeated fields as its bytes arrive, before it is decoded.
//!
//! A byte limit does not limit memory: an empty item takes two bytes on the wire, but up to a few hundred once it is
//! decoded.
use tonic::Status;

use super::schema::{Field, MessageType};

/// In all lists of one message together. A node with 10,000 guests, each with a mirrored disk, has as many.
pub const LIST_ITEMS_MAX: usize = 30_000;
/// Shorter messages are not looked into: nearly all are, and they have no room for many items.
const SHORT_BYTES: u64 = 4096;
/// gRPC puts a flag and the length before each message.
const HEAD_BYTES: u32 = 5;
/// Messages within messages; the decoder takes no more either.
const DEPTH_MAX: usize = 100;

/// A counter of list items for the messages in one direction of a call.
pub struct ListItems {
    method: String,
    type_of: fn(&str) -> Option<MessageType>,
    /// Bytes so far.
    position: u64,
    /// Up to here nothing is of interest.
    skip_to: u64,
    /// The messages that have begun, each with its end; the innermost last.
    open: Vec<(MessageType, u64)>,
    next: Number,
    /// What has arrived of that number: its value, and how many bytes.
    partial: (u64, u32),
    /// In the present message.
    items: usize,
    most: usize,
}

/// The numbers that the structure of a message is made of.
#[derive(Clone, Copy)]
enum Number {
    Head,
    Key,
    Value,
    Length(Field),
}

fn malformed() -> Status {
    Status::invalid_argument("a message is not valid protobuf")
}

impl ListItems {
    pub fn of_requests(method: &str) -> Self {
        Self::new(method, MessageType::of_request)
    }

    pub fn of_answers(method: &str) -> Self {
        Self::new(method, MessageType::of_answer)
    }

    fn new(method: &str, type_of: fn(&str) -> Option<MessageType>) -> Self {
        let (method, open, next) = (method.to_owned(), Vec::new(), Number::Head);
        Self { method, type_of, position: 0, skip_to: 0, open, next, partial: (0, 0), items: 0, most: 0 }
    }

    /// Takes the next bytes, and returns the most items that one message has had so far.
    ///
    /// # Errors
    /// When a message has more than [`LIST_ITEMS_MAX`], or they can't be counted.
    pub fn count(&mut self, mut data: &[u8]) -> Result<usize, Status> {
        loop {
            let skipped = usize::try_from(self.skip_to.saturating_sub(self.position));
            let skipped = skipped.unwrap_or(usize::MAX).min(data.len());
            self.position += u64::try_from(skipped).expect("it is no more than a difference of two");
            let [byte, rest @ ..] = &data[skipped..] else { return Ok(self.most) };
            data = rest;
            self.position += 1;
            if let Some(number) = self.complete(*byte)? {
                self.next = self.after(number)?;
            }
        }
    }

    /// The number that ends with this byte.
    fn complete(&mut self, byte: u8) -> Result<Option<u64>, Status> {
        let (value, bytes) = self.partial;
        let (value, is_last) = match self.next {
            Number::Head => ((value << 8 | u64::from(byte)) & u64::from(u32::MAX), bytes + 1 == HEAD_BYTES),
            Number::Key | Number::Value | Number::Length(_) => {
                (value | u64::from(byte & 0x7f).checked_shl(7 * bytes).ok_or_else(malformed)?, byte < 0x80)
            }
        };
        self.partial = if is_last { (0, 0) } else { (value, bytes + 1) };
        Ok(is_last.then_some(value))
    }

    /// Which number comes after this one.
    fn after(&mut self, number: u64) -> Result<Number, Status> {
        match self.next {
            Number::Head => {
                self.items = 0;
                let message = (number >= SHORT_BYTES).then(|| (self.type_of)(&self.method));
                self.content(number, message.flatten())
            }
            Number::Key => match (number & 7, self.open.last()) {
                (0, _) => Ok(Number::Value),
                (1, _) => self.content(8, None),
                (2, Some((message, _))) => Ok(Number::Length(message.field(number >> 3))),
                (5, _) => self.content(4, None),
                _ => Err(malformed()),
            },
            Number::Value => self.content(0, None),
            Number::Length(field) => {
                self.items += usize::from(field.is_list);
                self.most = self.most.max(self.items);
                if self.items > LIST_ITEMS_MAX {
                    let text = format!("a message exceeds the limit of {LIST_ITEMS_MAX} list items");
                    return Err(Status::out_of_range(text));
                }
                self.content(number, field.message)
            }
        }
    }

    /// So many bytes follow: a message is entered, anything else is skipped.
    fn content(&mut self, length: u64, message: Option<MessageType>) -> Result<Number, Status> {
        let end = self.position.saturating_add(length);
        // The decoder would notice that only after it has decoded the field.
        let overruns = self.open.last().is_some_and(|(_, outer_end)| end > *outer_end);
        if overruns || self.open.len() > DEPTH_MAX {
            return Err(malformed());
        }
        self.open.extend(message.map(|message| (message, end)));
        self.skip_to = if message.is_some() { self.position } else { end };
        while self.open.pop_if(|(_, end)| *end == self.skip_to).is_some() {}
        Ok(if self.open.is_empty() { Number::Head } else { Number::Key })
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use tonic::Code;

    use super::*;
    use crate::v1;

    fn count(messages: &[Vec<u8>], piece_bytes: usize) -> Result<usize, Code> {
        let head = |message: &[u8]| u64::try_from(message.len()).unwrap().to_be_bytes()[3..].to_vec();
        let bytes: Vec<u8> =
            messages.iter().flat_map(|message| [head(message), message.clone()].concat()).collect();
        let mut items = ListItems::of_answers("/muster.v1.AgentService/Watch");
        bytes.chunks(piece_bytes).try_fold(0, |_, piece| items.count(piece)).map_err(|error| error.code())
    }

    /// One guest with so many mirrors, and a text that looks like a list.
    fn state(mirrors: usize) -> Vec<u8> {
        let guest = v1::GuestState { mirrors: vec![Default::default(); mirrors], ..Default::default() };
        let version = "\x22\0".repeat(3000);
        v1::NodeState { now_ms: u64::MAX, version, guests: vec![guest], ..Default::default() }.encode_to_vec()
    }

    #[test]
    fn items_are_counted_for_each_message_however_its_bytes_arrive() {
        let unknown_numbers = [&b"\xf9\x0712345678\xfd\x071234"[..], &state(20)].concat();
        for piece_bytes in [1, 2, 7, 100_000] {
            assert_eq!(count(&[state(9), vec![], unknown_numbers.clone(), state(0)], piece_bytes), Ok(21));
        }
        assert_eq!(count(&[state(LIST_ITEMS_MAX - 1)], 999), Ok(LIST_ITEMS_MAX));
        assert_eq!(count(&[state(1), state(LIST_ITEMS_MAX)], 999), Err(Code::OutOfRange));
    }

    #[test]
    fn nothing_can_hide_from_the_count() {
        // A field that is longer than its message, a group, a number without an end.
        for start in [&b"\x22\x02\x0a\x7f"[..], b"\x0b", &[0xff; 11]] {
            assert_eq!(count(&[[start, &state(1)].concat()], 999), Err(Code::InvalidArgument));
        }
    }
}
