//! OP_BACKUP_DRILL: boots a backup in a temporary instance, and records that it works.
//!
//! The drill of a standby instance boots a clone of its disks instead, unless it names a backup.
//!
//! One commit adds and removes that instance. It therefore counts for the capacity of its node like any that is being
//! created, but is never listed, and the undo of a failed drill leaves nothing.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    calls::{BackupCall, Call, MasterCall, NodeCall, OffsiteCall},
    catalogue::Purpose,
    disk_template::DiskTemplate,
    edit::Edit,
    hooks::{DRILL_PREFIX, Env, HookPhase},
    locks::{LockName, Locks},
    model::{Cluster, Export, Instance},
    names::{InstanceName, NodeName, RemoteName},
    offsite::{OffsiteChange, Proof},
    ops::{
        BackupChoice, CheckInput, CloneSource, Condition, ImportSource, Inquiry, InstanceAdd, KnownName,
        ObjectKind, Omitted, Operation, PlacementOptions, Plan, Properties, Refusal, RequiredRole, Row,
        SubmitContext,
        common::{
            lookup,
            mirroring::{self, StartOptions},
            plan_parts, volumes,
        },
        examples,
        instance::add::clone::Original,
    },
    params::{ParamChange, RESET},
    storage::PoolName,
    text,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupDrill {
    pub instance: InstanceName,
    pub backup: BackupChoice,
    /// The node that runs the guest; by default the one that reads the backup.
    pub node: Option<NodeName>,
    pub pool: Option<PoolName>,
    /// The time that the guest agent has to answer.
    pub timeout_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
    /// Whether it clones a standby instance, which it must then lock. The master fills it in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_clone: bool,
}

/// The source of the temporary instance's disks.
#[derive(Debug)]
enum Origin {
    Backup(Box<(ImportSource, Export)>),
    Standby(Box<Original>),
}

#[derive(Debug)]
pub struct Checked {
    origin: Origin,
    guest: Instance,
    proof: Proof,
    timeout_ms: u64,
}

const TIMEOUT_MS_DEFAULT: u64 = 600_000;
const TIMEOUT_MS_MAX: u64 = 6 * 3_600_000;
/// The guest gets nothing of the host that the original may be using, no VNC port, and no CD-ROM to boot instead.
const HYPERVISOR: [(&str, &str); 10] = [
    ("pci_devices", ""),
    ("cpu_mask", "all"),
    ("hugepages", ""),
    ("mem_path", ""),
    ("vnc_bind_address", ""),
    ("vnc_password_file", ""),
    ("cdrom_image_path", ""),
    ("cdrom2_image_path", ""),
    ("boot_order", "disk"),
    ("use_guest_agent", "true"),
];
const BACKEND: [(&str, &str); 3] =
    [("on_failure", "none"), ("auto_balance", "false"), ("preferred_nodes", "")];

pub(in crate::ops) fn timeout_ms(requested: Option<u64>) -> Result<u64, Refusal> {
    match requested.unwrap_or(TIMEOUT_MS_DEFAULT) {
        ms @ 1000..=TIMEOUT_MS_MAX => Ok(ms),
        ms => Err(Refusal::invalid(format!(
            "the timeout of a drill must be from 1 s to 6 h, not {}",
            text::duration(ms)
        ))),
    }
}

pub(in crate::ops) fn template_of(cluster: &Cluster, pool: &PoolName) -> Result<DiskTemplate, Refusal> {
    Ok(cluster.pools.named(pool)?.kind.template)
}

impl BackupDrill {
    /// Returns the drill of an instance's newest generation.
    pub fn new(instance: InstanceName) -> Self {
        let (backup, placement) = Default::default();
        BackupDrill { instance, backup, node: None, pool: None, timeout_ms: None, placement, is_clone: false }
    }

    /// Whether it is to boot a clone of a standby instance.
    pub(in crate::ops) fn means_standby(&self, cluster: &Cluster) -> bool {
        let names_backup = BackupChoice { source: None, ..self.backup.clone() } != BackupChoice::default();
        !names_backup && cluster.instances.get(&self.instance).is_some_and(|it| it.standby.is_some())
    }

