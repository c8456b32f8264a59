//! OP_INSTANCE_ADD: creates an instance with empty disks or from an export.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{
    bounds,
    import::{self, Restored},
};
use crate::{
    calls::{Call, Image, NodeCall},
    disk_template::DiskTemplate,
    edit::Edit,
    hooks::{Env, HooksVersion},
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Disk, Export, Instance},
    names::{DiskName, InstanceName, NetworkName, NodeName, OsName},
    ops::{
        CheckInput, HookRow, Hooks, ImportSource, KnownName, ObjectKind, Operation, Plan, Refusal, Row,
        Submitter, examples, guest, hooks, lookup,
        mirror::mirroring::{self, StartOptions},
        network::allocation::{self, NicAssignment, NicRequest},
        plan_parts,
    },
    tags::Tags,
    text,
};

/// The operation that creates an instance. In an import, values that are 0 or absent are taken from the export.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceAdd {
    pub name: InstanceName,
    /// The node that it runs on.
    pub primary: NodeName,
    /// The node that has the replicas; only for the template `mirror`.
    pub secondary: Option<NodeName>,
    pub template: DiskTemplate,
    /// In an import, each item overrides the exported disk at its index.
    pub disks: Vec<DiskSettings>,
    /// Empty for one default NIC. In an import, each item overrides the exported NIC at its index.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nics: Vec<NicSettings>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_nics: bool,
    /// The OS definition; `none` makes empty disks.
    pub os: Option<OsName>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub hv: ParamChange<HvParams>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub be: ParamChange<BeParams>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub os_params: ParamChange<OsParams>,
    /// Accepts a variant that the OS definition does not list.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force_variant: bool,
    /// Turns violations of the instance policy into warnings.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_ipolicy: bool,
    /// Leaves the disks empty and the instance down.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_install: bool,
    /// Leaves it down.
    pub no_start: bool,
    /// Syncs its replicas later, while the guest runs.
    pub no_wait_for_sync: bool,
    pub tags: Tags,
    /// The export to take the disks from.
    pub source: Option<ImportSource>,
}

/// The result of the check: the new instance (not yet started) and, for an import, the export.
#[derive(Debug)]
pub struct Checked {
    instance: Instance,
    export: Option<Export>,
    warnings: Vec<String>,
}

/// Memory, processors and OS, the export's own where an import names none.
fn check_hardware(op: &InstanceAdd, export: Option<&Export>) -> Result<(u64, u32, OsName), Refusal> {
    let memory_mib = match (op.memory_mib, export) {
        (0, Some(export)) => export.memory_mib,
        (given, _) => given,
    };
    let vcpus = match (op.vcpus, export) {
        (0, Some(export)) => export.vcpus,
        (given, _) => given,
    };
    bounds::memory(memory_mib)?;
    bounds::vcpus(vcpus)?;
    let os = op.os.clone().or_else(|| export.map(|export| export.os.clone()));
    let os =
        os.ok_or_else(|| Refusal("an OS definition is required (`none` creates empty disks)".to_owned()))?;
    Ok((memory_mib, vcpus, os))
}

/// A disk's size: as asked, the export's own where an import asks for none, never smaller than the image.
fn check_size(disk: DiskName, asked_mib: u64, export: Option<&Export>) -> Result<u64, Refusal> {
    let saved = export.and_then(|export| export.disks.iter().find(|(name, _)| *name == disk));
    match saved {
        Some((_, saved_mib)) if asked_mib == 0 => Ok(*saved_mib),
        Some((_, saved_mib)) if asked_mib < *saved_mib => Err(Refusal(format!(
            "{} of {} is too small for the export's image of {}",
            disk.as_str(),
            text::size(asked_mib),
            text::size(*saved_mib)
        ))),
        Some(_) | None => Ok(asked_mib),
    }
}

/// The disks' sizes, as the template allows them.
fn check_disks(op: &InstanceAdd, export: Option<&Export>) -> Result<Vec<(DiskName, u64)>, Refusal> {
    let sda_mib = check_size(DiskName::Sda, op.disk_size_mib, export)?;
    let sdb_mib = check_size(DiskName::Sdb, op.swap_size_mib, export)?;
    if !op.template.has_disks() {
        if sda_mib > 0 || sdb_mib > 0 {
            let template = op.template.as_str();
            return Err(Refusal(format!("the disk template {template} has no disks: omit the disk sizes")));
        }
        return Ok(Vec::new());
    }
    bounds::disk("sda", sda_mib)?;
    let mut disks = vec![(DiskName::Sda, sda_mib)];
    if sdb_mib > 0 {
        bounds::disk("sdb", sdb_mib)?;
        disks.push((DiskName::Sdb, sdb_mib));
    }
    Ok(disks)
}

