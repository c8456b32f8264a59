//! Parameter values that select nodes, in the filter language of `list -F`.

use super::{Line, ParamValue, ValueKind};
use crate::{
    amounts,
    filter::{Filter, Unit, Value},
};

/// The properties of a node that a filter can test. They have the names of the fields of `gnt-node list`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeFields {
    pub name: String,
    pub group: String,
    pub tags: Vec<String>,
    pub cpus: Option<u32>,
    pub host_memory: Option<u32>,
    pub cpu_model: String,
    pub os_name: String,
    pub os_version: String,
    pub kernel: String,
    pub qemu_version: String,
    pub hypervisors: Vec<String>,
}

type Field = (&'static str, fn(&NodeFields) -> Value);

const SIZE: Unit = Unit {
    parse: |literal| u32::try_from(amounts::size(literal).ok()?).ok().map(f64::from),
    description: "a size, for example 512M, 1.5G or a number of MiB",
};

const FIELDS: [Field; 11] = [
    ("name", |node| Value::Host(node.name.clone())),
    ("group", |node| text(&node.group)),
    ("tags", |node| list(&node.tags)),
    ("cpus", |node| number(node.cpus, Unit::NONE)),
    ("host_memory", |node| number(node.host_memory, SIZE)),
    ("cpu_model", |node| text(&node.cpu_model)),
    ("os_name", |node| text(&node.os_name)),
    ("os_version", |node| text(&node.os_version)),
    ("kernel", |node| text(&node.kernel)),
    ("qemu_version", |node| text(&node.qemu_version)),
    ("hypervisors", |node| list(&node.hypervisors)),
];

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

fn list(items: &[String]) -> Value {
    Value::List(items.iter().map(|item| text(item)).collect())
}

fn number(number: Option<u32>, unit: Unit) -> Value {
    number.map_or(Value::Unknown, |number| Value::Number(number.into(), number.to_string(), unit))
}

fn value(node: &NodeFields, name: &str) -> Option<Value> {
    FIELDS.iter().find(|(known, _)| *known == name).map(|(_, read)| read(node))
}

/// A valid filter on [`NodeFields`], as it was typed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeFilter(String);

impl NodeFilter {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns for each node whether it passes.
    pub fn select<'a>(&self, nodes: impl Iterator<Item = &'a NodeFields>) -> Vec<bool> {
        let filter = Filter::parse(&self.0).expect("it was parsed before");
        nodes
            .map(|node| filter.matches(&|name| value(node, name).unwrap_or(Value::Unknown)) == Ok(true))
            .collect()
    }
}

impl ParamValue for NodeFilter {
    const KIND: ValueKind = ValueKind::Text;

    fn accepted() -> String {
        format!("a filter on {}", FIELDS.map(|(name, _)| name).join(", "))
    }

    fn parse(text: &str) -> Option<Self> {
        let filter = Filter::parse(&Line::parse(text)?.0).ok()?;
        // An unknown value would hide a literal of the wrong type.
        let node = NodeFields { cpus: Some(1), host_memory: Some(1), ..NodeFields::default() };
        let has_fields = filter.fields().into_iter().all(|name| value(&node, name).is_some());
        let has_types = filter.matches(&|name| value(&node, name).unwrap_or(Value::Unknown)).is_ok();
        (has_fields && has_types).then(|| NodeFilter(text.to_owned()))
    }

    fn show(&self) -> String {
        self.0.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_select_nodes_by_their_facts_and_refuse_other_fields() {
        let new = NodeFields {
            name: "node1".to_owned(),
            tags: vec!["ssd".to_owned()],
            qemu_version: "10.0.2".to_owned(),
            host_memory: Some(65_536),
            ..NodeFields::default()
        };
        let old =
            NodeFields { name: "node2".to_owned(), qemu_version: "7.2".to_owned(), ..NodeFields::default() };
        for text in ["qemu_version >= 9", "ssd in tags", "host_memory > 32G", "name != node2"] {
            assert_eq!(
                NodeFilter::parse(text).unwrap().select([&new, &old].into_iter()),
                [true, false],
                "{text}"
            );
        }
        for text in ["mfree > 1G", "cpus > many", "name ==", "name == a\n"] {
            assert_eq!(NodeFilter::parse(text), None, "{text}");
        }
    }
}