    /// Describes the temporary instance without its source. `node` has that.
    fn creation(
        &self,
        given: CheckInput<'_>,
        node: &NodeName,
        original: &Instance,
    ) -> Result<InstanceAdd, Refusal> {
        // The data may go only where the original may go now, whatever held when the backup was made.
        let required = ("required_nodes", original.params.be.get("required_nodes").unwrap_or(RESET));
        let name = format!("drill-{:08x}", given.context.seed.as_fields().0);
        let template =
            self.pool.as_ref().map_or(Ok(DiskTemplate::File), |it| template_of(given.cluster, it))?;
        Ok(InstanceAdd {
            primary: Some(self.node.as_ref().unwrap_or(node).clone()),
            pool: self.pool.clone(),
            disks: Vec::new(),
            no_nics: true,
            os: None,
            hv: ParamChange::from_pairs(HYPERVISOR)?,
            be: ParamChange::from_pairs(BACKEND.into_iter().chain([required]))?,
            ..InstanceAdd::new(InstanceName::parse(&name).expect("it is a valid name"), template, 0)
        })
    }

    fn restore(
        &self,
        given: CheckInput<'_>,
        original: &Instance,
    ) -> Result<(Origin, Instance, Proof), Refusal> {
        let (source, export) = self.backup.check(given.cluster, &self.instance, Purpose::Read)?;
        let generation = export.number().filter(|_| export.belongs_to(original)).ok_or_else(|| {
            Refusal::invalid(format!("{} is not one of its own generations", export.describe()))
        })?;
        let import = InstanceAdd {
            source: Some(ImportSource {
                omitted: Omitted { tags: true, ..source.omitted },
                ..source.clone()
            }),
            ..self.creation(given, &source.node, original)?
        };
        // It boots as the same machine.
        let guest = Instance { cloud_init: export.cloud_init.clone(), ..import.check(given)?.instance };
        let proof = Proof { at_ms: given.context.now_ms, generation, remote: source.remote.clone() };
        Ok((Origin::Backup(Box::new((source, export))), guest, proof))
    }

    fn clone_standby(
        &self,
        given: CheckInput<'_>,
        original: &Instance,
    ) -> Result<(Origin, Instance, Proof), Refusal> {
        let Some(held) = &original.standby else {
            return Err(Refusal::conflict("it was promoted after this job was submitted".to_owned()));
        };
        // In their own pools, the disks may share their blocks with the clone.
        let source = CloneSource::new(original.name.clone(), None, self.pool.is_none());
        let source =
            CloneSource { keep_tpm: true, omitted: Omitted { tags: true, ..Omitted::default() }, ..source };
        let mut clone =
            InstanceAdd { clone_of: Some(source), ..self.creation(given, &original.primary, original)? };
        clone.expect_source(given.cluster);
        let checked = clone.check(given)?;
        let guest = Instance { cloud_init: original.cloud_init.clone(), ..checked.instance };
        let proof = Proof {
            at_ms: given.context.now_ms,
            generation: held.generation,
            remote: Some(held.remote.clone()),
        };
        Ok((Origin::Standby(Box::new(checked.original.expect("a clone has its source"))), guest, proof))
    }
}

/// Shows the guest the serial numbers of the original's disks, by which it may mount them.
fn keep_serials(plan: &mut Plan, original: &Instance) {
    for step in &mut plan.steps {
        let Call::Node(_, NodeCall::GuestStart { guest, .. }) = &mut step.call else { continue };
        for disk in &mut guest.disks {
            if let Some(own) = original.disks.iter().find(|it| Some(it.slot) == disk.slot) {
                disk.serial = own.serial();
            }
        }
    }
}

