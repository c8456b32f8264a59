//! OP_GANETI_INSTANCE_IMPORT: takes over an instance of Ganeti on its own nodes, with a reboot or by a local live migration.

use serde::{Deserialize, Serialize};

use super::{
    adoption,
    common::{self, call},
    examples, guards,
};
use crate::{
    calls::{Call, GanetiCall, GanetiVolume, NodeCall},
    edit::Edit,
    ganeti::{AdminState, SourceInstance, Verdict},
    hooks::Env,
    locks::{LockName, Locks},
    model::{Cluster, Custody, Instance, Tracked},
    names::InstanceName,
    ops::{
        CheckInput, HookRow, Hooks, Inquiry, InstanceStart, IpChange, ObjectKind, Operation, Plan,
        Properties, Refusal, RequiredRole, Row, SubmitContext,
        common::{allocation, guest, hooks, lookup, mirroring, plan_parts},
    },
    spec::GuestSpec,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GanetiInstanceImport {
    pub instance: InstanceName,
    /// Keeps the guest running, or else fails.
    pub live: bool,
    /// Limit of a clean shutdown in seconds; default 120.
    pub shutdown_timeout_s: Option<u32>,
    /// Read by the master at submission, with Muster's names of the nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found: Option<Box<SourceInstance>>,
}

pub struct Checked {
    source: SourceInstance,
    instance: Instance,
    volumes: Vec<GanetiVolume>,
    tracked: Tracked,
    /// Set for a live import.
    running: Option<Box<GuestSpec>>,
    warnings: Vec<String>,
}

impl GanetiInstanceImport {
    /// Plans the steps up to the moment at which Muster has a paused guest, or the disks of a stopped one.
    fn plan_takeover(&self, mut plan: Plan, cluster: &Cluster, checked: &Checked) -> Plan {
        let Checked { source, instance, volumes, running, .. } = checked;
        let (master, node, record) = (&source.master, &instance.primary, || source.record.clone());
        let verify = |asks_hooks| call(master, GanetiCall::Verify { record: record(), asks_hooks });
        let take = call(node, GanetiCall::Take { volumes: volumes.clone(), in_use: running.is_some() });
        let give = call(node, GanetiCall::Return { volumes: volumes.clone() });
        // Replicas take long to create, so they come before the checks and the downtime.
        plan = mirroring::plan_added(plan, cluster, instance, &mirroring::copies(instance, |_| true))
            .harmless(call(node, GanetiCall::Probe { volumes: volumes.clone() }))
            .harmless(verify(running.is_some()));
        if let Some(guest) = running.clone() {
            let abort = GanetiCall::Abort { instance: instance.uuid, name: instance.name.clone() };
            return plan.step(take, give).step(call(node, GanetiCall::Receive { guest }), call(node, abort));
        }
        let timeout_s = plan_parts::shutdown_timeout_ms(self.shutdown_timeout_s) / 1000;
        let retire = call(master, GanetiCall::Retire { record: record(), timeout_s });
        plan = match instance.offline {
            true => plan.harmless(retire),
            false => {
                plan.step(retire, call(master, GanetiCall::Restore { record: record(), start: instance.up }))
            }
        };
        // A job in Ganeti's queue may have moved the instance just before its shutdown.
        plan = plan.harmless(verify(false)).step(take, give);
        if !instance.up {
            return plan;
        }
        // It must not write while an undo is possible, because DRBD would not notice.
        let start = NodeCall::GuestStart {
            guest: Box::new(GuestSpec::of(cluster, instance)),
            force: false,
            paused: true,
            lock_wait_ms: 0,
        };
        plan.step(Call::Node(node.clone(), start), plan_parts::guest_stop(instance, 0))
    }
}

impl Operation for GanetiInstanceImport {
    const ROW: Row = Row {
        op_id: "OP_GANETI_INSTANCE_IMPORT",
        title: "import of",
        action: "import",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Admin,
        command: "gnt import ganeti instance",
        hooks1: None,
        hooks2: Some(HookRow::both("instance-takeover", "OP_GANETI_INSTANCE_IMPORT", hooks::INSTANCE_NODES)),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn redact(&mut self) {
        self.found = None;
    }

    fn properties(&self) -> Properties {
        Properties { is_copy: true, waives_policy: true, ..Properties::default() }
    }

    fn inquiry(&mut self, cluster: &Cluster) -> Option<Inquiry<'_>> {
        cluster.transition.as_ref()?;
        Some(Inquiry::GanetiInstance { name: &mut self.instance, found: &mut self.found })
    }

    fn locks(&self) -> Locks {
        let mut locks = Locks::within_cluster().exclusive(LockName::Instance(&self.instance));
        let Some(source) = &self.found else { return locks };
        locks = source
            .nodes()
            .chain([&source.master])
            .fold(locks, |locks, node| locks.shared(LockName::Node(node)));
        locks = source
            .disks
            .iter()
            .filter(|disk| disk.volume.path.is_none())
            .fold(locks, |locks, disk| locks.exclusive(LockName::Volume(disk.volume.id.as_str())));
        for nic in &source.nics {
            locks = allocation::lock(locks, nic.network.as_ref(), nic.ip.map(IpChange::Set))
                .exclusive(LockName::Mac(nic.mac));
        }
        if self.live { locks.exclusive(LockName::Handover(&source.primary)) } else { locks }
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let cluster = given.cluster;
        plan_parts::check_shutdown_timeout(self.shutdown_timeout_s)?;
        common::transition(cluster)?;
        let source = common::read(self.found.as_deref())?.clone();
        if let Some(same) = cluster.instances.values().find(|it| it.uuid == source.record.uuid) {
            return Err(Refusal::already_exists(format!(
                "it is already imported, as instance {}",
                same.name
            )));
        }
        let is_live = self.live && source.state == AdminState::Up;
        if let Some(reasons) =
            source.assessment.against(if is_live { Verdict::Live } else { Verdict::Reboot })
        {
            return Err(Refusal::other(reasons));
        }
        source
            .nodes()
            .chain([&source.master])
            .try_for_each(|node| lookup::node_with_disks(cluster, node).map(drop))?;
        let (mut instance, origin) = adoption::instance(given, &source)?;
        instance.up = source.state == AdminState::Up;
        guest::check(cluster, &instance)?;
        let running = source
            .guest
            .as_ref()
            .filter(|_| is_live)
            .map(|guest| Box::new(adoption::running(cluster, &instance, guest)));
        running.iter().try_for_each(|guest| guest.check(cluster.allowed.directories.iter()))?;
        let (macs, ips) = (
            source.nics.iter().map(|nic| nic.mac).collect(),
            source.nics.iter().filter_map(|nic| nic.ip).collect(),
        );
        let volumes = origin.volumes.clone();
        let tracked = Tracked {
            record: source.record.clone(),
            macs,
            ips,
            custody: Custody::Imported(Box::new(origin)),
        };
        guards::check_unique(cluster, &tracked)?;
        let mut warnings = Vec::from_iter(
            source.assessment.0.iter().filter(|it| it.allows == Verdict::Live).map(ToString::to_string),
        );
        warnings.extend(guest::check_recovery(cluster, None, &instance)?);
        Ok(Checked { source, instance, volumes, tracked, running, warnings })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        Hooks::instance(given, &checked.instance)
            .with(Env::new().boolean("MIGRATE_LIVE", checked.running.is_some()))
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let (instance, name) = (&checked.instance, &checked.instance.name);
        let mut plan = self.plan_takeover(
            Plan { warnings: checked.warnings.clone(), ..Plan::new() },
            given.cluster,
            checked,
        );
        if instance.up {
            let resume = Call::Node(
                instance.primary.clone(),
                NodeCall::GuestResume { instance: instance.uuid, name: name.clone() },
            );
            // Ganeti's shutdown runs the instance-stop scripts, so a start must follow, although the guest runs.
            plan = plan
                .kept(
                    resume,
                    format!("{name} is in Muster now: gnt instance start {name} resumes or starts it"),
                )
                .then(InstanceStart::new(name.clone()));
        }
        if checked.running.is_some() {
            let retire = call(
                &checked.source.master,
                GanetiCall::Retire { record: checked.source.record.clone(), timeout_s: 0 },
            );
            let advice = format!(
                "{name} runs in Muster, and the master keeps trying: do not start, reboot or move it in Ganeti"
            );
            plan = plan.kept(retire.clone(), advice).cleanup(retire);
        }
        plan.edit(Edit::InstancePut { instance: Box::new(instance.clone()) })
            .edit(Edit::TrackedPut { tracked: checked.tracked.clone() })
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        ["file1", "drbd1"].map(|name| examples::case(examples::moving(), examples::import(name))).into()
    }
}