/// Both nodes may get instances, and the template agrees with their number.
fn check_nodes(op: &InstanceAdd, cluster: &Cluster) -> Result<(), Refusal> {
    lookup::node_for_instances(cluster, &op.primary)?;
    let template = op.template.as_str();
    match (op.template.has_copies(), &op.secondary) {
        (true, None) => Err(Refusal(format!("the disk template {template} needs a secondary node"))),
        (true, Some(secondary)) if *secondary == op.primary => {
            Err(Refusal(format!("node {secondary} cannot be both primary and secondary")))
        }
        (true, Some(secondary)) => lookup::node_for_instances(cluster, secondary).map(|_| ()),
        (false, Some(_)) => Err(Refusal(format!("the disk template {template} has no secondary node"))),
        (false, None) => Ok(()),
    }
}

/// Checks that both nodes are connected to the network, and that the address is free in it.
pub(crate) fn check_nic(
    op: &InstanceAdd,
    given: CheckInput<'_>,
    network: Option<&NetworkName>,
    mac: &str,
) -> Result<NicAssignment, Refusal> {
    if op.ip_pool && op.ip.is_some() {
        return Err(Refusal("specify an address or request one from the pool, not both".to_owned()));
    }
    let cluster = given.cluster;
    let network = network.map(|name| allocation::network(cluster, name)).transpose()?;
    if let Some(network) = network {
        for node in std::iter::once(&op.primary).chain(&op.secondary) {
            allocation::reaches(cluster, network, node)?;
        }
    }
    let mac = allocation::mac(cluster, network, mac, &op.name)?;
    let ip = allocation::address(given, network, op.wanted(), &op.name)?;
    Ok(NicAssignment { network: network.map(|network| network.uuid), ip, mac })
}

impl InstanceAdd {
    pub(crate) fn wanted(&self) -> NicRequest {
        if self.ip_pool { NicRequest::Pool } else { self.ip.map_or(NicRequest::None, NicRequest::Address) }
    }
}

/// The disks with their copies, which hold what the disks hold, unless nobody waits for it.
fn check_files(op: &InstanceAdd, given: CheckInput<'_>, sizes: &[(DiskName, u64)], instance: &mut Instance) {
    let state = if op.no_wait_for_sync { CopyState::Inconsistent } else { CopyState::Consistent };
    let mut position = plan_parts::FILES;
    let mut next_uuid = || {
        position += 1;
        plan_parts::fresh_uuid(given, position - 1)
    };
    for (name, size_mib) in sizes {
        let uuid = next_uuid();
        let mirrors = op.secondary.iter().map(|node| {
            let copy_uuid = next_uuid();
            plan_parts::new_mirror(instance, node, copy_uuid, state)
        });
        let mirrors = mirrors.collect();
        instance.disks.push(Disk { name: *name, uuid, size_mib: *size_mib, mirrors });
    }
}

/// Writes the export's images to the files that were made before; removing those undoes it.
fn plan_copies(mut plan: Plan, export: &Export, instance: &Instance) -> Plan {
    let saved = |disk: &&Disk| export.disks.iter().any(|(name, _)| *name == disk.name);
    for disk in instance.disks.iter().filter(saved) {
        for (node, uuid) in plan_parts::files(instance, disk) {
            let from = Image::Export { export: export.uuid, name: disk.name.image() };
            plan = plan.harmless(plan_parts::copy((&export.node, from), (node, Image::Disk { disk: uuid })));
        }
    }
    plan
}

