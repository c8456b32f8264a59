//! OP_INSTANCE_MODIFY: changes an instance's parameters, disks, NICs, OS, disk template or offline state. A running guest
//! gets disks, NICs and resources at once, and most other changes at its next start.

mod adjustments;
mod conversion;

use serde::{Deserialize, Serialize};

use self::adjustments::Adjustments;
use super::parts::{
    disk_limits, disks,
    draft::Draft,
    hotplug::{self, Hotplug},
    install, nics, stores,
};
use crate::{
    cloud_init::CloudInitChange,
    devices::{DeviceChange, DiskSettings, NicSettings, Slot},
    disk_template::DiskTemplate,
    edit::Edit,
    hooks::{Env, HooksVersion},
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Instance},
    names::{InstanceName, NetworkName, NodeName, OsName},
    notes::Notes,
    ops::{
        CheckInput, HookNodes, HookRow, Hooks, KnownName, ObjectKind, OpenRoles, Operation, OsNodes, OsUse,
        PlacementOptions, Plan, Properties, Refusal, RequiredRole, Row,
        common::{guest, hooks, lookup, mirroring, plan_parts, volumes},
        examples,
    },
    params::{BeParams, HvParams, OsParams, ParamChange, PrivateOsParams, SecretOsParams},
    spec::GuestSpec,
    storage::{PoolName, VolumeId},
};

/// The start of the warning that a change needs a restart.
pub(in crate::ops) const PENDING: &str = "these changes take effect at the next start";

/// The operation that modifies an instance. Absent fields are left unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceModify {
    pub instance: InstanceName,
    /// Applied in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disks: Vec<DeviceChange<DiskSettings>>,
    /// Applied in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nics: Vec<DeviceChange<NicSettings>>,
    /// The OS definition; nothing is reinstalled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub os: Option<OsName>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub hv: ParamChange<HvParams>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub be: ParamChange<BeParams>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub os_params: ParamChange<OsParams>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub os_params_private: ParamChange<PrivateOsParams>,
    #[serde(default, skip_serializing_if = "CloudInitChange::is_empty")]
    pub cloud_init: CloudInitChange,
    /// Accepts a variant that the OS definition does not list.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force_variant: bool,
    /// Turns violations of the instance policy into warnings.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_ipolicy: bool,
    /// Converts all disks. Those whose pool does not suit it move to the template's default pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<DiskTemplate>,
    /// Moves all disks to this pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<PoolName>,
    /// The secondary node of a conversion to `mirror`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secondary: Option<NodeName>,
    /// Leaves the new replicas of a conversion to be synced later.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_wait_for_sync: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offline: Option<bool>,
    #[serde(default, skip_serializing_if = "Hotplug::is_default")]
    pub hotplug: Hotplug,
    /// The networks that the instance's NICs were in at submission. Locks are taken before the instance is read, so the
    /// master fills this in for changes that give such a NIC an address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expected_networks: Vec<NetworkName>,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
    /// The project to which it moves, with its backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<crate::names::ProjectName>,
    /// Replaces its notes; empty ones remove them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notes: Option<Notes>,
    /// The memory that the balloon is to leave the running guest. It is not stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runtime_memory_mib: Option<u64>,
}

impl InstanceModify {
    /// Returns a modification that changes nothing yet.
    pub fn new(instance: InstanceName) -> Self {
        InstanceModify {
            instance,
            disks: Vec::new(),
            nics: Vec::new(),
            os: None,
            hv: ParamChange::default(),
            be: ParamChange::default(),
            os_params: ParamChange::default(),
            os_params_private: ParamChange::default(),
            cloud_init: CloudInitChange::default(),
            force_variant: false,
            ignore_ipolicy: false,
            template: None,
            pool: None,
            project: None,
            notes: None,
            runtime_memory_mib: None,
            secondary: None,
            no_wait_for_sync: false,
            offline: None,
            hotplug: Hotplug::default(),
            expected_networks: Vec::new(),
            placement: Default::default(),
        }
    }

