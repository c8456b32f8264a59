//! The properties by which the engine and the master treat an operation, in place of lists of operations.

use crate::ops::{Op, RequiredRole};

/// The properties of an operation that may depend on its parameters. Most operations have none of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Properties {
    /// Its parameters need the role admin, whatever its row says.
    pub needs_admin: bool,
    pub global_guard: GlobalGuard,
    /// Its duration depends on the size of a disk or of a guest's memory.
    pub is_copy: bool,
    /// It only reads an instance's disks, so a rescue may interrupt it.
    pub is_backup: bool,
    /// It runs a guest that no quota counts, so a project runs one at a time.
    pub is_drill: bool,
    /// It waits for the earlier jobs of its kind, and for their children.
    pub is_serial: bool,
    /// Its children change and record the states of its instance's replicas, so the master must not meanwhile.
    pub drives_mirrors: bool,
    /// Its children remove only what they have made, so nothing of theirs goes to the trash.
    pub is_scratch: bool,
    pub rescue: Option<Rescue>,
    /// It does nothing but start a guest.
    pub starts_guest: bool,
    /// A guest that is up keeps running while its primary node changes.
    pub moves_live: bool,
    /// That node may lack CPU features of the guest.
    pub ignores_cpu: bool,
    /// It gives an instance new disks, so any node can take it, including its present ones.
    pub allocates: bool,
    /// It adds or removes image files on nodes.
    pub changes_images: bool,
    /// The stored secrets that it gives to a remote, and which must outlive its wait in the queue.
    pub remote_secrets: Option<uuid::Uuid>,
    /// The job whose failed undos it repeats.
    pub repairs: Option<u64>,
    /// Its target is a host that has asked to join.
    pub adds_host: bool,
    /// It is refused if no node can use a pool that it adds.
    pub probes_new_pool: bool,
    /// The results of its post scripts are part of its own (hook rule R7).
    pub post_hooks_decide: bool,
    /// It takes access away in any configuration: see [`Op::only_reduces_rights`].
    pub revokes: bool,
    /// A violation of the instance policy is only a warning, unless a project's member asks.
    pub waives_policy: bool,
    /// It records the instances that the nodes have, so no project rule or quota can refuse it.
    pub adopts_state: bool,
    /// It updates or promotes standby instances, which no other operation may change.
    pub manages_standbys: bool,
}

/// How `global-pre.d` and the directories of effects apply to an operation. `docs/hooks/writing.md` lists the exceptions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum GlobalGuard {
    #[default]
    Applies,
    /// The scripts can deny the operation, but their node's silence cannot: it is the way out of rule R11.
    IfReachable,
    /// The operation records what is so already. A denial would only leave the configuration wrong.
    Skipped,
}

/// A step in bringing a failed guest back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rescue {
    Restart,
    Fence,
    Recovery,
}

impl Op {
    /// Returns the role that it requires with these parameters.
    pub fn required_role(&self) -> RequiredRole {
        let needs_admin = self.properties().needs_admin || !self.adopted().is_empty();
        if needs_admin { RequiredRole::Admin } else { self.row().required_role }
    }

    /// Whether `global-pre.d` runs before it.
    pub fn asks_global_scripts(&self) -> bool {
        self.properties().global_guard != GlobalGuard::Skipped
    }

    /// Whether a dry run of it stands in for a later job of the same workflow.
    pub fn is_check_of(&self, real: &Op) -> bool {
        // The check of a reinstallation has a flag for the shutdown that it assumes.
        self == real || matches!((self, real), (Op::InstanceReinstall(_), Op::InstanceReinstall(_)))
    }

    /// Whether it is an automatic restart.
    pub fn is_restart(&self) -> bool {
        self.properties().rescue == Some(Rescue::Restart)
    }

    /// Whether it is the failover of an automatic recovery.
    pub fn is_recovery(&self) -> bool {
        self.properties().rescue == Some(Rescue::Recovery)
    }
}
