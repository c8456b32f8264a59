//! Arguments of `gnt-group`.

use clap::{ArgGroup, Subcommand};
use muster_core::{
    groups::AllocPolicy,
    names::{GroupName, NodeName},
};

use super::{
    common::OperationFlags, ganeti::NoPrompt, list::GroupQuery, params::PolicyFlags, tags::TagsVerb, values,
};

/// Verbs of `gnt-group`.
#[derive(Debug, Subcommand)]
pub(crate) enum GroupVerb {
    #[command(flatten)]
    Query(GroupQuery),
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
        policy: Box<PolicyFlags>,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Change a group's allocation policy or instance policy
    #[command(group = ArgGroup::new("change").required(true).multiple(true).arg("alloc_policy").args(PolicyFlags::IDS))]
    Modify {
        /// The group
        #[arg(value_parser = values::group)]
        name: GroupName,
        /// Whether new instances may be placed on its nodes
        #[arg(long, value_name = "POLICY", value_parser = values::alloc_policy())]
        alloc_policy: Option<AllocPolicy>,
        #[command(flatten)]
        policy: Box<PolicyFlags>,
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
        prompt: NoPrompt,
        #[command(flatten)]
        operation: OperationFlags,
    },
}