    /// Records at submission the networks that the job must lock without naming them.
    pub fn expect_networks(&mut self, cluster: &Cluster) {
        let instance = cluster.instances.get(&self.instance);
        let nics = instance.filter(|_| self.nic_settings().any(nics::inherits_network)).map(|it| &it.nics);
        let networks = nics.into_iter().flatten().filter_map(|nic| cluster.network_of(nic));
        self.expected_networks = networks.map(|network| network.name.clone()).collect();
        self.expected_networks.sort();
        self.expected_networks.dedup();
    }

    fn nic_settings(&self) -> impl Iterator<Item = &NicSettings> {
        self.nics.iter().filter_map(|change| change.parts().2)
    }

    /// Returns the networks that a NIC can be in when one of the changes applies to it.
    fn possible_networks(&self) -> Vec<&NetworkName> {
        self.expected_networks.iter().chain(self.nic_settings().filter_map(nics::named_network)).collect()
    }

    fn is_empty(&self) -> bool {
        let no_devices = self.disks.is_empty() && self.nics.is_empty() && !conversion::is_requested(self);
        let no_params = self.hv.is_empty() && self.be.is_empty() && !self.changes_os_params();
        let no_settings = self.os.is_none()
            && self.offline.is_none()
            && self.project.is_none()
            && self.runtime_memory_mib.is_none();
        no_devices && no_params && no_settings && self.cloud_init.is_empty() && self.notes.is_none()
    }

    fn changes_os_params(&self) -> bool {
        !self.os_params.is_empty() || !self.os_params_private.is_empty()
    }

    /// Applies the changes that do not concern devices.
    fn change_settings(
        &self,
        given: CheckInput<'_>,
        before: &Instance,
    ) -> Result<(Instance, Vec<String>), Refusal> {
        let mut after = Instance { offline: self.offline.unwrap_or(before.offline), ..before.clone() };
        if let Some(os) = self.os.as_ref().filter(|os| **os != before.os) {
            install::set_os(given.cluster, &mut after, os)?;
        }
        if let Some(notes) = &self.notes {
            after.notes = notes.clone();
        }
        if let Some(name) = &self.project {
            after.project = given.cluster.project_named(name)?.uuid;
        }
        install::change_params(&mut after, &self.os_params, &self.os_params_private)?;
        let fresh_id = plan_parts::fresh_uuid(given, plan_parts::OBJECT);
        install::change_cloud_init(&mut after, &self.cloud_init, false, fresh_id)?;
        let mut warnings = guest::change_params(given.cluster, &mut after, &self.hv, &self.be)?;
        warnings.extend(install::cloud_init_warnings(before, &after));
        Ok((after, warnings))
    }

    /// Applies the conversion, and the changes of disks and NICs. `before` has the new settings already.
    fn change_devices(
        &self,
        given: CheckInput<'_>,
        before: &Instance,
    ) -> Result<(Instance, Vec<String>), Refusal> {
        conversion::check(self, given.cluster, before)?;
        let converts = conversion::is_requested(self);
        let secondary =
            if self.template.is_some() { self.secondary.clone() } else { plan_parts::secondary(before) };
        let mut draft = Draft::new(given, before.clone(), secondary);
        draft.reserve_addresses(self.nic_settings());
        let locked = self.possible_networks();
        for change in &self.nics {
            draft.change_nic(change, &locked)?;
        }
        let state = |is_copied: bool| match self.no_wait_for_sync && is_copied {
            true => CopyState::Inconsistent,
            false => CopyState::Consistent,
        };

        for change in &self.disks {
            draft.change_disk(change, state(mirroring::follows_now(given.cluster, before)))?;
        }
        if converts {
            draft.convert(self, state(true))?;
        }
        if stores::PARAMETERS.iter().any(|name| self.hv.get(name).is_some()) && draft.lacks_stores() {
            if converts {
                return Err(Refusal::invalid(
                    "change the disk template and the firmware or TPM in separate commands".to_owned(),
                ));
            }
            draft.add_missing_stores(state(mirroring::follows_now(given.cluster, before)))?;
        }
        if given.context.is_confined {
            disk_limits::keep(given.cluster, before, &mut draft.instance);
        }
        disks::check_changes(given.cluster, before, &draft.instance)?;
        draft.finish()
    }
}

