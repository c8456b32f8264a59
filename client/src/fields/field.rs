//! A row of the field table, its kind, and the context in which it is read.

use std::collections::HashMap;

use muster_proto::v1::{ClusterInfo, GroupInfo, InstanceInfo};
use serde_json::Value as Json;

use crate::filter;

/// The type of a field's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Text,
    /// The name of an instance or node.
    Host,
    /// A list of such names.
    Hosts,
    /// A word that Ganeti may spell differently, such as `mirror` and `drbd`.
    Keyword,
    Bool,
    Number,
    /// MiB.
    Size,
    /// Seconds since 1970.
    Time,
    /// Seconds.
    Duration,
    /// A list or an object.
    Other,
}

impl Kind {
    /// Returns Ganeti's name of the kind.
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::Text | Kind::Host | Kind::Keyword => "text",
            Kind::Bool => "bool",
            Kind::Number => "number",
            Kind::Size => "unit",
            Kind::Time => "timestamp",
            Kind::Duration => "float",
            Kind::Hosts | Kind::Other => "other",
        }
    }

    /// Makes host names match in any case, and keywords in both spellings.
    pub fn for_filters(self, value: filter::Value) -> filter::Value {
        match self {
            Kind::Host | Kind::Hosts => value.into_host_names(),
            Kind::Keyword => value.into_keyword(),
            Kind::Text
            | Kind::Bool
            | Kind::Number
            | Kind::Size
            | Kind::Time
            | Kind::Duration
            | Kind::Other => value,
        }
    }
}

/// The cluster and its node groups. The default is empty, and suits fields that do not need it.
#[derive(Debug, Default)]
pub struct Context {
    cluster: ClusterInfo,
    groups: Vec<GroupInfo>,
    /// Indexes into `groups`, by node name.
    group_of: HashMap<String, usize>,
}

impl Context {
    pub fn new(cluster: ClusterInfo, groups: Vec<GroupInfo>) -> Self {
        let indexed = groups.iter().enumerate();
        let group_of =
            indexed.flat_map(|(index, group)| group.nodes.iter().map(move |node| (node.clone(), index)));
        Context { cluster, group_of: group_of.collect(), groups }
    }

    pub fn cluster(&self) -> &ClusterInfo {
        &self.cluster
    }

    /// Returns the group of a node.
    pub fn group_of(&self, node: &str) -> Option<&GroupInfo> {
        self.groups.get(*self.group_of.get(node)?)
    }
}

/// Fixes the type parameter, which expressions do not default.
pub(super) type InstanceField = Field<InstanceInfo>;

type Getter<T> = Box<dyn Fn(&T, &Context) -> Json + Send + Sync>;

/// A field of instances or nodes.
pub struct Field<T = InstanceInfo> {
    pub name: String,
    /// The column heading; it has no blanks.
    pub title: String,
    pub kind: Kind,
    pub description: String,
    /// Whether [`Field::value`] reads its context.
    pub needs_context: bool,
    getter: Getter<T>,
    is_unknown: fn(&T) -> bool,
}

impl<T> std::fmt::Debug for Field<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Field").field("name", &self.name).finish_non_exhaustive()
    }
}

impl<T> Field<T> {
    pub(super) fn new(
        name: &str,
        title: &str,
        kind: Kind,
        description: &str,
        getter: impl Fn(&T) -> Json + Send + Sync + 'static,
    ) -> Self {
        let field = Field::in_context(name, title, kind, description, move |object, _| getter(object));
        Field { needs_context: false, ..field }
    }

    pub(super) fn in_context(
        name: &str,
        title: &str,
        kind: Kind,
        description: &str,
        getter: impl Fn(&T, &Context) -> Json + Send + Sync + 'static,
    ) -> Self {
        Field {
            name: name.to_owned(),
            title: title.to_owned(),
            kind,
            description: description.to_owned(),
            needs_context: true,
            getter: Box::new(getter),
            is_unknown: |_| false,
        }
    }

    pub(super) fn unknown_if(self, is_unknown: fn(&T) -> bool) -> Self {
        Field { is_unknown, ..self }
    }

    /// Returns the field of an object; null if it does not exist or is unknown.
    pub fn value(&self, object: &T, context: &Context) -> Json {
        (self.getter)(object, context)
    }

    /// Whether the value is null only because the node has not reported.
    pub fn is_unknown(&self, object: &T) -> bool {
        (self.is_unknown)(object)
    }
}
