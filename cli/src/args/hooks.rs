//! Arguments of `gnt-hooks`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use muster_core::hooks::HooksVersion;
use muster_core::names::NodeName;

use super::{
    caller::CallerFlags,
    common::{AsJson, ListFlags, ReasonFlag},
    hook_audit::GuardAuditFlags,
    hook_cases::{CaseFlags, RehearseFlags},
    hook_policy::PolicyVerb,
    hook_runs::{HistoryFlags, RunFlags, ScriptPath, script_path},
    values,
};

/// Verbs of `gnt-hooks`.
#[derive(Debug, Subcommand)]
pub(crate) enum HooksVerb {
    /// List the scripts on each node, skipped files with the reason, and unused directories
    List {
        /// Only these nodes
        #[arg(value_name = "NODE", value_parser = values::node)]
        nodes: Vec<NodeName>,
        #[command(flatten)]
        list: ListFlags,
    },
    /// Show which scripts an operation would run, where, and with which environment; nothing is run or changed
    #[command(after_help = "\
Examples:
  gnt-hooks explain instance add -t file -n node1 -s 64M -o none web1
  gnt-hooks explain --json instance failover web1
  gnt-hooks explain --as password:alice instance remove web1
  gnt-hooks explain --new-master node2 cluster master-failover

Values that are unknown until the operation is submitted, such as GANETI_JOB_ID, are shown in <angle brackets>.")]
    Explain(ExplainFlags),
    /// Re-run one script on a node, with real effects, in the environment recorded for a job or for each existing
    /// instance; exit code 1 if it fails (admin only)
    #[command(after_help = "\
Examples:
  gnt-hooks run node2 instance-start-pre.d/10-quota --from-job 17
  gnt-hooks run --json node1 global-post.d/50-log --from-job 17
  gnt-hooks run --present node1 effect-create-post.d/80-inventory

DIR is one of the job's directories (PREFIX-pre.d, -post.d, -failed.d), global-pre.d or global-post.d. Variables set by the node
(GANETI_HOST_NAME, GANETI_DATA_DIR, ...) have their current values; files such as GANETI_POST_NODES_PATH are re-created.

With --present, NODE is the master, and DIR is effect-create-post.d, effect-start-post.d or effect-change-firewall-post.d.")]
    Run(RunFlags),
    /// List script runs, newest first, including those of archived jobs
    #[command(after_help = "\
Examples:
  gnt-hooks history --failed --since 24h
  gnt-hooks history --node node2 --script 'instance-*-pre.d/*'
  gnt-hooks history -o +detail --limit 20")]
    History(HistoryFlags),
    /// Test hook scripts on recorded jobs in a sandbox before you deploy them: compare outcomes with the deployed scripts,
    /// and check idempotency, crashes and races. Exit code 1 if there are findings, 4 if the test cannot run (admin only)
    #[command(after_help = "\
Examples:
  gnt-hooks rehearse --set ~/hooks --last 30d
  gnt-hooks rehearse instance-add-pre.d/20-quota --node node2 --job 812
  gnt-hooks rehearse --set . --cases cases.json
  gnt-hooks rehearse --lose node2

Nothing on the nodes is changed, and the scripts have no access to the network, daemons or other processes.")]
    Rehearse(RehearseFlags),
    /// Show each existing instance to the guards in a sandbox, as if it were being created, and list those that they would
    /// deny. Exit code 1 if there are any, 4 if a script cannot be judged (admin only)
    #[command(after_help = "\
Examples:
  gnt-hooks audit
  gnt-hooks audit --script 60-memory-limit web1 web2
  gnt-hooks audit --set ~/hooks --json

Nothing on the nodes is changed, and the scripts have no access to the network, daemons or other processes.")]
    Audit(GuardAuditFlags),
    /// Print the recorded hook environments and results of finished jobs as JSON, for gnt-hooks rehearse --cases (admin only)
    Cases(CaseFlags),
    /// Distribute the scripts in the master's hooks_source directory to all nodes; exit code 1 if a node was not updated
    Sync(SyncFlags),
    /// Compare the synced hook scripts on each node with the expected set; exit code 1 if they differ
    Diff {
        /// Only these nodes
        #[arg(value_name = "NODE", value_parser = values::node)]
        nodes: Vec<NodeName>,
        #[command(flatten)]
        list: ListFlags,
    },
    /// Delete the master candidates' copies of a former master's scripts; no hook can deny this (admin only)
    #[command(after_help = "\
Examples:
  gnt-hooks forget node1
  gnt-hooks forget node1 global-pre.d/15-freeze

The originals stay, and are copied again only if their host becomes the master again.")]
    Forget {
        /// The full name of the node that has or had the originals
        #[arg(value_name = "NODE", value_parser = values::node)]
        node: NodeName,
        /// Only this script, for example global-pre.d/15-freeze
        #[arg(value_name = "DIR/SCRIPT", value_parser = script_path)]
        script: Option<ScriptPath>,
        #[command(flatten)]
        json: AsJson,
    },
    /// Manage per-directory rules for exit codes, timeouts and unreachable nodes
    #[command(subcommand)]
    Policy(PolicyVerb),
    /// Set what a guard's denial does: stop the job, only warn, or make the job wait for an approval
    #[command(after_help = "\
Modes:
  enforce         the job is denied; this is the default
  warn            the denial is shown and recorded, and the job goes on
  approve=GROUP   the job waits until a member of GROUP runs gnt-job approve or gnt-job reject

Examples:
  gnt-hooks mode 60-memory-limit warn
  gnt-hooks mode effect-destroy-data-pre.d/30-ask-first approve=dba")]
    Mode(super::ModeFlags),
    /// List the guards that have a mode other than the default
    Modes {
        #[command(flatten)]
        list: ListFlags,
    },
    /// List, repeat or dismiss the post runs of effects that have failed
    #[command(subcommand)]
    Post(super::PostVerb),
    /// Create all hook directories on this host, each with a README and a disabled example; existing files are kept
    Init {
        /// The hooks directory [default: from the node daemon's configuration]
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
        #[command(flatten)]
        version: VersionFlag,
        #[command(flatten)]
        host: HostFlags,
        #[command(flatten)]
        json: AsJson,
    },
    /// Check the hook scripts on this host for mistakes, without running them; exit code 1 if there are any
    Lint {
        /// The hooks directory [default: from the node daemon's configuration]
        dir: Option<PathBuf>,
        /// User ID that the node daemon runs as [default: the owner of its state directory]
        #[arg(long, value_name = "UID", value_parser = values::user_id, allow_hyphen_values = true)]
        daemon_user: Option<u32>,
        #[command(flatten)]
        version: VersionFlag,
        #[command(flatten)]
        host: HostFlags,
        #[command(flatten)]
        json: AsJson,
    },
}

