//! Flags of Ganeti that turn off a check or a prompt. Muster lacks most of those, so the flags are always in effect.

use clap::Args;

/// The help heading of flags that exist only for Ganeti's scripts.
pub(super) const HEADING: &str = "Ganeti compatibility";

/// `-f` of a command that never asks.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct NoPrompt {
    /// Do not ask for confirmation; this command never does
    #[arg(short, long, help_heading = HEADING)]
    force: bool,
}

/// The flags that skip the checks of a new instance name.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct NoNameChecks {
    /// Do not look the name up in DNS; Muster never does
    #[arg(long, help_heading = HEADING)]
    no_name_check: bool,
    /// Do not ping the address; Muster never does
    #[arg(long, help_heading = HEADING)]
    no_ip_check: bool,
}

/// `--no-conflicts-check`.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct NoConflictsCheck {
    /// Has no effect: addresses are always checked against the networks
    #[arg(long, help_heading = HEADING)]
    pub(crate) no_conflicts_check: bool,
}

/// `--ignore-ipolicy` of a command that moves an instance or its replicas.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct NoPolicyCheck {
    /// Do not check the instance policy; this command never does
    #[arg(long, help_heading = HEADING)]
    ignore_ipolicy: bool,
}

/// The flags that skip checks and adjustments before a migration.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct NoMigrationChecks {
    #[command(flatten)]
    policy: NoPolicyCheck,
    /// Do not shrink the guest's memory to fit the target; Muster never does
    #[arg(long, help_heading = HEADING)]
    no_runtime_changes: bool,
    /// Do not compare the nodes' QEMU versions; Muster never does
    #[arg(long, help_heading = HEADING)]
    ignore_hvversions: bool,
}
