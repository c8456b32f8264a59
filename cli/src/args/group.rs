//! Arguments of `gnt-group`.

use clap::Subcommand;
use muster_core::{
    groups::AllocPolicy,
    names::{GroupName, NodeName},
};

use super::{
    common::{AsJson, ListFlags, OperationFlags},
    tags::TagsVerb,
    values,
};

/// Verbs of `gnt-group`.
#[derive(Debug, Subcommand)]
pub(crate) enum GroupVerb {
    /// List groups with their nodes, instances and policy
    List {
        /// Only these groups
        #[arg(value_name = "GROUP", value_parser = values::group)]
        names: Vec<GroupName>,
        #[command(flatten)]
        list: ListFlags,
    },
    /// Show details of groups
    Info {
        /// Only these groups
        #[arg(value_name = "GROUP", value_parser = values::group)]
        names: Vec<GroupName>,
        #[command(flatten)]
        json: AsJson,
    },
    #[command(flatten)]
    Operation(GroupOperation),
    #[command(flatten)]
    Tags(TagsVerb),
}

/// Verbs of `gnt-group` that submit an operation.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum GroupOperation {
    /// Create an empty node group
    Add {
        /// The group's name
        #[arg(value_parser = values::group)]
        name: GroupName,
        /// Whether new instances may be placed on its nodes
        #[arg(long, value_name = "POLICY", default_value = "preferred", value_parser = values::alloc_policy())]
        alloc_policy: AllocPolicy,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Change a group's allocation policy
    Modify {
        /// The group
        #[arg(value_parser = values::group)]
        name: GroupName,
        /// Whether new instances may be placed on its nodes
        #[arg(long, value_name = "POLICY", required = true, value_parser = values::alloc_policy())]
        alloc_policy: AllocPolicy,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Remove a group that has no nodes; the last group cannot be removed
    Remove {
        /// The group
        #[arg(value_parser = values::group)]
        name: GroupName,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Rename a group
    Rename {
        /// The group
        #[arg(value_parser = values::group)]
        name: GroupName,
        /// Its new name
        #[arg(value_parser = values::group)]
        new_name: GroupName,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Move nodes to a group
    AssignNodes {
        /// The group
        #[arg(value_name = "GROUP", value_parser = values::group)]
        name: GroupName,
        /// The nodes
        #[arg(value_name = "NODE", required = true, value_parser = values::node)]
        nodes: Vec<NodeName>,
        #[command(flatten)]
        operation: OperationFlags,
    },
}