#[derive(Debug)]
pub struct Checked {
    before: Instance,
    after: Instance,
    hotplug: hotplug::Changes,
    adjustments: Adjustments,
    warnings: Vec<String>,
}

/// Returns the warning that names the changes which a running guest does not see yet.
fn pending_warning(
    cluster: &Cluster,
    before: &Instance,
    after: &Instance,
    hotplug: &hotplug::Changes,
    adjustments: &Adjustments,
) -> Option<String> {
    if !before.up {
        return None;
    }
    let running = adjustments.applied_to(hotplug.applied_to(GuestSpec::of(cluster, before)));
    let pending = running.pending(&GuestSpec::of(cluster, after));
    let fields: Vec<String> = pending.into_iter().map(|change| change.field).collect();
    (!fields.is_empty()).then(|| {
        let (name, fields) = (&after.name, fields.join(", "));
        format!("{PENDING} (gnt-instance reboot -t full {name}): {fields}")
    })
}

/// Returns examples that add and remove disks, and that convert the disk template.
fn disk_examples() -> Vec<(Cluster, InstanceModify)> {
    let new = |name: &str| InstanceModify::new(examples::instance_name(name));
    let disks =
        |name, changes: &[&str]| InstanceModify { disks: examples::device_changes(changes), ..new(name) };
    let secondary = Some(examples::node_name("node2"));
    let to_mirror = InstanceModify { template: Some(DiskTemplate::Mirror), secondary, ..new("web1") };
    let to_file = |name| InstanceModify { template: Some(DiskTemplate::File), ..new(name) };
    let qemu = || examples::in_sync("mail1");
    let stopped = |name| examples::with_instance(qemu(), name, |instance| instance.up = false);
    let cloud = InstanceModify {
        hv: examples::params("firmware=uefi,tpm=true"),
        cloud_init: examples::cloud_init(),
        ..new("mail1")
    };
    vec![
        (qemu(), cloud),
        (examples::with_team(), InstanceModify { project: Some(examples::label("blue")), ..new("web1") }),
        (examples::with_pools(qemu()), disks("mail1", &["0:vg=xenvg", "1:pool=ceph"])),
        (examples::with_pools(qemu()), InstanceModify { template: Some(DiskTemplate::Rbd), ..new("web1") }),
        (
            examples::with_pools(stopped("mail1")),
            InstanceModify { pool: PoolName::parse("xenvg").ok(), ..new("mail1") },
        ),
        (qemu(), disks("mail1", &["add:size=16,name=data", "0:add,size=8"])),
        (qemu(), disks("mail1", &["sdb:remove", "add:size=16"])),
        (stopped("mail1"), disks("mail1", &["add:size=16", "sdb:remove"])),
        (examples::cluster(), disks("web1", &["add:size=16", "remove"])),
        (examples::shared(true), disks("web1", &["add:size=16"])),
        (qemu(), to_mirror.clone()),
        (stopped("web1"), to_mirror.clone()),
        (qemu(), InstanceModify { no_wait_for_sync: true, ..to_mirror }),
        (qemu(), to_file("mail1")),
        (examples::offline("node3"), to_file("db1")),
        (qemu(), disks("mail1", &["0:iops_limit=500", "add:size=16,bandwidth_limit=20"])),
    ]
}

