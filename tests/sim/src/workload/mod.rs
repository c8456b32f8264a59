//! What clients ask for: operations on few names and addresses, so that they meet.

mod modifications;
mod offsite;
mod storage;

use std::net::IpAddr;

use muster_core::{
    devices::{DeviceRef, DiskSettings, NicSettings},
    disk_template::DiskTemplate,
    hooks::{ExitCodes, OnTimeout, OnUnreachable},
    model::{Cluster, Instance, Node},
    names::{InstanceName, NodeName, OsName},
    ops::{
        BackupExport, BackupRemove, CloneSource, ClusterModify, DefaultsChange, DiskGrow, DisksReplace,
        EvacuationScope, ImportSource, InstanceAdd, InstanceFailover, InstanceMove, InstanceReboot,
        InstanceReinstall, InstanceRemove, InstanceRename, InstanceShutdown, InstanceStart, IpChange,
        MirrorAdd, MirrorRemove, NodeAdd, NodeEvacuate, NodeModify, NodeRemove, Op, PendingNode, RebootKind,
    },
    params::ParamChange,
    tags::Tags,
};

pub(crate) use self::modifications::change;
use super::{process::node_id, random::Random, world::Simulation};

/// Names that new instances have.
const NAMES: [&str; 5] = ["a1", "a2", "a3", "a4", "a5"];

pub(crate) fn address(last: u64) -> IpAddr {
    IpAddr::from([198, 51, 100, u8::try_from(last).expect("below 256")])
}

/// Returns a reference to one of an instance's disks, or now and then to one that it does not have.
fn any_disk(random: &mut Random, instance: &Instance) -> DeviceRef {
    let mut disks: Vec<DeviceRef> = instance.disks.iter().map(|disk| DeviceRef::Id(disk.id)).collect();
    disks.extend([DeviceRef::Index(0), DeviceRef::Index(1)]);
    random.pick(&disks).clone()
}

fn any_name(random: &mut Random) -> InstanceName {
    InstanceName::parse(random.pick::<&str>(&NAMES)).expect("these names are good")
}

fn os(name: &str) -> OsName {
    OsName::parse(name).expect("this name is good")
}

impl Simulation {
    /// An operation, with the pending host that it names.
    pub(crate) fn any_operation(&mut self) -> (Op, Option<PendingNode>) {
        let cluster = self.seen.clone();
        if self.options.offsite
            && self.context.random.permille(400)
            && let Some(op) = self.offsite_operation(&cluster)
        {
            return (op, None);
        }
        if self.options.storage
            && self.context.random.permille(650)
            && let Some(op) = self.storage_operation(&cluster)
        {
            return (op, None);
        }
        let draw = self.context.random.below(115);
        let draw = if self.options.placement && self.context.random.permille(250) { 0 } else { draw };
        match draw {
            0..20 => (Op::InstanceAdd(self.instance_add(&cluster)), None),
            20..30 => (Op::NodeModify(self.node_modify(&cluster)), None),
            30..33 => (Op::ClusterModify(self.cluster_modify()), None),
            33..38 => self.node_add(&cluster),
            38 => (Op::NodeEvacuate(self.node_evacuate(&cluster)), None),
            39..41 => {
                // The last is most likely to hold nothing.
                let last = cluster.nodes.keys().next_back().cloned();
                let name = last.unwrap_or_else(|| self.any_node(&cluster));
                (Op::NodeRemove(NodeRemove { name }), None)
            }
            _ => (self.on_instance(&cluster, draw), None),
        }
    }

