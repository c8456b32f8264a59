//! OP_BACKUP_STANDBY_FOLLOW: sets whether and how the cluster keeps standby instances of the backups on a remote.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, backup::DAY_MS},
    names::{InstanceName, NetworkName, ProjectName, RemoteName},
    offsite::{Following, OffsiteChange, TaskKey, TaskKind},
    ops::{
        Change, CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext,
        common::allocation, examples,
    },
    params::{BeParams, HvParams, ParamChange},
    storage::PoolName,
    text::duration,
};

/// All remotes are one record.
const NAMES_MAX: usize = 4096;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyFollow {
    pub remote: RemoteName,
    pub settings: StandbySettings,
    /// Ends the updates, and forgets the settings. The standby instances stay.
    pub stop: bool,
}

/// The settings of [`Following`] in a request. Absent ones keep their value or their default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbySettings {
    pub every_ms: Option<u64>,
    pub max_age_ms: Option<u64>,
    /// Replaces the selection, unless it is empty.
    pub instances: Vec<InstanceName>,
    pub all_instances: bool,
    pub pool: Option<Change<PoolName>>,
    /// These add to the mappings.
    pub pools: BTreeMap<PoolName, PoolName>,
    pub networks: BTreeMap<NetworkName, NetworkName>,
    pub projects: BTreeMap<ProjectName, ProjectName>,
    pub hv: ParamChange<HvParams>,
    pub be: ParamChange<BeParams>,
}

impl StandbySettings {
    /// Refuses a name that this cluster does not have.
    fn check_names(&self, cluster: &Cluster) -> Result<(), Refusal> {
        for pool in self.pools.values().chain(&Change::apply(&self.pool, &None)) {
            cluster.pools.named(pool)?;
        }
        for network in self.networks.values() {
            allocation::network(cluster, network)?;
        }
        self.projects.values().try_for_each(|project| cluster.project_named(project).map(drop))
    }

    fn apply(&self, mut following: Following) -> Result<Following, Refusal> {
        self.hv.refuse_cluster_only()?;
        self.be.refuse_cluster_only()?;
        following.every_ms = self.every_ms.unwrap_or(following.every_ms);
        following.max_age_ms = self.max_age_ms.unwrap_or(following.max_age_ms);
        if self.all_instances || !self.instances.is_empty() {
            following.instances = self.instances.iter().cloned().collect();
        }
        following.pool = Change::apply(&self.pool, &following.pool);
        following.pools.extend(self.pools.clone());
        following.networks.extend(self.networks.clone());
        following.projects.extend(self.projects.clone());
        following.hv = following.hv.changed(&self.hv)?;
        following.be = following.be.changed(&self.be)?;

        let mapped = following.pools.len() + following.networks.len() + following.projects.len();
        Err(Refusal::invalid(if self.all_instances && !self.instances.is_empty() {
            "specify some instances or all, not both".to_owned()
        } else if !(1000..=DAY_MS).contains(&following.every_ms) {
            format!("the interval must be from 1 s to 24 h, not {}", duration(following.every_ms))
        } else if !(1000..=400 * DAY_MS).contains(&following.max_age_ms) {
            format!("the age limit must be from 1 s to 400 days, not {}", duration(following.max_age_ms))
        } else if mapped > NAMES_MAX {
            format!("at most {NAMES_MAX} names can be mapped, not {mapped}")
        } else {
            return Ok(following);
        }))
    }
}

impl Operation for StandbyFollow {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_STANDBY_FOLLOW",
        title: "change of the standby instances of remote",
        action: "set up the standby instances of remote",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-backup standby follow, gnt-backup standby unfollow",
        hooks1: None,
        hooks2: None,
    };

    type Checked = Option<Following>;

    fn target(&self) -> String {
        self.remote.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::ClusterParameters)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Option<Following>, Refusal> {
        let offsite = &given.cluster.offsite;
        if self.stop && self.settings != StandbySettings::default() {
            return Err(Refusal::invalid("a remote that is no longer followed has no settings".to_owned()));
        }
        if self.stop {
            return offsite.followed(&self.remote).map(|_| None);
        }
        let before = offsite.remote(&self.remote)?.following().cloned().unwrap_or_default();
        self.settings.check_names(given.cluster)?;
        self.settings.apply(before).map(Some)
    }

    fn plan(&self, given: CheckInput<'_>, following: &Option<Following>) -> Plan {
        let change = OffsiteChange::Follow(self.remote.clone(), following.clone().map(Box::new));
        let mut plan = Plan::new().edit(Edit::Offsite { change });
        // The new settings may be the remedy, so no update waits out the pause after its failure.
        for instance in given.cluster.offsite.histories.keys() {
            let task = TaskKey::new(TaskKind::Standby, &self.remote, Some(*instance));
            if given.cluster.offsite.failure(&task).is_some() {
                plan = plan
                    .edit(Edit::Offsite { change: OffsiteChange::InstanceFailure(*instance, task, None) });
            }
        }
        plan
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let settings = StandbySettings { every_ms: Some(60_000), ..StandbySettings::default() };
        let follow = StandbyFollow { remote: examples::remote_name(), settings, stop: false };
        let stop = StandbyFollow { settings: StandbySettings::default(), stop: true, ..follow.clone() };
        vec![
            (examples::with_remote(), examples::context(), follow),
            (examples::with_standby(), examples::context(), stop),
        ]
    }
}
