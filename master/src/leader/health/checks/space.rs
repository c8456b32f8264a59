//! Warns before a file system is full that holds one of Muster's directories.
//!
//! Each directory wants a reserve: a tenth of its file system, but no more than it could soon use. A large disk that is
//! mostly full of other data therefore raises no warning.

use std::collections::BTreeMap;

use muster_core::{
    model::{Cluster, Export, Node},
    storage::PoolName,
    text::{size, visible_line},
    verify::VerifyCode,
};
use muster_proto::v1::{self, DirectoryKind};

use super::findings::Findings;

const MIB: u64 = 1 << 20;
/// No reserve is a larger part of its file system.
const RESERVE_PERCENT: u64 = 10;
/// The reserve of a directory that holds little, on a large file system. The store grows by less in a month.
const RESERVE_MIB_MIN: u64 = 2048;
/// A directory of disks or backups wants room to grow by this part of what it holds.
const GROWTH_PERCENT: u64 = 25;

/// Adds one finding for each file system that is short of space.
pub(super) fn space_findings(cluster: &Cluster, node: &Node, state: &v1::NodeState, findings: &mut Findings) {
    let mut by_device = BTreeMap::<u64, Vec<&v1::DirectorySpace>>::new();
    for directory in state.directories.iter().filter(|it| is_short(cluster, node, state, it)) {
        by_device.entry(directory.device).or_default().push(directory);
    }
    for directories in by_device.into_values() {
        let uses = Vec::from_iter(directories.iter().map(|it| describe(it, state)));
        let free = size(directories[0].free_bytes / MIB);
        let total = size(directories[0].total_bytes / MIB);
        let text = format!("only {free} of {total} is free for {}", uses.join(", and for "));
        findings.warning("node", &node.name, VerifyCode::NodeSpace, text);
    }
}

fn is_short(cluster: &Cluster, node: &Node, state: &v1::NodeState, directory: &v1::DirectorySpace) -> bool {
    if directory.total_bytes == 0 {
        return false;
    }
    let mut free_bytes = directory.free_bytes;
    match directory.kind() {
        DirectoryKind::Unspecified => return false,
        DirectoryKind::MasterState if !node.master_candidate => return false,
        // A backup or an upgrade of the store copies it first.
        DirectoryKind::MasterState => free_bytes = free_bytes.saturating_sub(state.store_bytes),
        DirectoryKind::NodeState
        | DirectoryKind::Exports
        | DirectoryKind::Images
        | DirectoryKind::ResticCache
        | DirectoryKind::SharedStorage
        | DirectoryKind::Remote => {}
    }
    if free_bytes >= directory.total_bytes / 100 * RESERVE_PERCENT {
        return false;
    }
    let growth_mib = held_mib(cluster, node, directory.kind()) / 100 * GROWTH_PERCENT;
    free_bytes / MIB < growth_mib.max(RESERVE_MIB_MIN)
}

/// Estimates from the configuration how much a directory holds. The small ones count as empty.
fn held_mib(cluster: &Cluster, node: &Node, kind: DirectoryKind) -> u64 {
    let stored_mib = |export: &Export| match &export.generation {
        Some(generation) => generation.stored_bytes / MIB,
        None => export.disks.iter().map(|disk| disk.size_mib).sum(),
    };
    let instances = cluster.instances.values();
    match kind {
        DirectoryKind::Exports => {
            cluster.exports.values().filter(|it| it.node == node.name).map(stored_mib).sum()
        }
        DirectoryKind::Images => cluster.images.values().map(|it| it.content.file_bytes / MIB).sum(),
        DirectoryKind::SharedStorage => {
            let disks = instances.flat_map(|it| &it.disks);
            disks.filter(|disk| disk.volume.pool == PoolName::SHARED_FILE).map(|disk| disk.size_mib).sum()
        }
        DirectoryKind::Remote => {
            let uploaded = instances.filter(|it| cluster.offsite.uploaded_ms(it.uuid).is_some());
            uploaded.flat_map(|it| &it.disks).map(|disk| disk.size_mib).sum()
        }
        DirectoryKind::Unspecified
        | DirectoryKind::NodeState
        | DirectoryKind::MasterState
        | DirectoryKind::ResticCache => 0,
    }
}

