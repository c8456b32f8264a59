//! The kinds of effect. Their names are part of the hook interface.

use serde::{Deserialize, Serialize};

/// A kind of effect, in the order in which its hook directory runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EffectKind {
    Create,
    Remove,
    Rename,
    Reconfigure,
    Move,
    Interrupt,
    Start,
    LoseRedundancy,
    DestroyData,
    CopyData,
    SendOffsite,
    ChangeAccess,
    ChangeFirewall,
    ChangeCluster,
}

impl EffectKind {
    pub const ALL: [Self; 14] = [
        Self::Create,
        Self::Remove,
        Self::Rename,
        Self::Reconfigure,
        Self::Move,
        Self::Interrupt,
        Self::Start,
        Self::LoseRedundancy,
        Self::DestroyData,
        Self::CopyData,
        Self::SendOffsite,
        Self::ChangeAccess,
        Self::ChangeFirewall,
        Self::ChangeCluster,
    ];

    /// Returns the prefix of its hook directories: `effect-move` for `effect-move-pre.d`.
    pub fn prefix(self) -> &'static str {
        match self {
            Self::Create => "effect-create",
            Self::Remove => "effect-remove",
            Self::Rename => "effect-rename",
            Self::Reconfigure => "effect-reconfigure",
            Self::Move => "effect-move",
            Self::Interrupt => "effect-interrupt",
            Self::Start => "effect-start",
            Self::LoseRedundancy => "effect-lose-redundancy",
            Self::DestroyData => "effect-destroy-data",
            Self::CopyData => "effect-copy-data",
            Self::SendOffsite => "effect-send-offsite",
            Self::ChangeAccess => "effect-change-access",
            Self::ChangeFirewall => "effect-change-firewall",
            Self::ChangeCluster => "effect-change-cluster",
        }
    }

    pub fn of_prefix(prefix: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.prefix() == prefix)
    }

    /// Returns its name in `GANETI_EFFECTS` and in the operation file.
    pub fn as_str(self) -> &'static str {
        self.prefix().trim_start_matches("effect-")
    }

    /// Completes the phrase "a job that".
    pub fn meaning(self) -> &'static str {
        match self {
            Self::Create => "adds an instance to the configuration",
            Self::Remove => "removes an instance from the configuration",
            Self::Rename => "gives an instance another name",
            Self::Reconfigure => {
                "changes an instance's effective parameters or its devices or tags or schedules"
            }
            Self::Move => "gives an instance other nodes or storage pools",
            Self::Interrupt => "stops or reboots a guest",
            Self::Start => "starts a guest",
            Self::LoseRedundancy => "removes a replica of a disk or lets it fall behind",
            Self::DestroyData => "deletes or overwrites a disk or a snapshot or a backup",
            Self::CopyData => "copies the data of a disk or a snapshot or a backup",
            Self::SendOffsite => "sends data out of the cluster or sets up a destination for it",
            Self::ChangeAccess => "changes who may do what",
            Self::ChangeFirewall => "changes a security group or its members",
            Self::ChangeCluster => "changes any other part of the cluster",
        }
    }
}

impl std::fmt::Display for EffectKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.as_str())
    }
}
