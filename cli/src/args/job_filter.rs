//! Arguments of `gnt-filter`.

use clap::{Args, Subcommand};
use muster_core::engine::FilterAction;
use uuid::Uuid;

use super::{
    amounts,
    common::{AsJson, ListFlags},
    list::FieldsFlags,
};

/// Verbs of `gnt-filter`.
#[derive(Debug, Subcommand)]
pub(crate) enum FilterVerb {
    /// Add a job filter, and print its UUID
    #[command(after_help = r#"Example:
  gnt-filter add --predicates '[["jobid",[">","id","watermark"]]]' \
      --action PAUSE"#)]
    Add(FilterFlags),
    /// Replace a job filter, or add it under this UUID
    Replace {
        /// The filter
        #[arg(value_parser = uuid)]
        uuid: Uuid,
        #[command(flatten)]
        flags: FilterFlags,
    },
    /// Delete a job filter
    Delete {
        /// The filter
        #[arg(value_parser = uuid)]
        uuid: Uuid,
    },
    /// List job filters in the order in which they are tried
    List {
        /// Only these filters
        #[arg(value_name = "UUID", value_parser = uuid)]
        uuids: Vec<Uuid>,
        #[command(flatten)]
        list: ListFlags,
    },
    /// List the fields of job filters
    ListFields(FieldsFlags),
    /// Show job filters in detail
    Info {
        /// Only these filters
        #[arg(value_name = "UUID", value_parser = uuid)]
        uuids: Vec<Uuid>,
        #[command(flatten)]
        json: AsJson,
    },
}

/// The settings of a job filter.
#[derive(Debug, Args)]
pub(crate) struct FilterFlags {
    /// Filters with lower numbers are tried first
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = amounts::count)]
    pub(crate) priority: u32,
    /// A JSON list of conditions on jobid, opcode or reason, all of which a job must meet
    #[arg(long, value_name = "JSON", default_value = "[]")]
    pub(crate) predicates: String,
    /// ACCEPT, PAUSE, REJECT, CONTINUE or 'RATE_LIMIT N'
    #[arg(long, default_value = "CONTINUE")]
    pub(crate) action: FilterAction,
    /// The purpose of the filter, which is stored with it
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
}

fn uuid(text: &str) -> Result<Uuid, &'static str> {
    Uuid::try_parse(text).map_err(|_| "it must be a UUID, as gnt-filter list prints it")
}
