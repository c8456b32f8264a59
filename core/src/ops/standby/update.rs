//! OP_BACKUP_STANDBY_UPDATE: creates a standby instance, or brings it to the newest backup of its source.
//!
//! Until its last step, an update only fills new volumes and stages verified changes on the node. That step writes them to
//! the disks, and the job commits whatever becomes of it: the node completes the writing before the disks are next used.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::mapping::Mapping;
use crate::{
    calls::{BackupCall, Call, DiskUpdate, NodeCall},
    catalogue::Purpose,
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, Disk, Export, Instance},
    names::{InstanceName, NodeName, RemoteName},
    offsite::{Listing, Offer, OffsiteChange, Remote, RemoteBackup, Selection, StandbyState},
    ops::{
        CheckInput, ImportSource, Inquiry, KnownName, Listed, ObjectKind, OpenRoles, Operation,
        PlacementOptions, Plan, Properties, Refusal, RequiredRole, Row, SiteRestore, SubmitContext,
        common::{plan_parts, standbys, volumes},
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyUpdate {
    /// The standby instance, or the name of its source if it does not exist yet.
    pub instance: InstanceName,
    /// By default that of the standby instance, or the only one that is followed.
    pub remote: Option<RemoteName>,
    /// The UUID of the source, if several instances have had the name.
    pub source: Option<Uuid>,
    /// The node of a new standby instance; by default placement chooses one.
    pub node: Option<NodeName>,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
    /// Filled in by the master.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found: Option<Box<FoundBackup>>,
}

/// An offer with its record, in this cluster's names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundBackup {
    offer: Offer,
    source: ImportSource,
}

/// The choice from a listing, whose record has yet to be read.
#[derive(Debug)]
pub struct ChosenOffer {
    pub backup: RemoteBackup,
    offer: Offer,
    listed: Listed,
    source: ImportSource,
}

#[derive(Debug)]
pub struct Checked {
    after: Instance,
    /// `None` if the standby instance is ahead of the remote.
    backup: Option<(ImportSource, Export)>,
    warnings: Vec<String>,
}

impl StandbyUpdate {
    pub fn new(instance: InstanceName) -> Self {
        let placement = PlacementOptions::default();
        StandbyUpdate { instance, remote: None, source: None, node: None, placement, found: None }
    }

    /// Returns the update that takes an offer, for the standby instance of this name or else a new one.
    pub fn of(remote: &RemoteName, offer: &Offer, instance: Option<&InstanceName>) -> Self {
        let update = StandbyUpdate::new(instance.unwrap_or(&offer.name).clone());
        StandbyUpdate { remote: Some(remote.clone()), source: Some(offer.source), ..update }
    }