    #[expect(clippy::too_many_lines, reason = "an arm for each operation")]
    fn on_instance(&mut self, cluster: &Cluster, draw: u64) -> Op {
        let Some(found) = self.any_instance(cluster) else {
            return Op::InstanceAdd(self.instance_add(cluster));
        };
        let instance = found.name.clone();
        let random = &mut self.context.random;
        match draw {
            41..48 => {
                let be = change(random.pick::<&str>(&["", "", "", "memory=64"]));
                Op::InstanceStart(InstanceStart {
                    ignore_ipolicy: false,
                    instance,
                    force: random.permille(100),
                    hv: ParamChange::default(),
                    be,
                    restart_generation: None,
                    refuses_empty_disks: false,
                })
            }
            48..54 => Op::InstanceShutdown(InstanceShutdown {
                instance,
                timeout_s: None,
                fenced: false,
                force: false,
            }),
            54..57 => {
                let kind = *random.pick(&[RebootKind::Soft, RebootKind::Hard, RebootKind::Full]);
                Op::InstanceReboot(InstanceReboot { instance, kind, shutdown_timeout_s: None })
            }
            57..60 => Op::InstanceRename(InstanceRename { instance, new_name: any_name(random) }),
            60..63 => {
                let disk = any_disk(random, &found);
                Op::DiskGrow(DiskGrow {
                    instance,
                    disk,
                    by_mib: 64,
                    absolute: false,
                    ignore_ipolicy: false,
                    placement: Default::default(),
                })
            }
            63..65 => Op::InstanceReinstall(InstanceReinstall {
                instance,
                os: Some(os("debian")),
                after_shutdown: false,
                os_params: ParamChange::default(),
                force_variant: false,
                cloud_init: Default::default(),
                os_params_private: Default::default(),
                os_params_secret: Default::default(),
            }),
            65..72 | 100.. => Op::InstanceModify(self.instance_modify(cluster, &found)),
            72..78 => Op::InstanceFailover(InstanceFailover {
                instance,
                node: None,
                ignore_consistency: random.permille(700),
                fenced: false,
                shutdown_timeout_s: None,
                placement: Default::default(),
                recover_generation: None,
            }),
            78..83 => Op::InstanceRemove(InstanceRemove { instance, shutdown_timeout_s: None }),
            83..95 => self.on_mirrors(cluster, &found, draw),
            95..97 => Op::InstanceMove(InstanceMove {
                instance,
                node: Some(self.any_node(cluster)),
                shutdown_timeout_s: None,
                placement: Default::default(),
                pool: None,
            }),
            _ => self.on_export(cluster, instance, draw),
        }
    }

    fn on_mirrors(&mut self, cluster: &Cluster, found: &Instance, draw: u64) -> Op {
        let (instance, random) = (found.name.clone(), &mut self.context.random);
        match draw {
            ..88 => {
                let disk = any_disk(random, found);
                let node = self.any_node(cluster);
                Op::MirrorAdd(MirrorAdd { instance, disk, node, placement: Default::default() })
            }
            88..91 => {
                let disk = any_disk(random, found);
                let mirrors =
                    disk.find(&found.disks).into_iter().flat_map(|index| &found.disks[index].mirrors);
                let ids: Vec<u32> = mirrors.map(|copy| copy.id).collect();
                let disk_id = if ids.is_empty() { 1 } else { *random.pick(&ids) };
                Op::MirrorRemove(MirrorRemove { instance, disk, disk_id })
            }
            91.. => {
                let change = random.permille(500);
                let node = self.any_node(cluster);
                Op::DisksReplace(DisksReplace {
                    instance,
                    new_secondary: change.then_some(node),
                    on_primary: false,
                    auto: false,
                    placement: Default::default(),
                })
            }
        }
    }

    fn on_export(&mut self, cluster: &Cluster, instance: InstanceName, draw: u64) -> Op {
        let exports: Vec<_> = cluster.exports.values().collect();
        if draw == 97 && !exports.is_empty() {
            let export = self.context.random.pick(&exports);
            return Op::BackupRemove(BackupRemove {
                uuid: Some(export.uuid),
                generation: None,
                all: false,
                instance: export.instance.clone(),
                node: export.node.clone(),
            });
        }
        let no_shutdown = self.context.random.permille(500);
        let node = self.any_node(cluster);
        Op::BackupExport(BackupExport { no_shutdown, ..BackupExport::new(instance, node) })
    }

    fn any_instance(&mut self, cluster: &Cluster) -> Option<Instance> {
        let known: Vec<&Instance> = cluster.instances.values().collect();
        if known.is_empty() { None } else { Some((*self.context.random.pick(&known)).clone()) }
    }

    pub(crate) fn any_node(&mut self, cluster: &Cluster) -> NodeName {
        let known: Vec<&NodeName> = cluster.nodes.keys().collect();
        (*self.context.random.pick(&known)).clone()
    }

