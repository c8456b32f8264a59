//! Tag verbs: one set shared by nodes, instances, groups and networks, and one for the cluster.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use muster_core::tags::Tag;

use super::{
    common::{AsJson, OperationFlags},
    values,
};

/// Tag verbs for nodes, instances, groups and networks.
#[derive(Debug, Subcommand)]
pub(crate) enum TagsVerb {
    /// List tags
    #[command(name = "list-tags")]
    List {
        /// Name of the object
        #[arg(value_parser = values::tagged)]
        name: String,
        #[command(flatten)]
        json: AsJson,
    },
    /// Add tags
    #[command(name = "add-tags")]
    Add {
        /// Name of the object
        #[arg(value_parser = values::tagged)]
        name: String,
        #[command(flatten)]
        tags: TagArgs,
    },
    /// Remove tags; each must exist
    #[command(name = "remove-tags")]
    Remove {
        /// Name of the object
        #[arg(value_parser = values::tagged)]
        name: String,
        #[command(flatten)]
        tags: TagArgs,
    },
}

/// Verbs for the cluster's own tags, and the search across all tags.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterTagsVerb {
    /// List the cluster's tags
    #[command(name = "list-tags")]
    List(AsJson),
    /// Add tags to the cluster
    #[command(name = "add-tags")]
    Add(TagArgs),
    /// Remove tags from the cluster; each must exist
    #[command(name = "remove-tags")]
    Remove(TagArgs),
    /// Search the tags of the cluster, nodes, instances, groups and networks
    #[command(after_help = "\
A pattern without * and ? matches any part of a tag. With them it must match the whole tag: * stands for any characters, ? for
one. A pattern that contains one of ^ $ \\ [ ( | .* .+ is a regular expression, as in Ganeti.

Examples:
  gnt-cluster search-tags prod
  gnt-cluster search-tags 'site:*'
  gnt-cluster search-tags '^site:(north|south)$'")]
    #[command(name = "search-tags")]
    Search {
        /// Part of a tag, a whole tag with * and ?, or a regular expression
        #[arg(value_parser = values::tag_pattern)]
        pattern: String,
        /// Read the pattern as a regular expression in any case
        #[arg(long)]
        regex: bool,
        #[command(flatten)]
        json: AsJson,
    },
}

/// Tags to add or remove.
#[derive(Debug, Clone, Args)]
pub(crate) struct TagArgs {
    /// Tags: at most 128 letters, digits and . + * / : @ _ - each
    #[arg(value_name = "TAG", required_unless_present = "from", value_parser = values::tag)]
    pub(crate) tags: Vec<Tag>,
    /// File with one tag per line; - is stdin
    #[arg(long, value_name = "FILE")]
    pub(crate) from: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) operation: OperationFlags,
}
