//! Generates the tables of `proto/src/transport/schema.rs`. What the previous release's descriptors lack is marked as new.

use std::collections::{BTreeMap, BTreeSet};

use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet, MethodDescriptorProto,
    field_descriptor_proto::Label,
};

/// The definitions of one release, by full name, such as `.muster.v1.NodeState`. Methods are by path.
#[derive(Default)]
struct Index<'a> {
    messages: BTreeMap<String, &'a DescriptorProto>,
    enums: BTreeMap<String, &'a EnumDescriptorProto>,
    methods: BTreeMap<String, &'a MethodDescriptorProto>,
}

impl<'a> Index<'a> {
    fn of(descriptors: &'a FileDescriptorSet) -> Self {
        let mut index = Index::default();
        for file in &descriptors.file {
            index.add(&format!(".{}", file.package()), &file.message_type, &file.enum_type);
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    index.methods.insert(path, method);
                }
            }
        }
        index
    }

    fn add(&mut self, scope: &str, messages: &'a [DescriptorProto], enums: &'a [EnumDescriptorProto]) {
        self.enums.extend(enums.iter().map(|values| (format!("{scope}.{}", values.name()), values)));
        for message in messages {
            let name = format!("{scope}.{}", message.name());
            self.add(&name, &message.nested_type, &message.enum_type);
            self.messages.insert(name, message);
        }
    }

    fn fields(&self, message: &str) -> &'a [FieldDescriptorProto] {
        self.messages.get(message).map_or(&[], |message| &message.field)
    }

    fn has_field(&self, message: &str, number: i32) -> bool {
        self.fields(message).iter().any(|field| field.number() == number)
    }

    fn has_value(&self, name: &str, number: i32) -> bool {
        self.enums.get(name).is_some_and(|values| values.value.iter().any(|value| value.number() == number))
    }

    fn position(&self, message: &str) -> Option<usize> {
        self.messages.keys().position(|name| name == message)
    }
}

struct Releases<'a> {
    current: Index<'a>,
    previous: Index<'a>,
}

impl Releases<'_> {
    fn message(&self, name: &str) -> String {
        let mut text =
            format!("    MessageType {{ name: {:?}, fields: &[\n", name.trim_prefix(".muster.v1."));
        for field in self.current.fields(name) {
            let is_new = !self.previous.has_field(name, field.number());
            text += &self.field(field, is_new);
        }
        // The previous release may still send a field that was removed since.
        for field in self.previous.fields(name) {
            if !self.current.has_field(name, field.number()) {
                text += &self.field(field, false);
            }
        }
        text + "    ] },\n"
    }

    fn field(&self, field: &FieldDescriptorProto, is_new: bool) -> String {
        let (number, name, type_name) = (field.number(), field.name(), field.type_name());
        let content = if let Some(position) = self.current.position(type_name) {
            format!("Content::Message({position})")
        } else if let Some(values) = self.current.enums.get(type_name) {
            let values = values.value.iter().map(|value| {
                let is_new = !self.previous.has_value(type_name, value.number());
                format!("Value {{ number: {}, name: {:?}, is_new: {is_new} }}", value.number(), value.name())
            });
            format!("Content::Enum(&[{}])", Vec::from_iter(values).join(", "))
        } else {
            "Content::Other".to_owned()
        };
        let is_list = field.label() == Label::Repeated;
        format!(
            "        Field {{ number: {number}, name: {name:?}, is_list: {is_list}, is_new: {is_new}, content: {content} }},\n"
        )
    }

    fn method(&self, path: &str, method: &MethodDescriptorProto) -> String {
        let position = |name| self.current.position(name).expect("a method's messages are defined");
        let (request, answer) = (position(method.input_type()), position(method.output_type()));
        let is_new = !self.previous.methods.contains_key(path);
        let has_new = is_new || self.contains_new(method.input_type(), &mut BTreeSet::new());
        format!(
            "    Method {{ path: {path:?}, request: {request}, answer: {answer}, is_new: {is_new}, has_new: {has_new} }},\n"
        )
    }

    /// Tells whether a message or an enum has a new field or value, at any depth.
    fn contains_new(&self, name: &str, seen: &mut BTreeSet<String>) -> bool {
        if let Some(values) = self.current.enums.get(name) {
            return values.value.iter().any(|value| !self.previous.has_value(name, value.number()));
        }
        if !seen.insert(name.to_owned()) {
            return false;
        }
        self.current.fields(name).iter().any(|field| {
            !self.previous.has_field(name, field.number()) || self.contains_new(field.type_name(), seen)
        })
    }
}

/// Returns the Rust code of the tables. The methods are sorted by path.
pub(crate) fn tables(current: &FileDescriptorSet, previous: &FileDescriptorSet) -> String {
    let releases = Releases { current: Index::of(current), previous: Index::of(previous) };
    let Index { messages, methods, .. } = &releases.current;
    let messages = String::from_iter(messages.keys().map(|name| releases.message(name)));
    let methods = String::from_iter(methods.iter().map(|(path, method)| releases.method(path, method)));
    format!("Schema {{ messages: &[\n{messages}], methods: &[\n{methods}] }}\n")
}