/// Flags of `gnt-hooks sync`.
#[derive(Debug, Clone, Args)]
pub(crate) struct SyncFlags {
    /// Sync only this node, which keeps these scripts until the next sync without --node; may be repeated
    #[arg(long = "node", value_name = "NODE", value_parser = values::node)]
    pub(crate) nodes: Vec<NodeName>,
    /// Send all files, even those that a node already has
    #[arg(long)]
    pub(crate) full: bool,
    /// Keep running, and sync again after each change in the directory
    #[arg(long)]
    pub(crate) on_change: bool,
    /// First test the changed scripts on the last 30 days of jobs, as gnt-hooks rehearse does; do not sync if an outcome
    /// would change
    #[arg(long, conflicts_with_all = ["on_change", "json"])]
    pub(crate) rehearse: bool,
    /// Sync even if the rehearsal finds changed outcomes or cannot run
    #[arg(short, long, requires = "rehearse")]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) reason: ReasonFlag,
    #[command(flatten)]
    pub(crate) json: AsJson,
}

/// Flags of `gnt-hooks explain`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ExplainFlags {
    /// For cluster master-failover: the node that would become the master
    #[arg(long, value_name = "NODE", value_parser = values::node)]
    pub(crate) new_master: Option<NodeName>,
    #[command(flatten)]
    pub(crate) caller: CallerFlags,
    #[command(flatten)]
    pub(crate) json: AsJson,
    /// The operation and its arguments, as you would type them after gnt
    #[arg(value_name = "OPERATION", required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) operation: Vec<String>,
}

/// The `--hooks-version` flag.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct VersionFlag {
    /// Version of the hook interface [default: the cluster's, or 1 if it is not known]
    #[arg(long, value_name = "1|2", value_parser = values::hooks_version)]
    pub(crate) hooks_version: Option<HooksVersion>,
}

/// Flags that locate this host's node daemon.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct HostFlags {
    /// The node daemon's configuration file
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
}
