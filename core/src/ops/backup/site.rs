//! OP_BACKUP_RESTORE_SITE: restores every instance of which the nodes have nothing from a remote.
//!
//! It runs one restore for each, so one that fails holds up no other. What is left to do follows from the configuration and the
//! nodes alone, so the same command resumes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    comparison::Evidence,
    edit::Edit,
    locks::Locks,
    model::{Cluster, Instance, Unconfirmed},
    name_ranges::name_ranges,
    names::{InstanceName, NodeName, OsName, RemoteName},
    offsite::{Listing, OffsiteChange, Remote},
    ops::{
        BackupChoice, CheckInput, FollowUp, Inquiry, InstanceRestore, InstanceStart, ObjectKind, Operation,
        PlacementOptions, Plan, Properties, Refusal, RemoteModify, RemoteSettings, RequiredRole, Row,
        SubmitContext, common::lookup, examples,
    },
};

/// The instances of one job. Each needs up to two follow-ups, and a last follow-up continues with the others.
const INSTANCES_MAX: usize = FollowUp::COUNT_MAX / 2 - 1;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteRestore {
    pub remote: RemoteName,
    /// Confirms that the old site is off, and starts the guests that ran there.
    pub start: bool,
    /// Also makes this cluster the remote's writer.
    pub take_over: bool,
    /// Also starts the guests that have a disk which came back empty.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_empty_disks: bool,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
    /// The last instance that an earlier job of the same command has dealt with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<InstanceName>,
    /// Filled in by the master.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found: Option<Box<SiteSurvey>>,
}

/// An inventory of a site, from its nodes and its remote.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteSurvey {
    /// The instances of which the nodes have neither a guest nor a volume.
    lost: BTreeSet<Uuid>,
    /// Why others can be neither restored nor left as they are.
    doubtful: BTreeMap<InstanceName, String>,
    /// The instances on the remote that are newer than the configuration, with the IDs of their newest backups.
    unlisted: Vec<(String, Uuid)>,
    pub missing_exports: Vec<Uuid>,
    /// The nodes that have no backups but the listed ones.
    pub backup_nodes: BTreeSet<NodeName>,
    pub missing_images: Vec<OsName>,
}

impl SiteSurvey {
    /// Adds what the nodes have reported of an instance.
    pub fn add_instance(&mut self, cluster: &Cluster, instance: &Instance, found: &Evidence) {
        let is_awaited = |node: &NodeName| cluster.nodes.get(node).is_some_and(|it| !it.offline);
        let has_copy = |id| found.copies.iter().any(|copy| copy.disk == id);
        let why = if let Some((node, why)) = found.silent.iter().find(|(node, _)| is_awaited(node)) {
            format!("{node} {why}")
        } else if found.copies.is_empty() && found.guests.is_empty() {
            self.lost.insert(instance.uuid);
            return;
        } else if !instance.disks.iter().all(|disk| has_copy(disk.id)) {
            "only some of its disks are lost: see gnt-cluster reconcile, and restore it with gnt-backup restore".to_owned()
        } else if cluster.is_unconfirmed(instance) {
            "the nodes have its disks, but differ from the configuration: see gnt-cluster reconcile"
                .to_owned()
        } else {
            return;
        };
        self.doubtful.insert(instance.name.clone(), why);
    }

    /// Adds an instance that could not be compared with the nodes.
    pub fn add_busy(&mut self, name: &InstanceName) {
        self.doubtful
            .insert(name.clone(), "a job is working on it: repeat this when that has ended".to_owned());
    }

    /// Adds the newest backup of each instance on the remote.
    pub fn add_listing(&mut self, cluster: &Cluster, remote: &Remote, listing: &Listing) {
        let known = BTreeSet::from_iter(cluster.instances.values().map(|it| it.uuid));
        for backup in
            listing.backups.iter().filter(|it| it.data.is_some() && it.label.cluster == cluster.uuid)
        {
            // An instance whose last backup is older than that had been removed.
            if !known.contains(&backup.label.owner) && Some(backup.sequence) > remote.saved_ms {
                self.unlisted.push((backup.label.name.clone(), backup.label.id));
            }
        }
    }
}