impl Operation for BackupDrill {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_DRILL",
        title: "restore drill of",
        action: "prove a backup of",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["instance", "backup", "pool", "timeout_ms"]),
        command: "gnt-backup drill",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn redact(&mut self) {
        self.backup.source = None;
    }

    fn placement(&self) -> Option<&PlacementOptions> {
        Some(&self.placement)
    }

    fn properties(&self) -> Properties {
        Properties { is_copy: true, is_drill: true, ..Properties::default() }
    }

    fn inquiry(&mut self, cluster: &Cluster) -> Option<Inquiry<'_>> {
        self.is_clone = self.means_standby(cluster);
        self.backup.inquiry(cluster, &self.instance, Purpose::Read)
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        let backup = KnownName::Backup(&mut self.instance, &mut self.backup, Purpose::Read);
        self.node.iter_mut().map(KnownName::Node).chain([backup]).collect()
    }

    fn locks(&self) -> Locks {
        let locks = self.node.iter().map(LockName::Node).fold(Locks::within_cluster(), Locks::shared);
        if self.is_clone {
            locks.exclusive(LockName::Instance(&self.instance))
        } else {
            self.backup.lock(locks)
        }
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let original = lookup::instance(given.cluster, &self.instance)?;
        let (origin, guest, proof) =
            if self.is_clone { self.clone_standby(given, original)? } else { self.restore(given, original)? };
        // It counts for no project's quota.
        let guest = Instance { project: Uuid::max(), ..guest };
        Ok(Checked { origin, guest, proof, timeout_ms: timeout_ms(self.timeout_ms)? })
    }

    fn plan(&self, given: CheckInput<'_>, Checked { origin, guest, proof, timeout_ms }: &Checked) -> Plan {
        let (cluster, node, original) =
            (given.cluster, &guest.primary, &given.cluster.instances[&self.instance]);
        let env = Env::new()
            .set("HOOKS_PATH", DRILL_PREFIX)
            .set("HOOKS_PHASE", cluster.hooks.version.phase(HookPhase::Pre))
            .set("INSTANCE_NAME", original.name.as_str())
            .set("INSTANCE_TAGS", original.tags.to_texts().join(" "))
            .set("DRILL_GENERATION", proof.generation.to_string())
            .set("DRILL_REMOTE", proof.remote.as_ref().map_or("", RemoteName::as_str));
        let drop_logs = plan_parts::backup(node, BackupCall::DropLogs { instance: guest.uuid });
        let mut plan = Plan::new().step(drop_logs.clone(), drop_logs.clone());
        plan.condition = Some(Condition::NameIsFree(guest.name.clone()));
        plan = match origin {
            Origin::Backup(backup) => {
                let (source, export) = &**backup;
                plan = guest.disks.iter().fold(plan, |plan, disk| volumes::plan_disk(plan, guest, disk));
                source.plan_images(plan, cluster, export, guest)
            }
            Origin::Standby(standby) => standby.plan_disks(plan, cluster, guest),
        };
        plan = mirroring::plan_start(
            plan,
            cluster,
            None,
            guest,
            StartOptions { force: false, undone: true, once: None },
        )
        .harmless(plan_parts::backup(
            node,
            BackupCall::AwaitAgent { instance: guest.uuid, timeout_ms: *timeout_ms },
        ))
        .harmless(Call::Master(MasterCall::Offsite(OffsiteCall::RunDrillScripts { node: node.clone(), env })))
        .harmless(plan_parts::guest_stop(guest, 0))
        .edit(Edit::InstancePut { instance: Box::new(mirroring::started(cluster, None, guest)) })
        .edit(Edit::InstanceRemove { instance: guest.name.clone() })
        .edit(Edit::Offsite { change: OffsiteChange::Proven(original.uuid, proof.clone()) });
        keep_serials(&mut plan, original);
        guest
            .volumes()
            .map(|(node, volume)| volumes::remove(node, volume))
            .fold(plan, Plan::cleanup)
            .cleanup(drop_logs)
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let (cluster, mut op) = (examples::with_backups(), BackupDrill::new(examples::instance_name("web1")));
        op.backup.resolve(&cluster, &op.instance, Purpose::Read);
        vec![(cluster, examples::context(), op)]
    }
}
