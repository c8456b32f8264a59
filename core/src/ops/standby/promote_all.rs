//! OP_BACKUP_PROMOTE: updates standby instances a last time, promotes them, and starts them on request.
//!
//! Each instance has its own jobs, so one that fails holds up no other, and the same command resumes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::promote::{require_confirmation, state_of};
use crate::{
    locks::Locks,
    model::Cluster,
    names::{InstanceName, RemoteName},
    offsite::{Interest, Listing, Offer, Remote, StandbyState},
    ops::{
        CheckInput, FollowUp, Inquiry, InstancePromote, InstanceStart, KnownName, ObjectKind, Operation,
        PlacementOptions, Plan, Refusal, RequiredRole, Row, StandbyUpdate, SubmitContext, examples,
    },
};

/// The instances of one job. Each needs up to three follow-ups, and a last follow-up continues with the others.
const INSTANCES_MAX: usize = FollowUp::COUNT_MAX / 3 - 1;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPromote {
    pub instances: Vec<InstanceName>,
    /// Takes all standby instances instead, and those that the master has yet to create.
    pub all: bool,
    /// Limits `all` to one remote.
    pub remote: Option<RemoteName>,
    /// These three are as in [`InstancePromote`].
    pub source_is_stopped: bool,
    pub planned: bool,
    pub ignore_consistency: bool,
    /// Does not read the remote, which may be lost too.
    pub no_update: bool,
    pub start: bool,
    /// The last instance that an earlier job of the same command has dealt with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<InstanceName>,
    /// Filled in by the master.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub found: BTreeMap<RemoteName, News>,
}

/// The part of a remote's listing that the standby instances do not have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct News {
    offers: BTreeMap<Uuid, Offer>,
    unreadable: u64,
}

/// An instance to promote.
#[derive(Debug)]
pub struct Candidate {
    /// Its name now, or that of its source if it has yet to be created.
    name: InstanceName,
    remote: RemoteName,
    /// `None` if it has yet to be created.
    uuid: Option<Uuid>,
    /// The backup to which it is updated first.
    update: Option<Offer>,
    /// Describes the data that it will have.
    data: String,
}

impl BackupPromote {
    fn standbys<'a>(
        &self,
        cluster: &'a Cluster,
    ) -> impl Iterator<Item = (&'a InstanceName, Uuid, &'a StandbyState)> {
        let all =
            cluster.instances.values().filter_map(|it| Some((&it.name, it.uuid, it.standby.as_deref()?)));
        all.filter(|(name, _, held)| self.takes_all_of(&held.remote) || self.instances.contains(name))
    }

    fn takes_all_of(&self, remote: &RemoteName) -> bool {
        self.all && self.remote.as_ref().is_none_or(|it| it == remote)
    }

    /// Lists the remotes that must be read first.
    pub fn remotes<'a>(&self, cluster: &'a Cluster) -> Vec<&'a Remote> {
        let used = BTreeSet::from_iter(self.standbys(cluster).map(|(_, _, held)| &held.remote));
        let is_read = |it: &&Remote| {
            used.contains(&it.name) || (self.takes_all_of(&it.name) && it.following().is_some())
        };
        cluster.offsite.remotes.values().filter(|it| !self.no_update && is_read(it)).collect()
    }

    /// Takes the listing of one of them.
    pub fn add_listing(&mut self, cluster: &Cluster, remote: &Remote, listing: &Listing) {
        let mut offers = listing.offers(cluster.uuid);
        for held in cluster.instances.values().filter_map(|it| it.standby.as_deref()) {
            if offers.get(&held.source).is_some_and(|it| !it.replaces(held) && it.passed_over.is_none()) {
                offers.remove(&held.source);
            }
        }
        self.found.insert(remote.name.clone(), News { offers, unreadable: listing.unreadable });
    }

    /// Returns the instances to promote, and what speaks against the data that they get.
    fn survey(&self, cluster: &Cluster, now_ms: u64) -> (Vec<Candidate>, Vec<String>) {
        let (mut candidates, mut doubts) = (Vec::new(), Vec::new());
        for (name, uuid, held) in self.standbys(cluster) {
            let offer = self.found.get(&held.remote).and_then(|news| news.offers.get(&held.source));
            doubts.extend(offer.and_then(|it| it.passed_over.as_ref()).map(|why| format!("{name}: {why}")));
            let update = offer.filter(|it| it.replaces(held)).cloned();
            let data = update.as_ref().map_or_else(|| held.describe(now_ms), |it| it.describe(now_ms));
            candidates.push(Candidate {
                name: name.clone(),
                remote: held.remote.clone(),
                uuid: Some(uuid),
                update,
                data,
            });
        }

        let followed = BTreeSet::from_iter(
            cluster.instances.values().filter_map(|it| Some(it.standby.as_ref()?.source)),
        );
        for (remote, news) in &self.found {
            if news.unreadable > 0 {
                doubts.push(format!(
                    "{} of the snapshots on remote {remote} cannot be read, so it may have newer backups",
                    news.unreadable
                ));
            }
            let Some(remote) = cluster.offsite.remotes.get(remote).filter(|_| self.takes_all_of(remote))
            else {
                continue;
            };
            for offer in news.offers.values().filter(|it| !followed.contains(&it.source)) {
                if remote.interest_in(offer, now_ms) == Interest::Wanted {
                    doubts.extend(offer.passed_over.as_ref().map(|why| format!("{}: {why}", offer.name)));
                    let (name, data) = (offer.name.clone(), offer.describe(now_ms));
                    candidates.push(Candidate {
                        name,
                        remote: remote.name.clone(),
                        uuid: None,
                        update: Some(offer.clone()),
                        data,
                    });
                }
            }
        }
        candidates.retain(|it| Some(&it.name) > self.after.as_ref());
        candidates.sort_by(|one, other| one.name.cmp(&other.name));
        (candidates, doubts)
    }

    fn plan_instance(&self, plan: &mut Plan, candidate: &Candidate) {
        let Candidate { name, remote, uuid, update, data } = candidate;
        plan.notes.push(format!("{name} gets {data}"));
        // An update follows a rename of the source.
        let instance = update.as_ref().map_or(name, |offer| &offer.name).clone();
        let mut jobs = Vec::new();
        if let Some(offer) = update {
            // A guest that runs matters more than the room for a further failure.
            let placement = PlacementOptions { ignore_soft_errors: true, ..PlacementOptions::default() };
            jobs.push(FollowUp::new(StandbyUpdate {
                placement,
                ..StandbyUpdate::of(remote, offer, Some(name))
            }));
        }
        let BackupPromote { source_is_stopped, planned, ignore_consistency, .. } = *self;
        jobs.push(FollowUp::new(InstancePromote {
            instance: instance.clone(),
            source_is_stopped,
            planned,
            ignore_consistency,
        }));
        if self.start {
            jobs.push(FollowUp::new(InstanceStart::new(instance)));
        }

        let mut after = None;
        for job in jobs {
            plan.follow_ups.push(FollowUp { after, needs_result: after.is_some(), object: *uuid, ..job });
            after = Some(plan.follow_ups.len() - 1);
        }
    }
}

