//! OP_TRASH_RESTORE: makes a stopped instance of an entry of the trash, on the volumes that the entry has.
//!
//! A removed instance comes back as it was. Other disks become a new instance beside their owner, so that both can be compared.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    common::{self, TrashNeeds},
    revert::TrashRevert,
};
use crate::{
    edit::Edit,
    hooks::{Env, HooksVersion},
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Instance, Part, SavedInstance, TrashEntry},
    names::InstanceName,
    offsite::OffsiteChange,
    ops::{
        CheckInput, FollowUp, HookRow, Hooks, KnownName, ObjectKind, Operation, PlacementOptions, Plan,
        Properties, Refusal, RequiredRole, Row, SubmitContext,
        common::{hooks, lookup, mirroring},
        examples,
        instance::{add::variables_v1, parts::draft::Draft},
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashRestore {
    pub entry: Uuid,
    /// The name that the instance gets.
    pub name: InstanceName,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
    #[serde(default, skip_serializing_if = "TrashNeeds::is_empty")]
    pub needs: TrashNeeds,
}

impl TrashRestore {
    pub fn new(entry: Uuid, name: InstanceName) -> Self {
        TrashRestore { entry, name, placement: PlacementOptions::default(), needs: TrashNeeds::default() }
    }
}

#[derive(Debug)]
pub struct Checked {
    entry: TrashEntry,
    instance: Instance,
    warnings: Vec<String>,
}

impl Draft<'_> {
    /// Makes the instance another one than its owner, which may still exist.
    fn renew_identity(&mut self) {
        self.instance.uuid = self.fresh_uuid();
        self.instance.created_ms = self.context.now_ms;
        self.instance.serial = 0;
        self.instance.recovered_ms.clear();
        for index in 0..self.instance.disks.len() {
            let id = self.fresh_uuid();
            let disk = &mut self.instance.disks[index];
            disk.origin = Some(disk.identity());
            disk.id = id;
        }
    }

    /// Gives the disks new replicas on the former secondary, or else ends their mirroring.
    fn restore_replicas(&mut self, saved: &SavedInstance) {
        let secondary = saved.secondary.as_ref().filter(|_| saved.part == Part::Instance);
        match secondary.map(|node| lookup::node_with_disks(self.cluster, node)) {
            Some(Ok(node)) => self.secondary = Some(node.name.clone()),
            Some(Err(why)) => self.warn(format!("its disks are no longer mirrored: {why}")),
            None => {}
        }
        for index in 0..self.instance.disks.len() {
            self.add_replica(index, CopyState::Consistent);
        }
        if let (Some(_), None, Some(disk)) = (&saved.secondary, &self.secondary, self.instance.disks.first())
        {
            self.instance.template = disk.volume.kind().template;
        }
    }
}

/// Lists the snapshots that were removed with an instance, but are on other nodes.
fn distant_snapshots<'a>(
    cluster: &'a Cluster,
    entry: &'a TrashEntry,
) -> impl Iterator<Item = &'a TrashEntry> {
    let is_sibling = |other: &&TrashEntry| (other.job, other.owner()) == (entry.job, entry.owner());
    let siblings = cluster.trash.values().filter(is_sibling);
    siblings.filter(|other| entry.part() == Some(Part::Instance) && other.part() == Some(Part::Snapshot))
}

