//! Arguments of `gnt-grant`.

use clap::{ArgGroup, Args, Subcommand};
use muster_core::{certificates::ClientRole, names::ProjectName};

use super::{
    ListFlags, OperationFlags,
    project::{self, ProjectFilter},
    values,
};

/// Verbs of `gnt-grant`.
#[derive(Debug, Subcommand)]
pub(crate) enum GrantVerb {
    /// Give a user or group a role, in place of the one that it has there
    #[command(after_help = "\
Examples:
  gnt-grant add --group shop --project shop --role operator
  gnt-grant add --group oidc:sysadmins --role admin")]
    Add {
        #[command(flatten)]
        key: GrantKey,
        /// The role; the admin of a project is its operator, and manages its members
        #[arg(long, value_parser = values::client_role())]
        role: ClientRole,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Take a role away
    Remove {
        #[command(flatten)]
        key: GrantKey,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// List grants; one without a project is on the whole cluster
    List {
        #[command(flatten)]
        project: ProjectFilter,
        #[command(flatten)]
        list: ListFlags,
    },
}

/// The subject and scope that identify a grant.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("subject").required(true).args(["user", "group"]))]
pub(crate) struct GrantKey {
    /// A user: NAME from gnt-user, or oidc:NAME, local:NAME or certificate:NAME
    #[arg(long, value_name = "SUBJECT")]
    pub(crate) user: Option<String>,
    /// A group: NAME from gnt-user, or oidc:NAME or local:NAME
    #[arg(long, value_name = "SUBJECT")]
    pub(crate) group: Option<String>,
    /// The project [default: the whole cluster]
    #[arg(long, value_parser = project::name)]
    pub(crate) project: Option<ProjectName>,
}
