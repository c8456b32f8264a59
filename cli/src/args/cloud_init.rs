//! Flags for an instance's cloud-init seed, and for the cluster's default SSH keys.

use std::path::PathBuf;

use clap::Args;

const HEADING: &str = "cloud-init";

/// The cloud-init flags of `gnt-instance add`, `modify` and `reinstall`, and of `gnt-backup import`.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct CloudInitFlags {
    /// File with SSH public keys, or - for standard input; may be repeated, and replaces the instance's keys
    #[arg(long, value_name = "FILE", allow_hyphen_values = true, help_heading = HEADING)]
    pub(crate) ssh_key: Vec<PathBuf>,
    /// Remove the instance's own SSH keys; the cluster's default keys still apply
    #[arg(long, conflicts_with = "ssh_key", help_heading = HEADING)]
    pub(crate) no_ssh_keys: bool,
    /// File with a cloud-config document or a script of at most 64 KiB, or - for standard input
    #[arg(long, value_name = "FILE", allow_hyphen_values = true, help_heading = HEADING)]
    pub(crate) user_data: Option<PathBuf>,
    /// Accept user data that cloud-init would ignore, for another reader such as Cloudbase-Init or Talos
    #[arg(long, requires = "user_data", help_heading = HEADING)]
    pub(crate) any_user_data: bool,
    /// Remove the instance's user data
    #[arg(long, conflicts_with = "user_data", help_heading = HEADING)]
    pub(crate) no_user_data: bool,
    /// Give the instance a seed; implied by an uploaded image, SSH keys or user data
    #[arg(long, help_heading = HEADING)]
    pub(crate) cloud_init: bool,
    /// Give the instance no seed, and discard its SSH keys and user data
    #[arg(long, conflicts_with_all = ["cloud_init", "ssh_key", "user_data"], help_heading = HEADING)]
    pub(crate) no_cloud_init: bool,
}

impl CloudInitFlags {
    /// The IDs of the flags.
    pub(super) const IDS: [&str; 6] =
        ["ssh_key", "no_ssh_keys", "user_data", "no_user_data", "cloud_init", "no_cloud_init"];
}

/// The flags of `gnt-cluster init` and `modify` for the keys in every seed.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct DefaultKeyFlags {
    /// File with SSH public keys for every cloud-init seed, or - for standard input; may be repeated, and replaces the
    /// default keys
    #[arg(long, value_name = "FILE", allow_hyphen_values = true)]
    pub(crate) default_ssh_key: Vec<PathBuf>,
    /// Remove the default SSH keys
    #[arg(long, conflicts_with = "default_ssh_key")]
    pub(crate) no_default_ssh_keys: bool,
}