    /// Returns the standby instance, unless the name is free or belongs to another instance.
    pub(in crate::ops) fn standby<'a>(
        &self,
        cluster: &'a Cluster,
    ) -> Option<(&'a Instance, &'a StandbyState)> {
        let instance = cluster.instances.get(&self.instance)?;
        let held = instance.standby.as_deref()?;
        let is_meant = self.source.is_none_or(|it| it == held.source)
            && self.remote.as_ref().is_none_or(|it| *it == held.remote);
        is_meant.then_some((instance, held))
    }

    /// Returns the remote that it reads.
    ///
    /// # Errors
    /// If that is not followed, or another instance has the name.
    pub fn followed<'a>(&self, cluster: &'a Cluster) -> Result<&'a Remote, Refusal> {
        let held = self.standby(cluster).map(|(_, held)| &held.remote);
        if held.is_none() {
            refuse_namesake(cluster, &self.instance)?;
        }
        if let Some(name) = self.remote.as_ref().or(held) {
            return Ok(cluster.offsite.followed(name)?.0);
        }
        match Vec::from_iter(cluster.offsite.remotes.values().filter(|it| it.following().is_some()))[..] {
            [only] => Ok(only),
            [] => {
                Err(Refusal::wrong_state("no remote is followed: run gnt-backup standby follow".to_owned()))
            }
            _ => Err(Refusal::invalid("several remotes are followed: specify one with --remote".to_owned())),
        }
    }

    fn known_source(&self, cluster: &Cluster) -> Option<Uuid> {
        self.standby(cluster).map(|(_, held)| held.source).or(self.source)
    }

    /// Returns the part of the remote's catalog that it chooses from.
    pub fn selection(&self, cluster: &Cluster) -> Selection {
        match self.known_source(cluster) {
            Some(source) => Selection { tags: vec![format!("owner={source}")], ..Selection::default() },
            None => Selection { follows_owners: true, ..Selection::named(self.instance.as_str(), None) },
        }
    }

    /// Chooses the backup.
    ///
    /// # Errors
    /// If there is none, or the choice would be a guess.
    pub fn choose(&self, cluster: &Cluster, listing: &Listing) -> Result<ChosenOffer, Refusal> {
        let remote = self.followed(cluster)?;
        let known = self.known_source(cluster);
        let is_meant = |it: &Offer| known.map_or(it.name == self.instance, |source| it.source == source);
        let mut offers = Vec::from_iter(listing.offers(cluster.uuid).into_values().filter(is_meant));
        if offers.len() > 1 {
            let choice = |it: &Offer| format!("--source={} for generation {}", it.source, it.generation);
            let choices = Vec::from_iter(offers.iter().map(choice)).join(", or ");
            return Err(Refusal::invalid(format!("several instances have had the name: specify {choices}")));
        }
        let offer = offers.pop().ok_or_else(|| {
            Refusal::not_found(format!(
                "remote {0} has no sound backup of it from another cluster: see gnt-backup remote backups {0}",
                remote.name
            ))
        })?;
        let source =
            ImportSource::new(SiteRestore::reader(cluster, remote).clone(), offer.backup.to_string());
        let source = ImportSource { remote: Some(remote.name.clone()), ..source };
        let (backup, listed) = source.choose(cluster, remote, listing, Purpose::Read)?;
        Ok(ChosenOffer { backup: backup.clone(), offer, listed, source })
    }

    /// Takes the chosen backup, with the text of its record.
    ///
    /// # Errors
    /// If the record is damaged, or names something that this cluster lacks.
    pub fn accept(&mut self, cluster: &Cluster, chosen: ChosenOffer, record: &str) -> Result<(), Refusal> {
        let ChosenOffer { backup, offer, listed, mut source } = chosen;
        let (remote, following) = cluster.offsite.followed(&self.followed(cluster)?.name)?;
        source
            .accept(cluster, &backup, listed, record, remote)
            .map_err(|why| Refusal::invalid(format!("invalid record of backup {}: {why}", offer.backup)))?;
        let export = source.found.as_deref_mut().expect("an accepted source has its export");
        let mapping = Mapping { cluster, remote: &remote.name, following };
        mapping.translate(export, backup.label.project_name.as_ref())?;
        source.expected_nics = export.nics.clone().unwrap_or_default();
        self.found = Some(Box::new(FoundBackup { offer, source }));
        Ok(())
    }

    /// Returns the node of the standby instance, which also downloads its disks.
    fn primary<'a>(
        &'a self,
        cluster: &'a Cluster,
        before: Option<&Instance>,
    ) -> Result<&'a NodeName, Refusal> {
        if before.is_none() {
            return self.node.as_ref().ok_or_else(|| Refusal::invalid("no node was chosen".to_owned()));
        }
        let instance = plan_parts::instance_reachable(cluster, &self.instance)?;
        plan_parts::refuse_up(instance)?;
        if self.node.as_ref().is_some_and(|node| *node != instance.primary) {
            return Err(Refusal::invalid(format!(
                "it is on {}: move it with gnt-instance move",
                instance.primary
            )));
        }
        Ok(&instance.primary)
    }
}

fn refuse_namesake(cluster: &Cluster, name: &InstanceName) -> Result<(), Refusal> {
    let advice = match cluster.instances.get(name) {
        None => return Ok(()),
        Some(Instance { standby: None, .. }) => "is an ordinary instance here: remove or rename it",
        Some(_) => "is the standby instance of another source: remove or promote it",
    };
    Err(Refusal::already_exists(format!("{name} {advice}")))
}

/// Refuses a second standby instance of one source, which a rename of the source could otherwise bring about.
fn refuse_twin(cluster: &Cluster, source: Uuid) -> Result<(), Refusal> {
    match cluster.instances.values().find(|it| it.standby.as_ref().is_some_and(|held| held.source == source))
    {
        Some(twin) => Err(Refusal::already_exists(format!(
            "its source has the standby instance {}: update that",
            twin.name
        ))),
        None => Ok(()),
    }
}

