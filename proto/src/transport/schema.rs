//! An index of the protocol's repeated fields and message fields, read from the descriptors on first use.
use std::{collections::HashMap, sync::LazyLock};

use prost::Message;
use prost_types::{DescriptorProto, FileDescriptorSet, MethodDescriptorProto, field_descriptor_proto::Label};

static FILES: LazyLock<FileDescriptorSet> =
    LazyLock::new(|| FileDescriptorSet::decode(crate::DESCRIPTORS).expect("the build has encoded them"));

/// By their full names, such as `.muster.v1.NodeState`.
static MESSAGES: LazyLock<HashMap<String, MessageType>> = LazyLock::new(|| {
    let mut found = HashMap::new();
    let mut scopes: Vec<_> =
        FILES.file.iter().map(|file| (format!(".{}", file.package()), &file.message_type)).collect();
    while let Some((scope, messages)) = scopes.pop() {
        for message in messages {
            let name = format!("{scope}.{}", message.name());
            found.insert(name.clone(), MessageType(message));
            scopes.push((name, &message.nested_type));
        }
    }
    found
});

#[derive(Clone, Copy)]
pub(super) struct MessageType(&'static DescriptorProto);

#[derive(Clone, Copy, Default)]
pub(super) struct Field {
    pub(super) is_list: bool,
    pub(super) message: Option<MessageType>,
}

/// `None` for health and reflection, whose requests have no lists.
fn method(path: &str) -> Option<&'static MethodDescriptorProto> {
    let (service, method) = path.strip_prefix("/muster.v1.")?.split_once('/')?;
    let service = FILES.file.iter().flat_map(|file| &file.service).find(|one| one.name() == service)?;
    service.method.iter().find(|one| one.name() == method)
}

impl MessageType {
    pub(super) fn of_request(path: &str) -> Option<Self> {
        MESSAGES.get(method(path)?.input_type()).copied()
    }

    pub(super) fn of_answer(path: &str) -> Option<Self> {
        MESSAGES.get(method(path)?.output_type()).copied()
    }

    /// An unknown field is neither a list nor a message: the decoder skips it.
    pub(super) fn field(self, number: u64) -> Field {
        let field = self.0.field.iter().find(|field| u64::try_from(field.number()) == Ok(number));
        field.map_or_else(Field::default, |field| Field {
            is_list: field.label() == Label::Repeated,
            message: field.type_name.as_ref().and_then(|name| MESSAGES.get(name)).copied(),
        })
    }
}
