//! Arguments of `gnt-hooks audit`.

use std::path::PathBuf;

use clap::Args;
use muster_core::names::InstanceName;

use super::{common::AsJson, hook_runs::script_path, values};

/// Flags of `gnt-hooks audit`.
#[derive(Debug, Clone, Args)]
pub(crate) struct GuardAuditFlags {
    /// Only these instances
    #[arg(value_name = "INSTANCE", value_parser = values::instance)]
    pub(crate) instances: Vec<InstanceName>,
    /// Only this script: DIR/SCRIPT, or SCRIPT for every directory that has it
    #[arg(long, value_name = "SCRIPT", value_parser = script)]
    pub(crate) script: Option<String>,
    /// Use the hook directories in DIR in place of the cluster's hook set, before you deploy them
    #[arg(long, value_name = "DIR")]
    pub(crate) set: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) json: AsJson,
}

fn script(text: &str) -> Result<String, String> {
    if text.is_empty() || text.contains('/') {
        return script_path(text).map(|path| path.to_string());
    }
    Ok(text.to_owned())
}