impl FoundBackup {
    /// Returns the state of an instance that holds this backup.
    fn state(&self, remote: &Remote, export: &Export, instance: &Instance, now_ms: u64) -> StandbyState {
        let segments = self.source.stored.iter().flat_map(|(_, segments)| segments.clone());
        let ids =
            export.disks.iter().filter_map(|saved| instance.disks.iter().find(|it| it.slot == saved.slot));
        StandbyState {
            remote: remote.name.clone(),
            source: self.offer.source,
            backup: self.offer.backup,
            generation: self.offer.generation,
            sequence: self.offer.sequence,
            data_ms: self.offer.created_ms.min(now_ms),
            did_shutdown: export.did_shutdown,
            segments: ids.map(|disk| disk.id).zip(segments).collect(),
            is_applied: true,
            checked_ms: now_ms,
        }
    }
}

/// Returns the disk of `instance` that has the volume of another state's.
fn with_volume_of<'a>(instance: Option<&'a Instance>, disk: &Disk) -> Option<&'a Disk> {
    instance?.disks.iter().find(|it| it.volume.name == disk.volume.name)
}

/// Creates and fills the volumes that the standby instance does not have yet.
fn plan_new_disks(
    cluster: &Cluster,
    before: Option<&Instance>,
    after: &Instance,
    (source, export): &(ImportSource, Export),
) -> Plan {
    let mut plan = Plan::new();
    source.announce(&mut plan, cluster, export);
    for disk in after.disks.iter().filter(|disk| with_volume_of(before, disk).is_none()) {
        plan = volumes::plan_disk(plan, after, disk);
        if let Some(index) = export.disks.iter().position(|saved| saved.slot == disk.slot) {
            let from = (&after.primary, source.image(cluster, export, index));
            plan = plan.harmless(plan_parts::copy(from, (&after.primary, volumes::image(&disk.volume))));
        }
    }
    plan
}

/// Stages the changes of the volumes that stay, and grows them. Returns whether there are any.
fn plan_changes(
    mut plan: Plan,
    cluster: &Cluster,
    before: &Instance,
    after: &Instance,
    (source, export): &(ImportSource, Export),
) -> (Plan, bool) {
    let (snapshot, segments) = source.stored.clone().expect("a backup on a remote has a snapshot");
    let mut updates = Vec::new();
    for (index, (saved, segments)) in export.disks.iter().zip(segments).enumerate() {
        let disk =
            after.disks.iter().find(|it| it.slot == saved.slot).expect("exported disks keep their slots");
        if with_volume_of(Some(before), disk).is_some() {
            updates.push(DiskUpdate { volume: disk.volume.name, index, size_mib: disk.size_mib, segments });
        }
    }
    let is_current =
        before.standby.as_ref().is_some_and(|held| held.backup == export.uuid && held.is_applied);
    if updates.is_empty() || is_current {
        return (plan, false);
    }

    let remote = cluster.offsite.remotes[source.remote.as_ref().expect("it is on a remote")].access();
    let stage = BackupCall::StageUpdate { copy: standbys::copy_of(before), remote, snapshot, updates };
    plan = plan.harmless(plan_parts::backup(&before.primary, stage));
    for disk in &after.disks {
        let Some(old) = with_volume_of(Some(before), disk).filter(|old| old.size_mib < disk.size_mib) else {
            continue;
        };
        let resize = |size_mib| {
            Call::Node(before.primary.clone(), NodeCall::DiskResize { disk: old.volume.clone(), size_mib })
        };
        plan = plan.step(resize(disk.size_mib), resize(old.size_mib));
    }
    (plan, true)
}