/// Names a directory, with the way to make room in it.
fn describe(directory: &v1::DirectorySpace, state: &v1::NodeState) -> String {
    let path = visible_line(&directory.path);
    match directory.kind() {
        DirectoryKind::Unspecified | DirectoryKind::NodeState => {
            format!("the node's state in {path} (jobs and hooks fail without space)")
        }
        DirectoryKind::MasterState => format!(
            "the store in {path} (a backup or an upgrade needs {}; delete the copies that earlier upgrades and restores \
             have left)",
            size(state.store_bytes.div_ceil(MIB))
        ),
        DirectoryKind::Exports => format!("the backups in {path} (keep fewer, or use gnt-backup remove)"),
        DirectoryKind::Images => format!("the images in {path} (remove unused ones with gnt-os remove)"),
        DirectoryKind::ResticCache => format!("restic's cache in {path} (uploads fail without space)"),
        DirectoryKind::SharedStorage => format!("the shared disks in {path} (guests pause without space)"),
        DirectoryKind::Remote => {
            format!("the remote in {path} (keep fewer backups, and run gnt-backup remote prune)")
        }
    }
}

#[cfg(test)]
mod tests {
    use muster_core::ops::examples;

    use super::*;

    const GIB: u64 = 1024;

    fn directory(kind: DirectoryKind, total_mib: u64, free_mib: u64) -> v1::DirectorySpace {
        let (total_bytes, free_bytes) = (total_mib * MIB, free_mib * MIB);
        v1::DirectorySpace { kind: kind.into(), path: "/d".to_owned(), total_bytes, free_bytes, device: 1 }
    }

    /// Checks the node of a plain export of 400 GiB, as a master candidate with a store of 3 GiB.
    fn found(directories: Vec<v1::DirectorySpace>) -> Vec<String> {
        let mut cluster = examples::cluster();
        let mut export = cluster.exports.values().next().unwrap().clone();
        export.disks[0].size_mib = 400 * GIB;
        export.generation = None;
        let node = Node { master_candidate: true, ..cluster.nodes[&export.node].clone() };
        cluster.exports.insert(export.uuid, export);
        let state = v1::NodeState { directories, store_bytes: 3 * GIB * MIB, ..Default::default() };
        let mut findings = Findings::default();
        space_findings(&cluster, &node, &state, &mut findings);
        findings.lines()
    }

    #[test]
    fn the_reserve_follows_the_file_system_and_its_contents() {
        for (kind, total_mib, free_mib, is_short) in [
            (DirectoryKind::NodeState, GIB, 100, true),
            (DirectoryKind::NodeState, GIB, 103, false),
            (DirectoryKind::NodeState, 1000 * GIB, 2 * GIB, false),
            (DirectoryKind::NodeState, 1000 * GIB, 2 * GIB - 1, true),
            (DirectoryKind::MasterState, 20 * GIB, 5 * GIB, false),
            (DirectoryKind::MasterState, 20 * GIB, 4 * GIB, true),
            (DirectoryKind::Exports, 500 * GIB, 51 * GIB, false),
            (DirectoryKind::Exports, 500 * GIB, 49 * GIB, true),
            (DirectoryKind::Exports, 5000 * GIB, 110 * GIB, false),
            (DirectoryKind::Exports, 5000 * GIB, 90 * GIB, true),
            (DirectoryKind::MasterState, 0, 0, false),
        ] {
            let lines = found(vec![directory(kind, total_mib, free_mib)]);
            assert_eq!(lines.len(), usize::from(is_short), "{kind:?}: {free_mib} of {total_mib} MiB");
        }
    }

    #[test]
    fn directories_of_one_file_system_share_a_finding() {
        let [state, exports] =
            [DirectoryKind::NodeState, DirectoryKind::Exports].map(|it| directory(it, GIB, 20));
        assert_eq!(found(vec![state.clone(), exports.clone()]).len(), 1);
        assert_eq!(found(vec![state, v1::DirectorySpace { device: 2, ..exports }]).len(), 2);
    }
}