impl Operation for InstanceModify {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_MODIFY",
        title: "change of",
        action: "modify",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&[
            "instance",
            "disks",
            "nics",
            "os",
            "hv",
            "be",
            "cloud_init",
            "template",
            "pool",
            "no_wait_for_sync",
            "hotplug",
            "notes",
            "runtime_memory_mib",
        ]),
        command: "gnt-instance modify",
        hooks1: Some(HookRow::both("instance-modify", "OP_INSTANCE_SET_PARMS", hooks::INSTANCE_NODES)),
        hooks2: Some(HookRow::both("instance-modify", "OP_INSTANCE_SET_PARAMS", hooks::INSTANCE_NODES)),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Modified(self)]
    }

    fn placement(&self) -> Option<&PlacementOptions> {
        Some(&self.placement)
    }

    fn open_roles(&self, cluster: &Cluster) -> Option<OpenRoles> {
        let converts = self.template == Some(DiskTemplate::Mirror)
            && !matches!(
                cluster.instances.get(&self.instance)?.template,
                DiskTemplate::Mirror | DiskTemplate::Diskless
            );
        OpenRoles::of(false, converts && self.secondary.is_none())
    }

    fn set_nodes(&mut self, _primary: Option<NodeName>, secondary: Option<NodeName>) {
        self.secondary = secondary;
    }

    fn redact(&mut self) {
        self.cloud_init.redact();
        self.os_params_private = self.os_params_private.redacted();
    }

    fn properties(&self) -> Properties {
        Properties {
            needs_admin: self.project.is_some(),
            waives_policy: self.ignore_ipolicy,
            is_copy: self.template.is_some() || self.pool.is_some() || !self.disks.is_empty(),
            ..Properties::default()
        }
    }

    fn adopted(&self) -> Vec<&VolumeId> {
        volumes::settings_of(&self.disks).filter_map(|disk| disk.volume.adopt.as_ref()).collect()
    }

    fn os_use(&self, cluster: &Cluster, _after: Option<&Instance>) -> Option<(OsNodes, OsUse)> {
        let before = cluster.instances.get(&self.instance)?;
        let (os, private) = (self.os.as_ref(), &self.os_params_private);
        let used = OsUse::of(cluster, before, os, self.force_variant, &self.os_params, private);
        let is_required = os.is_some() && !self.force_variant;
        Some((OsNodes::Named(before.primary.clone()), OsUse { is_required, ..used }))
    }

    fn locks(&self) -> Locks {
        let mut locks = Locks::within_cluster().exclusive(LockName::Instance(&self.instance));
        locks = self.project.iter().map(LockName::Project).fold(locks, Locks::shared);
        if let Some(node) = &self.secondary {
            locks = locks.shared(LockName::Node(node)).shared(LockName::InstanceNetworks);
        }
        if conversion::is_requested(self)
            || volumes::settings_of(&self.disks).any(|it| it.volume.selects_pool())
        {
            // Its nodes must stay in the groups that reach the new pools.
            locks = locks.shared(LockName::InstanceNetworks);
        }
        nics::lock(
            volumes::lock(locks, volumes::settings_of(&self.disks)),
            self.nic_settings(),
            &self.possible_networks(),
        )
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let cluster = given.cluster;
        let before = lookup::instance(cluster, &self.instance)?;
        if self.is_empty() && self.secondary.is_none() {
            let words =
                "specify parameters, disks, NICs, an OS, a disk template, notes, --offline or --online";
            return Err(Refusal::invalid(format!("nothing to change: {words}")));
        }
        if self.offline.is_some() {
            plan_parts::refuse_up(before)?;
        }
        let (after, of_settings) = self.change_settings(given, before)?;
        let (mut after, mut warnings) = self.change_devices(given, &after)?;
        install::keep_interface_names(cluster, before, &mut after);
        warnings.extend(of_settings);
        warnings.extend(install::address_warnings(cluster, Some(before), &after));
        guest::check(cluster, &after)?;
        warnings.extend(guest::check_recovery(cluster, Some(before), &after)?);
        let hotplug = hotplug::Changes::new(self.hotplug, cluster, before, &after)?;
        let adjustments = Adjustments::new(self, cluster, before, &after)?;
        warnings.extend(pending_warning(cluster, before, &after, &hotplug, &adjustments));
        if before.up && !self.nics.is_empty() && !volumes::moved(before, &after).is_empty() {
            return Err(Refusal::invalid(
                "move the disks of a running instance and change its NICs in separate commands".to_owned(),
            ));
        }
        Ok(Checked { before: before.clone(), after, hotplug, adjustments, warnings })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        let Checked { before, after, .. } = checked;
        let mut nodes = hooks::master_primary_secondaries(given.cluster, before);
        nodes.extend(after.secondaries());
        let hooks = match given.cluster.hooks.version {
            HooksVersion::V1 => {
                let be = given.cluster.be_of(after);
                let own = Env::new()
                    .set("MEM_SIZE", be.memory_mib().to_string())
                    .set("VCPUS", be.vcpus.0.to_string())
                    .optional("INSTANCE_IP", after.ip().map(|ip| ip.to_string()));
                Hooks::instance(given, before).with(own)
            }
            HooksVersion::V2 => {
                let template = self.template.map_or("", DiskTemplate::ganeti_name);
                let runtime = self.runtime_memory_mib.map(|mib| mib.to_string()).unwrap_or_default();
                // What is asked for stands in both phases: a script that limits memory could not see it before otherwise.
                let own = Env::new().set("NEW_DISK_TEMPLATE", template).set("RUNTIME_MEMORY", runtime);
                Hooks::instance(given, after).with(own)
            }
        };
        hooks.at(HookNodes::both(nodes))
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let Checked { before, after, hotplug, adjustments, warnings } = checked;
        let mut plan = Plan { warnings: warnings.clone(), ..Plan::new() };
        if self.changes_os_params() && lookup::node_with_disks(given.cluster, &after.primary).is_ok() {
            plan = install::plan_verify(plan, given.cluster, after, &SecretOsParams::default());
        }
        if before.project != after.project {
            plan = crate::ops::common::project_move::plan_move(plan, given.cluster, after);
        }
        let plan = hotplug.plan_unplug(plan, before);
        let plan = match conversion::is_requested(self) {
            true => conversion::plan(plan, given.cluster, before, after),
            false => disks::plan_changes(plan, given.cluster, before, after),
        };
        adjustments
            .plan(hotplug.plan_plug(plan, after), after)
            .edit(Edit::InstancePut { instance: Box::new(after.clone()) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let new = |name: &str| InstanceModify::new(examples::instance_name(name));
        let nics =
            |name, changes: &[&str]| InstanceModify { nics: examples::device_changes(changes), ..new(name) };
        let several = InstanceModify {
            expected_networks: vec![examples::network_name("lan")],
            ..nics("web1", &["0:ip=pool", "add:network=lan,ip=pool", "0:add,mac=02:00:00:00:00:01"])
        };
        let address =
            InstanceModify { be: examples::params("vcpus=4"), ..nics("mail1", &["0:ip=198.51.100.77"]) };
        let noted = InstanceModify { notes: Notes::parse("Shop\nAsk Ann").ok(), ..new("web1") };
        let growable = examples::with_instance(examples::cluster(), "web1", |web| {
            web.params.be = examples::overrides("memory=256,memory_ceiling=2G,vcpus_ceiling=8");
            web.params.hv = examples::overrides("balloon");
        });
        let grown = InstanceModify {
            be: examples::params("maxmem=1024,vcpus=4"),
            runtime_memory_mib: Some(512),
            ..new("web1")
        };
        let all = [
            (examples::cluster(), InstanceModify { be: examples::params("maxmem=1024"), ..new("web1") }),
            (examples::cluster(), address),
            (examples::cluster(), nics("web1", &["0:ip=none"])),
            (examples::networked(), nics("db1", &["0:network=lan,ip=pool"])),
            (examples::networked(), nics("web1", &["0:network=none"])),
            (examples::networked(), several),
            (
                examples::with_instance(examples::networked(), "web1", |web| {
                    web.nics[0].slot = Slot::Port(0)
                }),
                InstanceModify { hotplug: Hotplug::Required, ..nics("web1", &["0:remove", "add"]) },
            ),
            (examples::cluster(), InstanceModify { offline: Some(true), ..new("db1") }),
        ];
        all.into_iter()
            .chain(disk_examples())
            .chain([(examples::cluster(), noted), (growable, grown)])
            .map(|(cluster, op)| (cluster, examples::context(), op))
            .collect()
    }
}