impl SiteRestore {
    pub fn new(remote: RemoteName) -> Self {
        SiteRestore {
            remote,
            start: false,
            take_over: false,
            allow_empty_disks: false,
            placement: PlacementOptions::default(),
            after: None,
            found: None,
        }
    }

    /// Returns the node that reads the remote: its own, or the master if that has not come back.
    pub fn reader<'a>(cluster: &'a Cluster, remote: &'a Remote) -> &'a NodeName {
        if lookup::node_with_disks(cluster, &remote.node).is_ok() { &remote.node } else { &cluster.master }
    }

    fn restore(&self, instance: &Instance, reader: &NodeName) -> InstanceRestore {
        let backup = BackupChoice {
            remote: Some(self.remote.clone()),
            node: Some(reader.clone()),
            ..BackupChoice::default()
        };
        // A guest that runs matters more than the room for a further failure.
        let placement = PlacementOptions { ignore_soft_errors: true, ..self.placement.clone() };
        InstanceRestore { is_lost: true, placement, ..InstanceRestore::new(instance.name.clone(), backup) }
    }

    /// Adds the jobs for one instance, and returns whether its guest is left to be started.
    fn plan_instance(
        &self,
        plan: &mut Plan,
        given: CheckInput<'_>,
        instance: &Instance,
        is_lost: bool,
    ) -> bool {
        let cluster = given.cluster;
        let awaits_start = !instance.up && cluster.offsite.awaits_start(instance.uuid);
        let mut must_start = awaits_start || (is_lost && instance.up);
        let mut restored = None;
        if is_lost && !instance.disks.is_empty() {
            restored = Some(plan.follow_ups.len());
            let reader = Self::reader(cluster, &cluster.offsite.remotes[&self.remote]);
            plan.follow_ups.push(FollowUp::new(self.restore(instance, reader)));
        } else if is_lost && cluster.is_unconfirmed(instance) {
            plan.edits
                .push(Edit::InstancePut { instance: Box::new(Instance { up: false, ..instance.clone() }) });
            plan.edits.push(Edit::Confirm { parts: Unconfirmed::instance(instance.uuid) });
            plan.edits.push(Edit::Offsite { change: OffsiteChange::AwaitsStart(instance.uuid, must_start) });
        } else {
            must_start = awaits_start;
        }
        if must_start && self.start {
            let refuses_empty_disks = !self.allow_empty_disks && !given.cluster.is_upgrading;
            let start = InstanceStart { refuses_empty_disks, ..InstanceStart::new(instance.name.clone()) };
            plan.follow_ups.push(FollowUp { after: restored, ..FollowUp::new(start) });
        }
        must_start && !self.start
    }

    /// Forgets the local backups and the images that were lost with the site, and names what an admin must bring back.
    fn plan_losses(&self, plan: &mut Plan, cluster: &Cluster, found: &SiteSurvey) {
        plan.edits.extend(found.missing_exports.iter().map(|export| Edit::ExportRemove { export: *export }));
        let backups = found.backup_nodes.clone();
        plan.edits.push(Edit::Confirm { parts: Unconfirmed { backups, ..Unconfirmed::default() } });
        for image in found.missing_images.iter().filter(|name| cluster.images.contains_key(*name)) {
            plan.edits.push(Edit::ImageRemove { image: image.clone() });
            plan.warnings.push(format!("image {image} is lost: add it again with gnt-os add"));
        }
        for (name, schedule) in cluster.backup_schedules.iter() {
            if lookup::node_with_disks(cluster, &schedule.node).is_err() {
                plan.warnings.push(format!(
                    "backup schedule {name} has lost its node {}: run gnt-backup schedule modify -n NODE {name}",
                    schedule.node
                ));
            }
        }
    }
}

