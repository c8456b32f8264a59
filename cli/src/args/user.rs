//! Arguments of `gnt-user`.

use clap::{ArgGroup, Args, Subcommand};
use muster_core::names::ProjectName;

use super::{AsJson, ListFlags, OperationFlags, project, values};

/// Verbs of `gnt-user`.
#[derive(Debug, Subcommand)]
pub(crate) enum UserVerb {
    #[command(flatten)]
    Operation(UserOperation),
    /// List the cluster's users with their groups
    List(ListFlags),
    /// End all login sessions of a user; tokens stay valid
    Logout {
        /// NAME for a user of the cluster, or oidc:NAME
        subject: String,
        #[command(flatten)]
        json: AsJson,
    },
    /// Show your identity and roles, as the master sees them
    Whoami(AsJson),
}

/// Verbs of `gnt-user` that submit operations.
#[derive(Debug, Subcommand)]
pub(crate) enum UserOperation {
    /// Add a user, and prompt for the password; roles come from gnt-grant
    #[command(after_help = "Example: gnt-user add alice --groups shop")]
    Add {
        /// The user's name
        #[arg(value_name = "USER")]
        name: String,
        /// The user's groups, separated by commas
        #[arg(long, value_delimiter = ',')]
        groups: Vec<String>,
        /// Read the password from standard input
        #[arg(long)]
        password_stdin: bool,
        /// Set no password: the user can only use tokens
        #[arg(long, conflicts_with = "password_stdin")]
        no_password: bool,
        /// Let this project's admins manage the user, whose name must be PROJECT.NAME
        #[arg(long, value_parser = project::name, conflicts_with = "groups")]
        project: Option<ProjectName>,
        #[command(flatten)]
        second_factor: SecondFactorFlag,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Change a user's password, groups or second factor, or disable the user
    #[command(group = ArgGroup::new("change").required(true).multiple(true).args(
        ["password", "password_stdin", "add_groups", "remove_groups", "disable", "enable", "second_factor", "reset_second_factor"]
    ))]
    Modify {
        /// The user
        #[arg(value_name = "USER")]
        name: String,
        /// Prompt for a new password, which ends the user's sessions
        #[arg(long, conflicts_with = "password_stdin")]
        password: bool,
        /// Read a new password from standard input
        #[arg(long)]
        password_stdin: bool,
        /// Groups to join, separated by commas
        #[arg(long, value_name = "GROUPS", value_delimiter = ',')]
        add_groups: Vec<String>,
        /// Groups to leave, separated by commas
        #[arg(long, value_name = "GROUPS", value_delimiter = ',')]
        remove_groups: Vec<String>,
        /// Refuse the user's logins, sessions and tokens
        #[arg(long, conflicts_with = "enable")]
        disable: bool,
        /// Enable a disabled user
        #[arg(long)]
        enable: bool,
        #[command(flatten)]
        second_factor: SecondFactorFlag,
        /// Remove the user's second factor and recovery codes, which ends the user's sessions
        #[arg(long)]
        reset_second_factor: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Set whether all users need a second factor to log in
    Policy {
        /// The rule for the users that have none of their own
        #[arg(long, value_name = "RULE", value_parser = values::keyword(&["required", "optional"]))]
        second_factor: String,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Remove a user with all tokens, grants, sessions and waiting jobs, and suspend the tokens that the user has made
    Remove {
        /// A stored user, or oidc:NAME or local:NAME
        #[arg(value_name = "USER")]
        name: String,
        /// Do not ask for confirmation
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
}

/// A user's own rule for the second factor.
#[derive(Debug, Args)]
pub(crate) struct SecondFactorFlag {
    /// Whether the user needs a second factor; default follows gnt-user policy
    #[arg(long, value_name = "RULE", value_parser = values::keyword(&["required", "optional", "default"]))]
    pub(crate) second_factor: Option<String>,
}