impl Operation for StandbyUpdate {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_STANDBY_UPDATE",
        title: "update of standby instance",
        action: "update standby instance",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Operator,
        command: "gnt-backup standby update",
        hooks1: None,
        hooks2: None,
    };

    type Checked = Checked;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn redact(&mut self) {
        self.found = None;
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        // A request that names the source has the exact name, which may be the start of another.
        let instance = self.source.is_none().then_some(KnownName::Instance(&mut self.instance));
        self.node.iter_mut().map(KnownName::Node).chain(instance).collect()
    }

    fn placement(&self) -> Option<&PlacementOptions> {
        Some(&self.placement)
    }

    fn open_roles(&self, cluster: &Cluster) -> Option<OpenRoles> {
        OpenRoles::of(self.node.is_none() && !cluster.instances.contains_key(&self.instance), false)
    }

    fn set_nodes(&mut self, primary: Option<NodeName>, _secondary: Option<NodeName>) {
        self.node = primary.or(self.node.take());
    }

    fn properties(&self) -> Properties {
        Properties {
            is_copy: true,
            allocates: true,
            // The other cluster has decided what the instance is.
            waives_policy: true,
            manages_standbys: true,
            ..Properties::default()
        }
    }

    fn inquiry(&mut self, _cluster: &Cluster) -> Option<Inquiry<'_>> {
        Some(Inquiry::Offer(self))
    }

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::Instance(&self.instance));
        let mut locks = self.node.iter().map(LockName::Node).fold(locks, Locks::shared);
        if let Some(found) = &self.found {
            let names = found.source.found.iter().map(|export| LockName::Instance(&export.instance));
            locks = found.source.lock(names.fold(locks, Locks::exclusive), &[]);
        }
        locks
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let (cluster, now_ms) = (given.cluster, given.context.now_ms);
        let (remote, following) = cluster.offsite.followed(&self.followed(cluster)?.name)?;
        let standby = self.standby(cluster);
        let is_current = |it: &&FoundBackup| {
            it.source.remote.as_ref() == Some(&remote.name)
                && standby.is_none_or(|(_, held)| held.source == it.offer.source)
        };
        let found = self.found.as_deref().filter(is_current).ok_or_else(|| {
            Refusal::wrong_state(format!("remote {} has not been read: submit the job again", remote.name))
        })?;
        let before = standby.map(|(instance, _)| instance);
        let primary = self.primary(cluster, before)?;

        if let Some((before, held)) = standby
            && held.backup != found.offer.backup
            && !found.offer.replaces(held)
        {
            let held = StandbyState { is_applied: true, checked_ms: now_ms, ..held.clone() };
            let warnings = vec![format!("it keeps {}: the remote has nothing newer", held.describe(now_ms))];
            let after = Instance { standby: Some(Box::new(held)), ..before.clone() };
            return Ok(Checked { after, backup: None, warnings });
        }

        let export = found.source.find(cluster, None)?;
        if before.is_none() {
            refuse_twin(cluster, found.offer.source)?;
        }
        if export.instance != self.instance {
            refuse_namesake(cluster, &export.instance)?;
        }
        let mapping = Mapping { cluster, remote: &remote.name, following };
        let (mut after, warnings) = mapping.build(given, (&found.source, export), before, primary)?;
        let mut state = found.state(remote, export, &after, now_ms);
        if let Some((_, held)) = standby.filter(|(_, held)| held.backup == state.backup) {
            state.data_ms = held.data_ms;
        }
        after.standby = Some(Box::new(state));
        Ok(Checked { after, backup: Some((found.source.clone(), export.clone())), warnings })
    }

    fn plan(&self, given: CheckInput<'_>, Checked { after, backup, warnings }: &Checked) -> Plan {
        let cluster = given.cluster;
        let before = cluster.instances.get(&self.instance);
        let (mut plan, mut is_staged) = (Plan::new(), false);
        if let Some(backup) = backup {
            plan = plan_new_disks(cluster, before, after, backup);
            if let Some(before) = before {
                (plan, is_staged) = plan_changes(plan, cluster, before, after, backup);
            }
        }
        if before.is_some() && plan.steps.is_empty() {
            plan.origin = None;
        }
        plan.warnings.extend(warnings.iter().cloned());

        let mut after = after.clone();
        let state = after.standby.as_mut().expect("the check has made it a standby instance");
        state.is_applied = !is_staged;
        let change = OffsiteChange::SourceEnded(state.remote.clone(), state.source, false);
        plan = if is_staged {
            plan.kept(
                standbys::settle(&after),
                "its node completes the update before the disks are used".to_owned(),
            )
        } else {
            plan.harmless(standbys::settle(&after))
        };
        for disk in
            before.iter().flat_map(|it| &it.disks).filter(|it| with_volume_of(Some(&after), it).is_none())
        {
            plan = plan.cleanup(volumes::remove(&after.primary, &disk.volume));
        }
        match before {
            None => plan = plan.edit(Edit::Offsite { change }),
            Some(before) if before.name != after.name => {
                plan = plan.edit(Edit::InstanceRemove { instance: before.name.clone() })
            }
            Some(_) => {}
        }
        plan.edit(Edit::InstancePut { instance: Box::new(after) })
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let creation =
            StandbyUpdate { node: Some(examples::node_name("node2")), ..examples::standby_update(1, |_| {}) };
        let grown = examples::standby_update(2, |source| {
            source.name = examples::instance_name("erp2");
            source.disks[0].size_mib += 64;
            source.disks[1].id = Uuid::from_u128(0x57d1);
        });
        vec![
            (examples::following(), examples::context(), creation),
            (examples::with_standby(), examples::context(), examples::standby_update(2, |_| {})),
            (examples::with_standby(), examples::context(), grown),
            (examples::with_standby(), examples::context(), examples::standby_update(1, |_| {})),
        ]
    }
}