impl Operation for SiteRestore {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_RESTORE_SITE",
        title: "restore of the site from remote",
        action: "restore the site from remote",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-backup restore-site",
        hooks1: None,
        hooks2: None,
    };
    type Checked = SiteSurvey;

    fn target(&self) -> String {
        self.remote.to_string()
    }

    fn redact(&mut self) {
        self.found = None;
    }

    fn properties(&self) -> Properties {
        Properties { changes_images: true, ..Properties::default() }
    }

    fn inquiry(&mut self, _cluster: &Cluster) -> Option<Inquiry<'_>> {
        Some(Inquiry::Site(self))
    }

    fn locks(&self) -> Locks {
        // It removes images and exports. The restores run after it has released this lock.
        Locks::cluster()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<SiteSurvey, Refusal> {
        given.cluster.offsite.remote(&self.remote)?;
        let found = self.found.as_deref().cloned();
        found.ok_or_else(|| {
            Refusal::wrong_state("the nodes have not been asked: submit the job again".to_owned())
        })
    }

    fn plan(&self, given: CheckInput<'_>, found: &SiteSurvey) -> Plan {
        let (cluster, mut plan) = (given.cluster, Plan::workflow(Vec::new()));
        let remote = &cluster.offsite.remotes[&self.remote];
        if self.take_over && remote.is_read_only {
            let node = Some(Self::reader(cluster, remote).clone());
            let settings = RemoteSettings { read_only: Some(false), node, ..RemoteSettings::default() };
            plan.follow_ups.push(FollowUp::new(RemoteModify { name: self.remote.clone(), settings }));
        }
        let is_open = |it: &&Instance| found.lost.contains(&it.uuid) || cluster.offsite.awaits_start(it.uuid);
        let open = Vec::from_iter(
            cluster.instances.values().filter(|it| Some(&it.name) > self.after.as_ref()).filter(is_open),
        );
        let mut stopped = 0;
        for instance in open.iter().take(INSTANCES_MAX).filter(|it| !found.doubtful.contains_key(&it.name)) {
            stopped += usize::from(self.plan_instance(
                &mut plan,
                given,
                instance,
                found.lost.contains(&instance.uuid),
            ));
        }
        if open.len() > INSTANCES_MAX {
            let after = Some(open[INSTANCES_MAX - 1].name.clone());
            plan.follow_ups.push(FollowUp::new(SiteRestore {
                after,
                take_over: false,
                found: None,
                ..self.clone()
            }));
        }
        if stopped > 0 {
            plan.notes.push(format!(
                "guests that ran stay down: {stopped}. Once the old site is off, repeat this with --start"
            ));
        } else if plan.follow_ups.is_empty() && found.doubtful.is_empty() {
            plan.notes.push("no instance is missing".to_owned());
        }
        if self.after.is_some() {
            return plan;
        }
        if open.iter().any(|it| found.lost.contains(&it.uuid) && !it.disks.is_empty()) {
            self.plan_losses(&mut plan, cluster, found);
        }
        for (name, id) in &found.unlisted {
            plan.warnings.push(format!(
                "the remote has backups of an instance {name} that the configuration lacks. Unless it was removed, run \
                 gnt-backup import -t file --remote {} --src-dir {id} {name}",
                self.remote
            ));
        }
        plan.warnings
            .extend(found.doubtful.iter().map(|(name, why)| format!("{name} is left as it is: {why}")));
        if !found.doubtful.is_empty() {
            plan.shortfall = Some(format!(
                "not restored: {}",
                name_ranges(found.doubtful.keys().map(InstanceName::as_str))
            ));
        }
        plan
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = SiteRestore {
            take_over: true,
            found: Some(Box::default()),
            ..SiteRestore::new(examples::remote_name())
        };
        let mut cluster = examples::with_remote();
        std::sync::Arc::make_mut(&mut cluster.offsite.remotes)
            .values_mut()
            .for_each(|it| it.is_read_only = true);
        vec![(cluster, examples::context(), op)]
    }
}