impl Operation for TrashRestore {
    const ROW: Row = Row {
        op_id: "OP_TRASH_RESTORE",
        title: "restore from the trash of",
        action: "bring back",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["entry", "name"]),
        command: "gnt-trash restore",
        hooks1: Some(HookRow::both("instance-add", "OP_INSTANCE_CREATE", hooks::INSTANCE_NODES)),
        hooks2: Some(HookRow::both("instance-add", "OP_INSTANCE_CREATE", hooks::INSTANCE_NODES)),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Trashed(self.entry, &mut self.needs)]
    }

    fn placement(&self) -> Option<&PlacementOptions> {
        Some(&self.placement)
    }

    fn redact(&mut self) {
        self.needs = TrashNeeds::default();
    }

    fn properties(&self) -> Properties {
        Properties { is_copy: true, waives_policy: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        self.needs.lock(common::lock(self.entry).exclusive(LockName::Instance(&self.name)))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let cluster = given.cluster;
        let entry = common::restorable(cluster, self.entry)?;
        let Some(saved) = entry.saved().filter(|saved| saved.part != Part::Snapshot) else {
            return Err(Refusal::invalid(format!(
                "{} cannot become an instance: omit --name",
                entry.describe()
            )));
        };
        if cluster.instances.contains_key(&self.name) {
            return Err(Refusal::already_exists(format!(
                "instance {} already exists: choose another name with --name",
                self.name
            )));
        }
        let stopped = Instance { up: false, disks_active: false, nics: Vec::new(), ..saved.instance.clone() };
        let mut draft = Draft::new(given, Instance { name: self.name.clone(), ..stopped }, None);
        if saved.part != Part::Instance
            || cluster.instances.values().any(|other| other.uuid == saved.instance.uuid)
        {
            draft.renew_identity();
        }
        draft.restore_replicas(saved);
        let (mut instance, mut warnings) = draft.finish()?;
        instance.serial += 1;
        instance.modified_ms = given.context.now_ms;
        warnings.extend(saved.warnings());
        let mut backups = saved.backups.iter().filter_map(|uuid| cluster.exports.get(uuid));
        if backups.any(|export| export.owner != entry.owner()) {
            warnings.push(
                "an import has inherited its backups: to restore one of them, name it with --id".to_owned(),
            );
        }
        warnings.extend(common::restore_nics(given, saved, &self.needs, &mut instance)?);
        warnings.extend(common::check_guest(cluster, None, &mut instance)?);
        Ok(Checked { entry: entry.clone(), instance, warnings })
    }

    fn hooks(&self, given: CheckInput<'_>, Checked { instance, .. }: &Checked) -> Hooks {
        let hooks = Hooks::instance(given, instance);
        match given.cluster.hooks.version {
            HooksVersion::V1 => {
                hooks.with(variables_v1(given.cluster, instance).set("INSTANCE_ADD_MODE", "restore"))
            }
            HooksVersion::V2 => hooks.with(Env::new().set("ADD_MODE", "restore")),
        }
    }

    fn plan(&self, given: CheckInput<'_>, Checked { entry, instance, warnings }: &Checked) -> Plan {
        let cluster = given.cluster;
        let mut plan =
            common::plan_reclaim(Plan { warnings: warnings.clone(), ..Plan::new() }, cluster, entry);
        plan.notes.push(format!("{} comes back stopped, on {}", instance.name, instance.primary));
        plan = common::plan_labels(plan, instance, |_| true);
        plan = mirroring::plan_added(plan, cluster, instance, &mirroring::copies(instance, |_| true));
        plan = plan.edit(Edit::InstancePut { instance: Box::new(instance.clone()) });
        let history = entry.saved().and_then(|saved| saved.history.clone());
        if let Some(history) = history.filter(|history| history.instance == instance.uuid) {
            plan = plan.edit(Edit::Offsite { change: OffsiteChange::HistoryPut(Box::new(history)) });
        }
        for other in distant_snapshots(cluster, entry) {
            match common::restorable(cluster, other.uuid) {
                Ok(_) => {
                    let revert = TrashRevert::new(other.uuid, self.name.clone());
                    plan.follow_ups.push(FollowUp::new(TrashRevert {
                        needs: TrashNeeds::of(cluster, other.uuid),
                        ..revert
                    }));
                }
                Err(why) => plan.warnings.push(format!("entry {} stays in the trash: {why}", other.id())),
            }
        }
        plan
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let restore = |(cluster, entry): (Cluster, Uuid), name: &str| {
            let op = TrashRestore {
                needs: TrashNeeds::of(&cluster, entry),
                ..TrashRestore::new(entry, examples::instance_name(name))
            };
            (cluster, examples::context(), op)
        };
        vec![
            restore(examples::trashed_instance("db1"), "db1"),
            restore(examples::trashed_instance("null1"), "null1"),
            restore(examples::trashed_content(), "look"),
        ]
    }
}
