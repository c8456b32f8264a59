//! Compares the model of the nodes with a configuration.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    calls::{Call, MasterCall, NodeCall, VolumeCall},
    model::{Cluster, Export},
    names::NodeName,
    storage::VolumeRef,
};
use uuid::Uuid;

use super::{World, volumes};

fn is_to_be_created(cluster: &Cluster, volume: Uuid) -> bool {
    let mut calls = cluster.cleanups.values().map(|cleanup| &cleanup.call);
    calls.any(|call| matches!(call, Call::Node(_, NodeCall::DiskCreate { disk, .. }) if *disk == volume))
}

impl World {
    /// Invariant: the world holds what the configuration says, and nothing else but what is still to be destroyed.
    pub(crate) fn check(&self, cluster: Option<&Cluster>) {
        let Some(cluster) = cluster else {
            assert!(!self.ca && self.certificates.is_empty() && self.disks.is_empty(), "{self:?}");
            assert_eq!(self.master_address, None);
            return;
        };
        assert!(self.ca);
        for node in cluster.nodes.values().filter(|node| !node.offline) {
            let used = [self.certificates.get(&node.name), self.signed.get(&node.name)];
            let pinned = used.into_iter().flatten().any(|used| node.fingerprints.contains(used));
            assert!(pinned, "{}: {used:?} are not among {:?}", node.name, node.fingerprints);
        }
        let candidates = cluster.nodes.values().filter(|node| node.master_candidate);
        let candidates: BTreeMap<_, _> =
            candidates.map(|node| (node.name.clone(), node.primary_ip)).collect();
        assert_eq!(self.candidates, candidates, "who votes, and where");
        assert_eq!(self.master_address, cluster.master_address);
        assert!(cluster.clients.values().all(|client| !client.fingerprint.is_empty()));
        self.check_disks(cluster);
        self.check_images(cluster);
        self.check_backups(cluster);
        let away = |node: &NodeName| self.offline.contains(node);
        let up = cluster.instances.values().filter(|instance| instance.up && !away(&instance.primary));
        let guests: BTreeSet<_> = up.map(|instance| (instance.primary.clone(), instance.uuid)).collect();
        assert_eq!(self.guests, guests, "guests");
        // A guest stays paused until the commit of its disks' move has reached it.
        let is_moving = cluster
            .cleanups
            .values()
            .any(|it| matches!(it.call, Call::Node(_, NodeCall::Volume(VolumeCall::MoveCommit(_)))));
        for instance in cluster.instances.values().filter(|_| !is_moving) {
            let open = self.open.get(&(instance.primary.clone(), instance.uuid));
            assert!(
                open.is_none_or(|open| *open == volumes(instance)),
                "{} has {open:?} open",
                instance.name
            );
        }
        // What was on a node that left while it was offline is forgotten with it.
        let members = self.exports.keys().filter(|(node, _)| cluster.nodes.contains_key(node));
        let mut exports: BTreeSet<_> = members.cloned().collect();
        for export in cluster.exports.values().filter(|it| it.generation.is_none()) {
            assert!(!export.path.is_empty(), "the path is filled in");
            let key = (export.node.clone(), export.uuid);
            assert!(self.exports[&key].published);
            let images: Vec<String> = (0..export.disks.len()).map(Export::image).collect();
            assert!(self.exports[&key].images.keys().eq(&images), "{images:?}");
            exports.remove(&key);
        }
        for cleanup in cluster.cleanups.values() {
            if let Call::Node(node, NodeCall::ExportRemove { export }) = &cleanup.call {
                exports.remove(&(node.clone(), *export));
            }
        }
        assert!(exports.is_empty(), "nobody knows of exports {exports:?}");
    }

    fn check_images(&self, cluster: &Cluster) {
        let mut found = self.images.clone();
        for cleanup in cluster.cleanups.values() {
            if let Call::Master(MasterCall::ImageDelete { image }) = &cleanup.call {
                found.remove(&image.uuid);
            } else if let Call::Node(_, NodeCall::ImageRemove { image }) = &cleanup.call {
                found.remove(image);
            }
        }
        assert_eq!(found, cluster.images.values().map(|image| image.uuid).collect(), "images");
    }

    fn check_disks(&self, cluster: &Cluster) {
        let mut unknown: BTreeSet<_> = self.disks.keys().cloned().collect();
        for instance in cluster.instances.values() {
            for (snapshot, disk) in instance.snapshot_disks() {
                assert!(unknown.remove(&self.at(&snapshot.node, disk.volume.name)), "{disk:?}");
            }
            for disk in &instance.disks {
                let copies = disk.mirrors.iter().map(|copy| (copy.node.clone(), copy.volume.name));
                for key in std::iter::once(self.at(&instance.primary, disk.volume.name)).chain(copies) {
                    let size_mib = self.disks.get(&key).map(|file| file.size_mib);
                    let is_lost = size_mib.is_none()
                        && (self.lost.contains(&key.1) || is_to_be_created(cluster, key.1));
                    assert!(
                        size_mib == Some(disk.size_mib) || is_lost,
                        "{} {key:?} {size_mib:?}",
                        instance.name
                    );
                    unknown.remove(&key);
                }
            }
        }
        for cleanup in cluster.cleanups.values() {
            if let Call::Node(node, NodeCall::DiskRemove { disk: VolumeRef { name: disk, .. } }) =
                &cleanup.call
            {
                unknown.remove(&self.at(node, *disk));
            }
        }
        assert!(unknown.is_empty(), "nobody knows of files {unknown:?}");
    }
}