impl Operation for BackupPromote {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_PROMOTE",
        title: "promotion of standby instances in",
        action: "promote standby instances in",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Operator,
        command: "gnt-backup promote",
        hooks1: None,
        hooks2: None,
    };

    type Checked = (Vec<Candidate>, Vec<String>);

    fn target(&self) -> String {
        String::new()
    }

    fn redact(&mut self) {
        self.found.clear();
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        self.instances.iter_mut().map(KnownName::Instance).collect()
    }

    fn inquiry(&mut self, _cluster: &Cluster) -> Option<Inquiry<'_>> {
        Some(Inquiry::Promotion(self))
    }

    fn locks(&self) -> Locks {
        // Each child repeats its check under its own locks.
        Locks::within_cluster()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Self::Checked, Refusal> {
        let cluster = given.cluster;
        if self.all != self.instances.is_empty() || (self.remote.is_some() && !self.all) {
            return Err(Refusal::invalid(
                "specify either standby instances, or --all and perhaps --remote".to_owned(),
            ));
        }
        if self.planned && (self.no_update || self.ignore_consistency) {
            return Err(Refusal::invalid(
                "a planned move needs the last backup: omit --no-update and --ignore-consistency".to_owned(),
            ));
        }
        self.remote.iter().try_for_each(|name| cluster.offsite.remote(name).map(drop))?;
        // The earlier jobs of the command may have promoted the others.
        for name in self.instances.iter().filter(|name| Some(*name) > self.after.as_ref()) {
            state_of(cluster, name)?;
        }
        require_confirmation(self.source_is_stopped)?;
        if let Some(remote) = self.remotes(cluster).iter().find(|it| !self.found.contains_key(&it.name)) {
            return Err(Refusal::wrong_state(format!(
                "remote {} has not been read: submit the job again",
                remote.name
            )));
        }

        let (candidates, doubts) = self.survey(cluster, given.context.now_ms);
        if candidates.is_empty() && self.after.is_none() {
            return Err(Refusal::wrong_state(
                "there is no standby instance: see gnt-backup standby list".to_owned(),
            ));
        }
        if let Some(doubt) = doubts.first().filter(|_| self.planned) {
            return Err(Refusal::wrong_state(format!("a planned move could lose writes: {doubt}")));
        }
        Ok((candidates, doubts))
    }

    fn plan(&self, _given: CheckInput<'_>, (candidates, doubts): &Self::Checked) -> Plan {
        let mut plan = Plan { warnings: doubts.clone(), ..Plan::workflow(Vec::new()) };
        if self.no_update {
            plan.warnings.push("no remote is read, so there may be newer backups".to_owned());
        }
        for candidate in candidates.iter().take(INSTANCES_MAX) {
            self.plan_instance(&mut plan, candidate);
        }
        if candidates.len() > INSTANCES_MAX {
            let after = Some(candidates[INSTANCES_MAX - 1].name.clone());
            plan.follow_ups.push(FollowUp::new(BackupPromote {
                after,
                found: BTreeMap::new(),
                ..self.clone()
            }));
        }
        plan
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op =
            BackupPromote { all: true, source_is_stopped: true, no_update: true, ..BackupPromote::default() };
        vec![(examples::with_standby(), examples::context(), op)]
    }
}