impl Operation for InstanceAdd {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_ADD",
        title: "creation of",
        action: "create",
        object: ObjectKind::Instance,
        submitter: Submitter::Operator,
        command: "gnt-instance add, gnt-backup import",
        hooks1: Some(HookRow::both("instance-add", "OP_INSTANCE_CREATE", hooks::INSTANCE_NODES)),
        hooks2: Some(HookRow::both("instance-add", "OP_INSTANCE_CREATE", hooks::INSTANCE_NODES)),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        let nodes = std::iter::once(&mut self.primary).chain(&mut self.secondary);
        nodes.map(KnownName::Node).chain(self.source.iter_mut().map(KnownName::Import)).collect()
    }

    fn locks(&self) -> Locks {
        let mut locks = Locks::within_cluster()
            .exclusive(LockName::Instance(&self.name))
            .shared(LockName::Node(&self.primary));
        if let Some(secondary) = &self.secondary {
            locks = locks.shared(LockName::Node(secondary));
        }
        match &self.source {
            None => allocation::lock(locks, self.network.as_ref(), self.wanted()),
            Some(source) => source.lock(locks, self.network.as_ref(), self.wanted()),
        }
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let cluster = given.cluster;
        if cluster.instances.contains_key(&self.name) {
            return Err(Refusal(format!("instance {} already exists", self.name)));
        }
        check_nodes(self, cluster)?;
        let export = self.source.as_ref().map(|source| source.check(cluster)).transpose()?;
        let (memory_mib, vcpus, os) = check_hardware(self, export)?;
        let sizes = check_disks(self, export)?;
        let Restored { nic: NicAssignment { network, ip, mac }, tags, warnings } =
            match self.source.as_ref().zip(export) {
                Some((source, export)) => import::restore(self, given, source, export)?,
                None => {
                    let nic = check_nic(self, given, self.network.as_ref(), &given.context.mac)?;
                    Restored { nic, tags: self.tags.clone(), warnings: Vec::new() }
                }
            };
        let tags = Tags::default().with(&tags);
        let mut instance = Instance {
            uuid: plan_parts::fresh_uuid(given, plan_parts::OBJECT),
            name: self.name.clone(),
            primary: self.primary.clone(),
            template: self.template,
            disks: Vec::new(),
            memory_mib,
            vcpus,
            ip,
            mac,
            network,
            tags: tags.map_err(|why| Refusal(format!("instance {}: {why}", self.name)))?,
            os,
            up: false,
            created_ms: given.context.now_ms,
            next_mirror_id: plan_parts::MIRROR_ID_FIRST,
            generation: 0,
        };
        check_files(self, given, &sizes, &mut instance);
        Ok(Checked { instance, export: export.cloned(), warnings })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        match given.cluster.hooks.version {
            HooksVersion::V1 => {
                let env = {
                    let instance = &checked.instance;
                    let env = hooks::instance_env(instance)
                        .set("DISK_TEMPLATE", instance.template.as_str())
                        .set("MEM_SIZE", instance.memory_mib.to_string())
                        .set("DISK_SIZE", instance.disk_size_mib(DiskName::Sda).to_string())
                        .set("SWAP_SIZE", instance.disk_size_mib(DiskName::Sdb).to_string())
                        .set("VCPUS", instance.vcpus.to_string())
                        .optional("INSTANCE_IP", instance.ip.map(|ip| ip.to_string()));
                    match &checked.export {
                        None => env.set("INSTANCE_ADD_MODE", "create"),
                        Some(export) => env
                            .set("INSTANCE_ADD_MODE", "import")
                            .set("SRC_NODE", export.node.as_str())
                            .set("SRC_PATH", export.path.as_str())
                            .optional("SRC_IMAGE", export.disks.first().map(|(disk, _)| disk.image())),
                    }
                };
                Hooks::on(plan_parts::instance_nodes(given, &checked.instance)).with(env)
            }
            HooksVersion::V2 => {
                let own = match &checked.export {
                    None => Env::new().set("ADD_MODE", "create"),
                    Some(export) => {
                        let images: Vec<String> = export.disks.iter().map(|(disk, _)| disk.image()).collect();
                        Env::new()
                            .set("ADD_MODE", "import")
                            .set("SRC_NODE", export.node.as_str())
                            .set("SRC_PATH", export.path.as_str())
                            .list("SRC_IMAGE", &images)
                            .list("SRC_IMAGES", &images)
                    }
                };
                Hooks::instance(given, &checked.instance).with(own)
            }
        }
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let instance = &checked.instance;
        let mut plan = Plan { warnings: checked.warnings.clone(), ..Plan::new() };
        for disk in &instance.disks {
            for (node, uuid) in plan_parts::files(instance, disk) {
                plan = plan_parts::plan_disk(plan, instance.template, node, uuid, disk.size_mib);
            }
        }
        if let Some(export) = &checked.export {
            let check = NodeCall::ExportCheck { export: export.uuid };
            plan = plan.harmless(Call::Node(export.node.clone(), check));
            plan = plan_copies(plan, export, instance);
        }
        let installed = checked.export.is_none() && !instance.disks.is_empty() && !instance.os.is_none();
        if installed {
            let guest = guest::spec(given.cluster, instance);
            // What it leaves behind goes with the disks.
            let install = NodeCall::OsCreate { guest, reinstall: false };
            plan = plan.harmless(Call::Node(instance.primary.clone(), install));
        }
        let kept = mirroring::followers(given.cluster, instance);
        if installed {
            // New files are empty on both sides, and an export's images are written on both sides.
            plan = mirroring::plan_fill(plan, given.cluster, instance, &kept);
        } else {
            plan = mirroring::plan_trust(plan, given.cluster, instance, &kept);
        }
        let mut after = instance.clone();
        if !self.no_start {
            let how = StartOptions { force: false, undone: true };
            plan = mirroring::plan_start(plan, given.cluster, None, instance, how);
            after = mirroring::started(given.cluster, None, instance);
        }
        plan.edit(Edit::InstancePut { instance: Box::new(after) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let file = examples::instance_add(DiskTemplate::File, None);
        let diskless = InstanceAdd {
            disk_size_mib: 0,
            ip: Some(IpAddr::from([198, 51, 100, 9])),
            ..examples::instance_add(DiskTemplate::Diskless, None)
        };
        let mirror =
            InstanceAdd { swap_size_mib: 64, ..examples::instance_add(DiskTemplate::Mirror, Some("node3")) };
        let down =
            InstanceAdd { no_start: true, tags: examples::tags(&["prod", "site:north"]), ..mirror.clone() };
        let import = InstanceAdd {
            disk_size_mib: 0,
            memory_mib: 0,
            vcpus: 0,
            os: None,
            source: Some(ImportSource::new(examples::node_name("node2"), "web1".to_owned())),
            ..examples::instance_add(DiskTemplate::Mirror, Some("node3"))
        };
        let installed =
            InstanceAdd { os: Some(OsName::parse("debian").expect("a good name")), ..mirror.clone() };
        let behind = InstanceAdd { no_wait_for_sync: true, ..installed.clone() };
        let real = [mirror.clone(), installed, behind, down.clone(), import.clone()]
            .map(|op| (examples::in_sync("mail1"), examples::context(), op));
        let mut all: Vec<_> = [file, diskless, mirror, down, import]
            .map(|op| (examples::cluster(), examples::context(), op))
            .into();
        all.extend(real);
        let (lan, mirror) = (
            Some(examples::network_name("lan")),
            examples::instance_add(DiskTemplate::Mirror, Some("node3")),
        );
        let pool = InstanceAdd {
            disk_size_mib: 0,
            network: lan.clone(),
            ip_pool: true,
            ..examples::instance_add(DiskTemplate::Diskless, None)
        };
        let named = InstanceAdd { network: lan, ip: Some(IpAddr::from([198, 51, 100, 20])), ..mirror };
        all.extend([pool, named].map(|op| (examples::networked(), examples::context(), op)));
        let shared = examples::instance_add(DiskTemplate::SharedFile, None);
        all.push((examples::cluster(), examples::context(), shared));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(change: impl FnOnce(&mut InstanceAdd), text: &str) {
        let cluster = examples::cluster();
        let mut op = examples::instance_add(DiskTemplate::Mirror, Some("node3"));
        change(&mut op);
        examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
    }

    fn source(op: &mut InstanceAdd, node: &str, export: &str) {
        op.source = Some(ImportSource::new(examples::node_name(node), export.to_owned()));
    }

    #[test]
    fn refusals_of_names_and_nodes() {
        check(|op| op.name = examples::instance_name("web1"), "instance web1 already exists");
        check(
            |op| op.primary = examples::node_name("node22"),
            "there is no node node22; did you mean node2?",
        );
        check(|op| op.secondary = None, "the disk template mirror needs a secondary node");
        check(|op| op.secondary = Some(op.primary.clone()), "cannot be both primary and secondary");
        check(|op| op.template = DiskTemplate::File, "the disk template file has no secondary node");
        check(|op| op.ip = Some(IpAddr::from([198, 51, 100, 1])), "instance web1 already has the address");
        check(|op| op.ip = Some(IpAddr::from([192, 0, 2, 2])), "node node2 already has the address");
        for (cluster, text) in [
            (examples::offline("node3"), "node node3 is marked offline"),
            (examples::drained("node3"), "node node3 is drained"),
            (examples::hooks_only("node3"), "node node3 runs hooks only"),
        ] {
            let op = examples::instance_add(DiskTemplate::Mirror, Some("node3"));
            examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
        }
    }

    #[test]
    fn a_drawn_mac_address_that_is_taken_is_replaced_by_the_next_free_one() {
        let mut cluster = examples::cluster();
        for (name, mac) in [("web1", "aa:00:00:ff:ff:ff"), ("db1", "aa:00:00:00:00:00")] {
            let instance = cluster.instances[&examples::instance_name(name)].clone();
            cluster.instances.insert(instance.name.clone(), Instance { mac: mac.to_owned(), ..instance });
        }
        let op = examples::instance_add(DiskTemplate::File, None);
        let context =
            crate::ops::SubmitContext { mac: "aa:00:00:ff:ff:ff".to_owned(), ..examples::context() };
        let given = CheckInput { cluster: &cluster, context: &context, local: &cluster.master, undone: &[] };
        assert_eq!(
            check_nic(&op, given, op.network.as_ref(), &given.context.mac).unwrap().mac,
            "aa:00:00:00:00:01"
        );
    }

    #[test]
    fn refusals_of_sizes() {
        check(|op| op.memory_mib = 0, "memory must be from 1M to 16T, not 0");
        check(|op| op.memory_mib = u64::MAX, "not 18446744073709551615M");
        check(|op| op.vcpus = 1025, "from 1 to 1024 vCPUs, not 1025");
        check(|op| op.disk_size_mib = 0, "the size of disk sda must be from 1M to 1024T, not 0");
        check(|op| op.swap_size_mib = u64::MAX, "the size of disk sdb must be");
        check(|op| op.os = None, "an OS definition is required");
        check(
            |op| {
                op.template = DiskTemplate::Diskless;
                op.secondary = None;
            },
            "the disk template diskless has no disks",
        );
    }

    #[test]
    fn refusals_of_imports() {
        check(|op| source(op, "node2", "web2"), "node node2 has no export web2; it has web1");
        check(|op| source(op, "node3", "web1"), "node node3 has no exports");
        check(|op| source(op, "node9", "web1"), "there is no node node9");
        check(
            |op| {
                source(op, "node2", "web1");
                op.disk_size_mib = 1;
            },
            "sda of 1M is too small for the export's image of 128M",
        );
    }

    #[test]
    fn an_import_takes_what_is_not_given_from_the_export() {
        let (cluster, context, op) = InstanceAdd::examples().remove(4);
        let prepared = examples::prepared(&op, &cluster, &context, &cluster.master);
        let expected = [
            ("INSTANCE_ADD_MODE", "import"),
            ("SRC_NODE", "node2"),
            ("SRC_PATH", "/srv/exports/web1"),
            ("SRC_IMAGE", "sda.raw"),
            ("DISK_SIZE", "128"),
            ("SWAP_SIZE", "64"),
            ("MEM_SIZE", "512"),
            ("VCPUS", "2"),
            ("INSTANCE_OS", "debian"),
        ];
        for (name, value) in expected {
            assert_eq!(prepared.env.get(name), Some(value), "{name}");
        }
    }

    #[test]
    fn new_copies_hold_what_the_disks_hold() {
        for (index, up) in [(2, true), (3, false)] {
            let (cluster, context, op) = InstanceAdd::examples().remove(index);
            let prepared = examples::prepared(&op, &cluster, &context, &cluster.master);
            let [Edit::InstancePut { instance }] = &prepared.plan.edits[..] else { panic!("one edit") };
            let copies: Vec<(u32, CopyState)> = instance
                .disks
                .iter()
                .flat_map(|disk| &disk.mirrors)
                .map(|copy| (copy.id, copy.state))
                .collect();
            assert_eq!(copies, [(1, CopyState::Consistent), (2, CopyState::Consistent)]);
            assert_eq!((instance.up, instance.next_mirror_id), (up, 3));
        }
    }
}
