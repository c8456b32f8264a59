//! Counts the items in a message's repeated fields as its bytes arrive, before it is decoded.
//!
//! A byte limit does not limit memory: an empty item takes two bytes on the wire, but up to a few hundred once it is
//! decoded.
use tonic::Status;

use super::{
    scanner::{Found, Scanner},
    schema::SCHEMA,
};

/// In all lists of one message together. A node with 10,000 guests, each with a mirrored disk, has as many.
pub const LIST_ITEMS_MAX: usize = 30_000;

/// A counter of list items for the messages in one direction of a call.
pub struct ListItems {
    /// `None` for health and reflection, whose requests have no lists.
    scanner: Option<Scanner>,
    /// In the present message.
    items: usize,
    most: usize,
}

impl ListItems {
    pub fn of_requests(method: &str) -> Self {
        Self::new(SCHEMA.method(method).map(|method| method.request))
    }

    pub fn of_answers(method: &str) -> Self {
        Self::new(SCHEMA.method(method).map(|method| method.answer))
    }

    fn new(message: Option<usize>) -> Self {
        Self { scanner: message.map(|message| Scanner::new(&SCHEMA, message)), items: 0, most: 0 }
    }

    /// Takes the next bytes, and returns the most items that one message has had so far.
    ///
    /// # Errors
    /// When a message has more than [`LIST_ITEMS_MAX`], or they can't be counted.
    pub fn count(&mut self, mut data: &[u8]) -> Result<usize, Status> {
        let Some(scanner) = &mut self.scanner else { return Ok(0) };
        while let Some(found) = scanner.next(&mut data)? {
            match found {
                Found::Message => self.items = 0,
                Found::Field { field, .. } => self.items += usize::from(field.is_list),
                Found::UnknownField { .. } | Found::Value { .. } => {}
            }
            self.most = self.most.max(self.items);
            if self.items > LIST_ITEMS_MAX {
                let text = format!("a message exceeds the limit of {LIST_ITEMS_MAX} list items");
                return Err(Status::out_of_range(text));
            }
        }
        Ok(self.most)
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
