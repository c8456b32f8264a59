//! Selection of the instances that `gnt-instance start`, `shutdown` and `reboot` act on.

use clap::{ArgGroup, Args};
use muster_core::{
    names::{InstanceName, NodeName},
    tags::Tag,
};

use super::values;

const HEADING: &str = "Selection";

/// The arguments, and the flag that says what they name.
#[derive(Debug, Clone, Args)]
#[command(group = ArgGroup::new("mode").args(
    ["instance", "all", "node", "primary", "secondary", "tags", "node_tags", "pri_node_tags", "sec_node_tags"]
))]
pub(crate) struct SelectionFlags {
    /// The instances; with a selection flag, the nodes or tags
    #[arg(value_name = "INSTANCE", required_unless_present = "all")]
    names: Vec<String>,
    /// The arguments are instances (the default)
    #[arg(long, help_heading = HEADING)]
    instance: bool,
    /// All instances
    #[arg(long, conflicts_with = "names", help_heading = HEADING)]
    all: bool,
    /// Instances whose primary or secondary is one of the given nodes
    #[arg(long, help_heading = HEADING)]
    node: bool,
    /// Instances whose primary is one of the given nodes
    #[arg(long, help_heading = HEADING)]
    primary: bool,
    /// Instances whose secondary is one of the given nodes
    #[arg(long, help_heading = HEADING)]
    secondary: bool,
    /// Instances with one of the given tags
    #[arg(long, help_heading = HEADING)]
    tags: bool,
    /// Instances whose primary or secondary has one of the given tags
    #[arg(long, help_heading = HEADING)]
    node_tags: bool,
    /// Instances whose primary has one of the given tags
    #[arg(long, help_heading = HEADING)]
    pri_node_tags: bool,
    /// Instances whose secondary has one of the given tags
    #[arg(long, help_heading = HEADING)]
    sec_node_tags: bool,
    /// Do not ask for confirmation of the selected instances
    #[arg(long, help_heading = HEADING)]
    pub(crate) force_multiple: bool,
}

/// The role of a node for an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeRole {
    Primary,
    Secondary,
    Any,
}

/// A set of instances.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Selection {
    Named(Vec<InstanceName>),
    All,
    Tagged(Vec<Tag>),
    OnNodes(NodeRole, Vec<NodeName>),
    OnTaggedNodes(NodeRole, Vec<Tag>),
}

impl SelectionFlags {
    /// Parses the arguments as what the flag says they are.
    pub(crate) fn selection(&self) -> Result<Selection, String> {
        let role = |any, primary, secondary| {
            let roles =
                [(any, NodeRole::Any), (primary, NodeRole::Primary), (secondary, NodeRole::Secondary)];
            roles.into_iter().find_map(|(is_given, role): (bool, _)| is_given.then_some(role))
        };
        Ok(if self.all {
            Selection::All
        } else if self.tags {
            Selection::Tagged(self.parsed("TAG", values::tag)?)
        } else if let Some(role) = role(self.node, self.primary, self.secondary) {
            Selection::OnNodes(role, self.parsed("NODE", values::node)?)
        } else if let Some(role) = role(self.node_tags, self.pri_node_tags, self.sec_node_tags) {
            Selection::OnTaggedNodes(role, self.parsed("TAG", values::tag)?)
        } else {
            Selection::Named(self.parsed("INSTANCE", values::instance)?)
        })
    }

    fn parsed<T>(&self, kind: &str, parse: fn(&str) -> Result<T, String>) -> Result<Vec<T>, String> {
        let one = |text: &String| {
            parse(text).map_err(|why| format!("invalid value '{text}' for '<{kind}>': {why}"))
        };
        self.names.iter().map(one).collect()
    }
}
