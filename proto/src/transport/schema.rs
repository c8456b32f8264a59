//! The protocol's methods, messages and fields, as tables that `proto/codegen` generates.
//!
//! An item is *new* if `proto/previous.bin`, the descriptors of the previous release, lacks it.

pub(super) static SCHEMA: Schema = include!("../../generated/schema.rs");

pub(super) struct Schema {
    pub(super) messages: &'static [MessageType],
    /// Sorted by path. Health and reflection are not among them.
    pub(super) methods: &'static [Method],
}

pub(super) struct Method {
    pub(super) path: &'static str,
    /// Positions among the messages.
    pub(super) request: usize,
    pub(super) answer: usize,
    pub(super) is_new: bool,
    /// Whether the method is new, or a request can contain something new.
    pub(super) has_new: bool,
}

pub(super) struct MessageType {
    pub(super) name: &'static str,
    pub(super) fields: &'static [Field],
}

pub(super) struct Field {
    pub(super) number: u64,
    pub(super) name: &'static str,
    pub(super) is_list: bool,
    pub(super) is_new: bool,
    pub(super) content: Content,
}

#[derive(Clone, Copy)]
pub(super) enum Content {
    /// A position among the messages.
    Message(usize),
    Enum(&'static [Value]),
    Other,
}

pub(super) struct Value {
    pub(super) number: u64,
    pub(super) name: &'static str,
    pub(super) is_new: bool,
}

impl Schema {
    pub(super) fn method(&self, path: &str) -> Option<&'static Method> {
        let position = self.methods.binary_search_by_key(&path, |method| method.path).ok()?;
        Some(&self.methods[position])
    }
}

impl MessageType {
    pub(super) fn field(&self, number: u64) -> Option<&'static Field> {
        self.fields.iter().find(|field| field.number == number)
    }
}
