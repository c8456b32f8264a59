//! Checks for missing and orphaned disk files on a node.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    model::{Instance, Node},
    storage::VolumeRef,
    verify::VerifyCode,
};
use muster_proto::v1;

use super::{
    busy::Busy,
    findings::{Findings, listed},
};
use crate::leader::guests::mirrors::disk_words;

/// Files wanted on a node against those that are there.
pub(super) fn file_findings(
    node: &Node,
    instances: &[&Instance],
    state: &v1::NodeState,
    busy: &Busy,
    findings: &mut Findings,
) {
    let mut wanted: BTreeMap<String, String> = BTreeMap::new();
    // A node's state has the files of the pool `file`. Another pool may share their directory.
    let (is_listed, mut others) = (|volume: &VolumeRef| volume.is_in_storage_dir(), BTreeSet::new());
    for instance in instances {
        others.extend(
            instance
                .owned_volumes()
                .filter(|(on, it)| **on == node.name && it.info.is_some())
                .map(|(_, it)| it.id().to_string()),
        );
        let saved =
            instance.snapshot_disks().filter(|(it, disk)| it.node == node.name && is_listed(&disk.volume));
        wanted.extend(saved.map(|(it, disk)| {
            (disk.volume.name.to_string(), format!("snapshot {} of {}", it.name, instance.name))
        }));
        for (index, disk) in instance.disks.iter().enumerate() {
            let name = || disk_words(index, disk);
            if instance.primary == node.name && is_listed(&disk.volume) {
                wanted.insert(disk.volume.name.to_string(), format!("{} of {}", name(), instance.name));
            }
            for mirror in
                disk.mirrors.iter().filter(|mirror| mirror.node == node.name && is_listed(&mirror.volume))
            {
                let text = format!("mirror {} of {} of {}", mirror.id, name(), instance.name);
                wanted.insert(mirror.volume.name.to_string(), text);
            }
        }
    }
    let there: BTreeSet<&str> = state.disks.iter().map(|disk| disk.uuid.as_str()).collect();
    let missing = wanted.iter().filter(|(uuid, _)| !there.contains(uuid.as_str()) && !busy.has_file(uuid));
    if let Some(text) = listed("missing disk files", missing.map(|(_, what)| what)) {
        let volumes = instances.iter().flat_map(|it| it.volumes().map(move |(on, volume)| (it, on, volume)));
        let lost = volumes.filter(|(_, on, it)| {
            **on == node.name && is_listed(it) && !there.contains(&*it.name.to_string())
        });
        let remedies =
            BTreeSet::from_iter(lost.filter_map(|(instance, _, it)| instance.rebuild_advice(it.name)));
        let text = remedies.iter().fold(text, |text, remedy| format!("{text}; {remedy}"));
        findings.error("node", &node.name, VerifyCode::NodeDisk, text);
    }
    // What nobody knows has no other name than its file's.
    let orphans = there.iter().filter(|uuid| {
        !wanted.contains_key(**uuid) && !others.contains(&format!("{uuid}.raw")) && !busy.has_file(uuid)
    });
    if let Some(text) = listed("disk files that belong to no instance", orphans) {
        findings.error("node", &node.name, VerifyCode::NodeOrphan, text);
    }
    if let Some(text) = listed(
        "files that do not belong to this cluster",
        state.unknown_files.iter().filter(|name| !others.contains(*name) && !busy.has_file(name)),
    ) {
        findings.warning("node", &node.name, VerifyCode::NodeOrphan, text);
    }
}

#[cfg(test)]
mod tests {
    use muster_core::ops::examples;

    use super::*;

    #[test]
    fn what_is_missing_on_a_node_has_its_name() {
        let mut cluster = examples::cluster();
        let export = cluster.exports.values().next().unwrap().clone();
        let node = cluster.nodes.remove(&export.node).unwrap();
        let mut findings = Findings::default();
        file_findings(
            &node,
            muster_core::model::InstancesByNode::new(&cluster).on(&node.name),
            &v1::NodeState::default(),
            &Busy::default(),
            &mut findings,
        );
        let found = findings.lines();
        let disks: Vec<_> = found.iter().filter(|line| line.contains("ENODEDISK")).collect();
        let expected = "node2 ENODEDISK: missing disk files: sda of mail1, sdb of mail1; to rebuild it from its replica, \
                        shut the instance down and run gnt-instance replace-disks -p mail1";
        assert_eq!(disks, [expected]);
    }
}
