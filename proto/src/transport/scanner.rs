//! Finds the fields of a call's messages as their bytes arrive, before they are decoded. It copies nothing.

use tonic::Status;

use super::schema::{Content, Field, MessageType, Schema};

/// gRPC puts a flag and the length before each message.
const HEAD_BYTES: u32 = 5;
/// Messages within messages; the decoder takes no more either.
const DEPTH_MAX: usize = 100;

/// A part of a call's messages.
#[derive(Clone, Copy)]
pub(super) enum Found {
    /// The start of the next message.
    Message,
    Field {
        owner: &'static MessageType,
        field: &'static Field,
    },
    UnknownField {
        owner: &'static MessageType,
        number: u64,
    },
    /// The value of a field whose type is an enum.
    Value {
        field: &'static Field,
        number: u64,
    },
}

/// A part of a message that has an inner structure.
#[derive(Clone, Copy)]
enum Nested {
    Message(&'static MessageType),
    /// A packed list of an enum's values.
    Values(&'static Field),
}

/// The numbers that the structure of a message is made of. An unknown field is `None`.
#[derive(Clone, Copy)]
enum Number {
    Head,
    Key(&'static MessageType),
    Value(Option<&'static Field>),
    Length(Option<&'static Field>),
}

/// A scanner for the messages in one direction of a call.
pub(super) struct Scanner {
    schema: &'static Schema,
    root: &'static MessageType,
    /// Bytes so far.
    position: u64,
    /// Up to here nothing is of interest.
    skip_to: u64,
    /// The parts that have begun, each with its end; the innermost last.
    open: Vec<(Nested, u64)>,
    next: Number,
    /// What has arrived of that number: its value, and how many bytes.
    partial: (u64, u32),
}

fn malformed() -> Status {
    Status::invalid_argument("a message is not valid protobuf")
}

impl Scanner {
    /// Makes a scanner for messages of the type at this position of the schema.
    pub(super) fn new(schema: &'static Schema, root: usize) -> Self {
        let root = &schema.messages[root];
        Self { schema, root, position: 0, skip_to: 0, open: Vec::new(), next: Number::Head, partial: (0, 0) }
    }

    /// Consumes `data` up to the next part, and returns that; `None` when `data` is used up.
    ///
    /// # Errors
    /// When the bytes are not protobuf.
    pub(super) fn next(&mut self, data: &mut &[u8]) -> Result<Option<Found>, Status> {
        loop {
            let skipped = usize::try_from(self.skip_to.saturating_sub(self.position));
            let skipped = skipped.unwrap_or(usize::MAX).min(data.len());
            self.position += u64::try_from(skipped).expect("it is no more than a difference of two");
            *data = &data[skipped..];
            let Some(byte) = data.split_off_first() else { return Ok(None) };
            self.position += 1;
            if let Some(number) = self.complete(*byte)?
                && let Some(found) = self.take(number)?
            {
                return Ok(Some(found));
            }
        }
    }

    /// Returns the number that ends with this byte.
    fn complete(&mut self, byte: u8) -> Result<Option<u64>, Status> {
        let (value, bytes) = self.partial;
        let (value, is_last) = match self.next {
            Number::Head => ((value << 8 | u64::from(byte)) & u64::from(u32::MAX), bytes + 1 == HEAD_BYTES),
            Number::Key(_) | Number::Value(_) | Number::Length(_) => {
                (value | u64::from(byte & 0x7f).checked_shl(7 * bytes).ok_or_else(malformed)?, byte < 0x80)
            }
        };
        self.partial = if is_last { (0, 0) } else { (value, bytes + 1) };
        Ok(is_last.then_some(value))
    }

    fn take(&mut self, number: u64) -> Result<Option<Found>, Status> {
        match self.next {
            Number::Head => {
                self.content(number, Some(Nested::Message(self.root)))?;
                Ok(Some(Found::Message))
            }
            Number::Key(owner) => self.take_key(owner, number).map(Some),
            Number::Value(field) => {
                self.content(0, None)?;
                let of_enum = field.filter(|field| matches!(field.content, Content::Enum(_)));
                Ok(of_enum.map(|field| Found::Value { field, number }))
            }
            Number::Length(field) => {
                let nested = field.and_then(|field| match field.content {
                    Content::Message(position) => Some(Nested::Message(&self.schema.messages[position])),
                    Content::Enum(_) => Some(Nested::Values(field)),
                    Content::Other => None,
                });
                self.content(number, nested)?;
                Ok(None)
            }
        }
    }

    fn take_key(&mut self, owner: &'static MessageType, key: u64) -> Result<Found, Status> {
        let number = key >> 3;
        let field = owner.field(number);
        match key & 7 {
            0 => self.next = Number::Value(field),
            1 => self.content(8, None)?,
            2 => self.next = Number::Length(field),
            5 => self.content(4, None)?,
            _ => return Err(malformed()),
        }
        Ok(field.map_or(Found::UnknownField { owner, number }, |field| Found::Field { owner, field }))
    }

    /// Enters the next `length` bytes if they are nested, and skips them otherwise.
    fn content(&mut self, length: u64, nested: Option<Nested>) -> Result<(), Status> {
        let end = self.position.saturating_add(length);
        // The decoder would notice that only after it has decoded the field.
        let overruns = self.open.last().is_some_and(|(_, outer_end)| end > *outer_end);
        if overruns || self.open.len() > DEPTH_MAX {
            return Err(malformed());
        }
        self.open.extend(nested.map(|nested| (nested, end)));
        self.skip_to = if nested.is_some() { self.position } else { end };
        while self.open.pop_if(|(_, end)| *end == self.skip_to).is_some() {}
        self.next = match self.open.last() {
            None => Number::Head,
            Some((Nested::Message(owner), _)) => Number::Key(owner),
            Some((Nested::Values(field), _)) => Number::Value(Some(field)),
        };
        Ok(())
    }
}
