//! The `--as` flags of `gnt-hooks explain` and `rehearse`.

use clap::Args;
use muster_core::access::{Caller, CallerKind};

/// A hypothetical caller.
#[derive(Debug, Clone, Args)]
pub(crate) struct CallerFlags {
    /// Pretend that this caller submits the job, for example password:alice or token:alice/ci (admin only)
    #[arg(long = "as", value_name = "KIND:NAME", value_parser = subject)]
    as_caller: Option<(CallerKind, String)>,
    /// That caller's groups, separated by commas
    #[arg(long, value_name = "GROUPS", value_delimiter = ',', requires = "as_caller")]
    as_groups: Vec<String>,
}

impl CallerFlags {
    /// Returns the caller, without a role.
    pub(crate) fn caller(&self) -> Option<Caller> {
        let (kind, name) = self.as_caller.clone()?;
        Some(Caller { groups: self.as_groups.clone(), ..Caller::new(kind, &name) })
    }
}

fn subject(text: &str) -> Result<(CallerKind, String), &'static str> {
    text.split_once(':')
        .filter(|(_, name)| !name.is_empty())
        .and_then(|(kind, name)| Some((CallerKind::parse(kind)?, name.to_owned())))
        .ok_or("it must be KIND:NAME, where KIND is local, certificate, token, password, oidc or system")
}
