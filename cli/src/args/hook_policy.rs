//! Arguments of `gnt-hooks policy`.

use clap::Subcommand;

use super::{
    common::{ListFlags, OperationFlags},
    policy_setting::{PolicySetting, policy_setting},
};

/// Verbs of `gnt-hooks policy`.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum PolicyVerb {
    /// List the directories whose rules differ from the cluster's parameters
    List {
        #[command(flatten)]
        list: ListFlags,
    },
    #[command(flatten)]
    Operation(PolicyOperation),
}

/// Verbs of `gnt-hooks policy` that submit an operation.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum PolicyOperation {
    /// Set rules for a directory; its other rules are unchanged
    #[command(after_help = "\
Settings:
  exit_codes=strict|graded     strict: 0 allows, all others deny; graded: 1-31 deny, 32-63 warn
  on_error=continue|stop       action after the first failed script in the directory
  unreachable=allow|deny       whether to allow an operation when a node is unreachable (only in -pre.d directories)
  timeout=allow|deny           the same when a script times out or exceeds the phase budget
  warn_limit=DURATION          warn when a script runs longer, unless it sets its own threshold
  kill_limit=DURATION          kill a script that runs longer, unless it sets its own timeout
  phase_budget=DURATION        total time for the scripts of one phase on one node; none disables the
                               cluster's budget for this directory
  defer=on|off                 exit code 75 defers the job instead of denying it (only in -pre.d directories)
  defer_interval=DURATION      pause before the scripts of a deferred job run again; default 1m
  defer_deadline=DURATION      time after which a job that is still deferred fails; default 24h
  redeliver=on|off             deliver the runs that a node missed when it returns, or for an
                               effect, repeat failed runs (only in -post.d)

A key may also be given by the name of the cluster's parameter: hook_timeout=allow.

Example:
  gnt-hooks policy set instance-add-pre.d exit_codes=graded \\
      kill_limit=5s phase_budget=10s")]
    Set {
        /// The hook directory, for example instance-add-pre.d
        #[arg(value_name = "DIRECTORY")]
        directory: String,
        /// KEY=VALUE
        #[arg(value_name = "SETTING", required = true, value_parser = policy_setting)]
        settings: Vec<PolicySetting>,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Remove the rules of a directory, so that the cluster's parameters apply again
    Reset {
        /// The hook directory, for example instance-add-pre.d
        #[arg(value_name = "DIRECTORY")]
        directory: String,
        #[command(flatten)]
        operation: OperationFlags,
    },
}

/// Flags of `gnt-hooks mode`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ModeFlags {
    /// The guard, as SCRIPT for all directories or as DIR/SCRIPT for one
    #[arg(value_name = "SCRIPT")]
    pub(crate) script: String,
    /// enforce, warn or approve=GROUP
    #[arg(value_name = "MODE")]
    pub(crate) mode: muster_core::hooks::ScriptMode,
    #[command(flatten)]
    pub(crate) operation: OperationFlags,
}