    fn instance_add(&mut self, cluster: &Cluster) -> InstanceAdd {
        let (primary, secondary) = (self.any_node(cluster), self.any_node(cluster));
        let exports: Vec<ImportSource> = cluster
            .exports
            .values()
            .map(|export| {
                let mut source = ImportSource::new(export.node.clone(), export.instance.to_string());
                source.expect_nics(cluster, None);
                source
            })
            .collect();
        let random = &mut self.context.random;
        let source = (!exports.is_empty() && random.permille(250)).then(|| random.pick(&exports).clone());
        let template = *random.pick(&[DiskTemplate::Diskless, DiskTemplate::File, DiskTemplate::Mirror]);
        let has_disks = template != DiskTemplate::Diskless;
        let ip = random.permille(400).then(|| IpChange::Set(address(random.range(1, 6))));
        let mut nics = vec![NicSettings { ip, ..NicSettings::default() }];
        nics.extend(random.permille(200).then(NicSettings::default));
        let sdb_mib = (has_disks && random.permille(300)).then_some(64);
        let add = InstanceAdd {
            name: any_name(random),
            primary: Some(primary),
            secondary: (template == DiskTemplate::Mirror).then_some(secondary),
            template,
            disks: DiskSettings::from_short_form(has_disks.then_some(256), sdb_mib),
            nics,
            no_nics: false,
            hv: ParamChange::default(),
            be: change(random.pick::<&str>(&["", "memory=256,vcpus=2"])),
            os_params: ParamChange::default(),
            force_variant: false,
            ignore_ipolicy: false,
            no_install: false,
            os: Some(os(random.pick::<&str>(&["none", "debian"]))),
            no_start: random.permille(300),
            no_wait_for_sync: false,
            tags: Tags::default(),
            source,
            clone_of: None,
            uploads: Vec::new(),
            awaits_uploads: false,
            cloud_init: Default::default(),
            os_params_private: Default::default(),
            os_params_secret: Default::default(),
            placement: Default::default(),
            pool: None,
            notes: Default::default(),
            project: None,
        };
        match self.any_instance(cluster).filter(|_| add.source.is_none() && self.context.random.permille(200))
        {
            Some(original) => {
                let snapshot = original.snapshots.first().map(|it| it.name.clone());
                let clone_of = Some(CloneSource::new(original.name, snapshot, false));
                InstanceAdd { clone_of, os: None, disks: Vec::new(), ..add }
            }
            None => add,
        }
    }

    fn cluster_modify(&mut self) -> ClusterModify {
        let random = &mut self.context.random;
        match random.below(5) {
            0 => ClusterModify {
                exit_codes: Some(*random.pick(&[ExitCodes::Strict, ExitCodes::Graded])),
                ..ClusterModify::default()
            },
            1 => ClusterModify {
                unreachable: Some(*random.pick(&[OnUnreachable::Allow, OnUnreachable::Deny])),
                ..ClusterModify::default()
            },
            2 => ClusterModify {
                timeout: Some(*random.pick(&[OnTimeout::Allow, OnTimeout::Deny])),
                ..ClusterModify::default()
            },
            3 => ClusterModify {
                defaults: DefaultsChange {
                    hv: change(random.pick::<&str>(&["accel=auto", "accel=tcg", "-accel"])),
                    be: change(random.pick::<&str>(&["", "vcpus=2", "-vcpus"])),
                    ..DefaultsChange::default()
                },
                ..ClusterModify::default()
            },
            _ => ClusterModify { master_required: Some(random.permille(500)), ..ClusterModify::default() },
        }
    }

    /// Whoever marks a node offline has taken its power first; whoever takes the mark away gives it back first.
    fn node_modify(&mut self, cluster: &Cluster) -> NodeModify {
        let name = self.any_node(cluster);
        let change = NodeModify {
            name,
            offline: None,
            drained: None,
            master_candidate: None,
            primary_ip: None,
            secondary_ip: None,
        };
        let node = node_id(&change.name);
        let is_offline = cluster.nodes.get(&change.name).is_some_and(|node: &Node| node.offline);
        let is_drained = cluster.nodes.get(&change.name).is_some_and(|node: &Node| node.drained);
        if is_offline {
            self.give_power(node);
            return NodeModify { offline: Some(false), ..change };
        }
        if node != self.master && self.context.faults_on && self.context.random.permille(250) {
            self.take_power(node);
            return NodeModify { offline: Some(true), ..change };
        }
        NodeModify { drained: Some(!is_drained), ..change }
    }

    fn node_evacuate(&mut self, cluster: &Cluster) -> NodeEvacuate {
        let name = self.any_node(cluster);
        let random = &mut self.context.random;
        NodeEvacuate {
            name,
            which: *random.pick(&[
                EvacuationScope::All,
                EvacuationScope::Primaries,
                EvacuationScope::Secondaries,
            ]),
            new_secondary: None,
            ignore_consistency: random.permille(700),
            fenced: false,
            ignore_unmovable: random.permille(500),
            placement: Default::default(),
            copy_disks: false,
        }
    }

    fn node_add(&mut self, cluster: &Cluster) -> (Op, Option<PendingNode>) {
        let random = &mut self.context.random;
        let spare = self.nodes.iter().filter(|node| !cluster.nodes.contains_key(&node.name));
        let spare: Vec<NodeName> = spare.map(|node| node.name.clone()).collect();
        if spare.is_empty() {
            return (Op::ClusterModify(self.cluster_modify()), None);
        }
        let name = random.pick(&spare).clone();
        let last = u8::try_from(node_id(&name) + 1).expect("nodes are few");
        let pending = PendingNode { ip: IpAddr::from([192, 0, 2, last]), port: 1811, hooks_only: false };
        (
            Op::NodeAdd(NodeAdd { name, primary_ip: None, secondary_ip: None, readd: false, group: None }),
            Some(pending),
        )
    }
}
