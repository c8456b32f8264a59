//! Arguments of `gnt-token`.

use std::time::Duration;

use clap::{Args, Subcommand};
use muster_core::{certificates::ClientRole, names::ProjectName};

use super::{ListFlags, OperationFlags, duration, project, values};

/// Verbs of `gnt-token`.
#[derive(Debug, Subcommand)]
pub(crate) enum ApiTokenVerb {
    /// Create an API token and print its secret, which cannot be shown again
    #[command(after_help = "\
Example: gnt-token add alice ci --project shop --expires 30d

To use it, set MUSTER_TOKEN to the secret, or MUSTER_TOKEN_FILE to its file.")]
    Add(NewToken),
    /// Revoke a token and close its consoles
    Remove {
        /// The token's owner
        user: String,
        /// The token's name
        name: String,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Make a suspended token valid again
    Resume {
        /// The token's owner
        user: String,
        /// The token's name
        name: String,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// List tokens with their limits and expiry
    List(ListFlags),
}

/// Arguments of `gnt-token add`.
#[derive(Debug, Args)]
pub(crate) struct NewToken {
    /// The token's owner, a user from gnt-user
    pub(crate) user: String,
    /// The token's name
    pub(crate) name: String,
    /// Its highest role [default: that of its owner]
    #[arg(long, value_parser = values::client_role())]
    pub(crate) role: Option<ClientRole>,
    /// Confine it to this project
    #[arg(long, value_parser = project::name)]
    pub(crate) project: Option<ProjectName>,
    /// Its lifetime, for example 12h or 30d [default: 90d]
    #[arg(long, value_name = "DURATION", value_parser = duration, allow_hyphen_values = true)]
    pub(crate) expires: Option<Duration>,
    #[command(flatten)]
    pub(crate) operation: OperationFlags,
}
