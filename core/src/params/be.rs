//! Backend parameters (`-B`): the resources of an instance.

use super::{Count, Memory, NodeFilter, table::params, value::choice};
use crate::amounts::VCPUS_MAX;

choice! {
    /// The reaction to a guest that crashed, or that went down with its host.
    OnFailure { None = "none", Restart = "restart", Recover = "recover" }
}

choice! {
/// The instances among which an exclusion or together tag counts.
TagScope { Cluster = "cluster", Project = "project" }
}

params! {
    /// The resolved backend parameters of an instance.
    BeParams, kind: "backend", others: &[], aliases: &[("memory", &["maxmem", "minmem"])],
    complete: |be| be.minmem = Some(be.minmem.map_or(be.maxmem, |minmem| minmem.min(be.maxmem)));

    /// Memory of the guest.
    maxmem: Memory = "128", Live, for_teams;
    /// Least memory that `--runtime-memory` may leave the guest; it defaults to `maxmem` and never exceeds it.
    minmem: Option<Memory> = "", Immediately, for_teams;
    /// Number of vCPUs.
    vcpus: Count<1, VCPUS_MAX> = "1", Live, for_teams;
    /// Size to which `maxmem` can grow while the guest runs. Ganeti does not have this parameter.
    memory_ceiling: Option<Memory> = "", AtStart, for_teams;
    /// Number to which `vcpus` can grow while the guest runs. Ganeti does not have this parameter.
    vcpus_ceiling: Option<Count<1, 255>> = "", AtStart, for_teams;
    /// Turns each migration into a failover.
    always_failover: bool = "False", AtMigration;
    /// Keeps memory free for the instance in case its node fails (N+1), and lets `gnt-cluster balance` move it.
    auto_balance: bool = "True", Immediately;
    /// Share of a node's disk throughput that placement tools charge to the instance.
    spindle_use: Count<0, 1024> = "1", Immediately;
    /// `restart` starts the guest again after a crash or a reboot of its host. `gnt-cluster init` makes that the cluster's
    /// default. `recover` also starts it on another node if its host dies. Ganeti does not have this parameter.
    on_failure: OnFailure = "none", Immediately, for_teams;
    /// With three master candidates, makes the guest complete no write without its replicas until the master has recorded them
    /// as stale. `on_failure=recover` implies it. Ganeti does not have this parameter.
    write_guard: bool = "True", Immediately;
    /// Order of automatic restarts on a node, highest first. Ganeti does not have this parameter.
    start_priority: Count<0, 100> = "50", Immediately;
    /// A filter that the instance's nodes must pass, such as `ssd in tags`. Ganeti does not have this parameter.
    required_nodes: Option<NodeFilter> = "", Immediately;
    /// A filter for the nodes that placement prefers as its primary. Ganeti does not have this parameter.
    preferred_nodes: Option<NodeFilter> = "", Immediately;
    /// With `project`, its exclusion and together tags count only among the instances of its project that have the same
    /// value. `gnt-cluster init` makes that the cluster's default. Ganeti does not have this parameter.
    tag_scope: TagScope = "cluster", Immediately;
    /// Refuses removal, reinstallation, rollback, and the removal or recreation of a disk. Ganeti does not have this
    /// parameter.
    protected: bool = "False", Immediately, for_teams;
}

impl BeParams {
    pub fn memory_mib(&self) -> u64 {
        self.maxmem.0
    }

    /// Returns the most memory that the guest can have without a restart.
    pub fn memory_mib_max(&self) -> u64 {
        self.memory_ceiling.map_or(0, |it| it.0).max(self.maxmem.0)
    }

    /// Returns the most vCPUs that the guest can have without a restart.
    pub fn vcpus_max(&self) -> u32 {
        self.vcpus_ceiling.map_or(0, |it| it.0).max(self.vcpus.0)
    }

    pub fn minmem_mib(&self) -> u64 {
        self.minmem.unwrap_or(self.maxmem).0
    }
}
