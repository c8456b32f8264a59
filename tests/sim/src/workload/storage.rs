//! The operations of [`crate::Options::storage`]: pools, snapshots, generations, migrations, maintenance and
//! rolls.

use muster_core::{
    devices::DeviceChange,
    model::{Cluster, Instance, NodeMode},
    names::{InstanceName, NodeName, SnapshotName},
    ops::{
        BackupExport, BackupRemove, BackupVerify, ClusterRoll, DisksActivate, DisksDeactivate,
        InstanceFailover, InstanceMigrate, InstanceModify, InstanceMove, MirrorsSync, NodeMaintenance, Op,
        RollAction, SnapshotCreate, SnapshotRemove, SnapshotRollback, examples,
    },
    storage::PoolName,
};

use crate::{random::Random, world::Simulation};

const POOLS: [&str; 5] = ["file", "sharedfile", "xenvg", "ceph", "san"];

fn any_pool(random: &mut Random) -> Option<PoolName> {
    PoolName::parse(random.pick::<&str>(&POOLS)).ok()
}

fn on_snapshots(random: &mut Random, found: &Instance) -> Op {
    let instance = found.name.clone();
    if found.snapshots.is_empty() || random.permille(300) {
        let name = SnapshotName::parse(&format!("s{}", random.below(4))).ok();
        return SnapshotCreate { instance, name }.into();
    }
    let name = Some(random.pick(&found.snapshots).name.clone());
    match found.up || random.permille(300) {
        true => SnapshotRemove { instance, name }.into(),
        false => SnapshotRollback::new(instance, name).into(),
    }
}

fn on_generations(random: &mut Random, cluster: &Cluster, instance: InstanceName, node: NodeName) -> Op {
    let exports = Vec::from_iter(cluster.exports.values());
    if exports.is_empty() || random.permille(300) {
        return BackupExport { incremental: true, ..BackupExport::new(instance, node) }.into();
    }
    let export = random.pick(&exports);
    let (instance, node, generation) = (export.instance.clone(), export.node.clone(), export.number());
    let next = BackupExport::new(instance.clone(), node.clone());
    match random.below(10) {
        0 => BackupVerify { instance, node, generation: None }.into(),
        1 => BackupRemove { instance, node, generation: None, all: true, uuid: None }.into(),
        2 | 3 => BackupRemove { instance, node, generation, all: false, uuid: None }.into(),
        4 => BackupExport { schedule: Some(examples::schedule_name()), ..next }.into(),
        _ => BackupExport { incremental: random.permille(800), keep: Some(*random.pick(&[1, 2])), ..next }
            .into(),
    }
}

fn on_volumes(random: &mut Random, found: &Instance) -> Op {
    let instance = found.name.clone();
    match random.below(10) {
        0..3 if found.disks_active => DisksDeactivate { instance }.into(),
        0..3 => DisksActivate { instance }.into(),
        3..5 => {
            let adoption = format!("add:pool=xenvg,size=16,adopt=lv{}", random.below(3));
            let disks = vec![DeviceChange::parse(&adoption).expect("the workload's changes are valid")];
            InstanceModify { disks, ..InstanceModify::new(instance) }.into()
        }
        _ => InstanceModify { pool: any_pool(random), ..InstanceModify::new(instance) }.into(),
    }
}

fn relocation(random: &mut Random, cluster: &Cluster, found: &Instance, node: NodeName) -> Op {
    let (instance, node) = (found.name.clone(), found.secondaries().is_empty().then_some(node));
    if cluster.nodes[&found.primary].offline || random.permille(200) {
        return InstanceFailover { node, ..InstanceFailover::new(instance) }.into();
    }
    if node.is_none() && random.permille(300) {
        return MirrorsSync { instance }.into();
    }
    let pool = any_pool(random).filter(|_| node.is_some() && random.permille(200));
    if node.is_some() && random.permille(300) {
        return InstanceMove {
            instance,
            node,
            pool,
            shutdown_timeout_s: None,
            placement: Default::default(),
        }
        .into();
    }
    InstanceMigrate { node, pool, copy_disks: true, allow_failover: true, ..InstanceMigrate::new(instance) }
        .into()
}

fn maintenance(random: &mut Random, cluster: &Cluster, node: NodeName) -> Op {
    let serviced = cluster.nodes.values().find(|node| node.mode() == Some(NodeMode::Maintenance));
    Op::NodeMaintenance(NodeMaintenance {
        name: serviced.map_or(node, |node| node.name.clone()),
        on: serviced.is_none(),
        ignore_unmovable: random.permille(500),
        copy_disks: random.permille(500),
        keep_instances: random.permille(200),
    })
}

fn roll(random: &mut Random, cluster: &Cluster, node: NodeName) -> Op {
    if cluster.roll.is_some() {
        let action =
            *random.pick(&[RollAction::Resume, RollAction::Resume, RollAction::Skip, RollAction::Abort]);
        return ClusterRoll { action, ..ClusterRoll::default() }.into();
    }
    Op::ClusterRoll(ClusterRoll {
        nodes: Vec::from_iter(random.permille(700).then_some(node)),
        expect_reboot: random.permille(500),
        ignore_unmovable: random.permille(200),
        ..ClusterRoll::default()
    })
}

impl Simulation {
    /// Draws an operation; `None` if the cluster has no instances.
    pub(super) fn storage_operation(&mut self, cluster: &Cluster) -> Option<Op> {
        let (found, node) = (self.any_instance(cluster)?, self.any_node(cluster));
        let stranded =
            Vec::from_iter(cluster.instances.values().filter(|it| cluster.nodes[&it.primary].offline));
        let random = &mut self.context.random;
        let mut op = match random.below(100) {
            0..50 if !stranded.is_empty() => {
                let found = *random.pick(&stranded);
                relocation(random, cluster, found, node)
            }
            0..20 => on_snapshots(random, &found),
            20..42 => on_generations(random, cluster, found.name, node),
            42..66 => on_volumes(random, &found),
            66..84 => relocation(random, cluster, &found, node),
            84..89 => self.node_modify(cluster).into(),
            89..94 => maintenance(random, cluster, node),
            _ => roll(random, cluster, node),
        };
        op.write_out_names(cluster);
        Some(op)
    }
}
