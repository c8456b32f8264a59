//! Asks the nodes for their guests and volume labels, and sorts the answers by instance.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use futures::future::join_all;
use muster_core::{
    calls::{Call, NodeCall},
    comparison::{Evidence, FoundCopy, FoundGuest},
    model::{Cluster, Disk, Instance},
    names::NodeName,
    recovery::GuardReport,
    storage::{VolumeLabel, VolumeOwner, VolumeRef, VolumeUse},
};
use muster_proto::{convert::decode_spec, v1};
use uuid::Uuid;

use super::volumes;
use crate::leader::{
    cluster_handle::ClusterHandle,
    guests::mirrors::{ObservedMirrors, mirrors_of},
};

/// One node's answers.
pub(super) struct Report {
    pub(super) state: Arc<v1::NodeState>,
    pub(super) labels: HashMap<Uuid, VolumeLabel>,
    mirrors: ObservedMirrors,
}

/// The answers of all nodes that hold instances.
#[derive(Default)]
pub(super) struct Reports {
    pub(super) answered: BTreeMap<NodeName, Report>,
    pub(super) silent: BTreeMap<NodeName, String>,
}

impl Reports {
    pub(super) async fn collect(handle: &ClusterHandle, cluster: &Cluster) -> Self {
        let asked = cluster.nodes.values().filter(|it| !it.hooks_only).map(|node| async move {
            let answer = match node.offline {
                true => Err("is marked offline".to_owned()),
                false => ask(handle, &node.name).await.map_err(|why| format!("has not answered: {why}")),
            };
            (node.name.clone(), answer)
        });
        let mut reports = Reports::default();
        for (node, answer) in join_all(asked).await {
            match answer {
                Ok(report) => drop(reports.answered.insert(node, report)),
                Err(why) => drop(reports.silent.insert(node, why)),
            }
        }
        reports
    }

    /// Returns the evidence on each of these instances, by UUID.
    pub(super) async fn evidence(
        &self,
        handle: &ClusterHandle,
        cluster: &Cluster,
        instances: &[&Instance],
    ) -> BTreeMap<Uuid, Evidence> {
        let mut all = BTreeMap::from_iter(instances.iter().map(|it| (it.uuid, self.configured(cluster, it))));
        for (node, report) in &self.answered {
            report.add_to(node, &mut all);
        }
        for found in all.values_mut() {
            for copy in found.copies.iter_mut().filter(|it| it.volume.is_shared()) {
                // Any former primary may have grown it.
                let labels = self.answered.values().filter_map(|it| it.labels.get(&copy.volume.name));
                copy.size_mib = labels.map(|it| it.size_mib).fold(copy.size_mib, u64::max);
            }
            for node in BTreeSet::from_iter(found.copies.iter().map(|it| &it.node)) {
                let record = |to: &FoundCopy| {
                    Some((
                        (node.clone(), to.volume.name),
                        self.answered[node].mirrors.get(&to.volume.name)?.status,
                    ))
                };
                found.mirrors.extend(found.copies.iter().filter_map(record));
            }
        }
        volumes::keep_existing(handle, cluster, self, &mut all).await;
        all
    }

    /// Returns the volumes that the configuration expects on the nodes that have answered, including former copies
    /// that await their deletion.
    fn configured(&self, cluster: &Cluster, instance: &Instance) -> Evidence {
        let mut found = Evidence { silent: self.silent.clone(), ..Evidence::default() };
        for disk in &instance.disks {
            for (node, volume) in disk.volumes(&instance.primary).chain(former_copies(cluster, disk)) {
                let Some(report) = self.answered.get(node) else { continue };
                let VolumeLabel { size_mib, last_use, .. } =
                    report.labels.get(&volume.name).cloned().unwrap_or_default();
                let (node, volume, size_mib) = (node.clone(), volume.clone(), size_mib.max(disk.size_mib));
                found.copies.push(FoundCopy { node, disk: disk.id, volume, size_mib, last_use });
            }
        }
        found
    }
}

fn former_copies<'a>(
    cluster: &'a Cluster,
    disk: &'a Disk,
) -> impl Iterator<Item = (&'a NodeName, &'a VolumeRef)> {
    cluster.cleanups.values().filter(|it| it.copy_of == Some(disk.id)).filter_map(|it| {
        let Call::Node(node, NodeCall::DiskRemove { disk }) = &it.call else { return None };
        Some((node, disk))
    })
}

impl Report {
    fn add_to(&self, node: &NodeName, all: &mut BTreeMap<Uuid, Evidence>) {
        for VolumeLabel { owner, size_mib, last_use } in self.labels.values().cloned() {
            let Some(VolumeOwner { instance, disk, volume }) = owner else { continue };
            let Some(found) = all.get_mut(&instance) else { continue };
            if found.copies.iter().all(|it| it.volume.name != volume.name) {
                found.copies.push(FoundCopy { node: node.clone(), disk, volume, size_mib, last_use });
            }
        }
        for guest in self.state.guests.iter().filter(|it| it.state() != v1::RunState::Stopped) {
            let Some(found) = guest.instance_uuid.parse().ok().and_then(|it: Uuid| all.get_mut(&it)) else {
                continue;
            };
            let is_up = matches!(guest.state(), v1::RunState::Running | v1::RunState::Paused);
            found.guests.push(FoundGuest { node: node.clone(), generation: guest.generation, is_up });
        }
        for guard in self.state.guards.iter().filter_map(|it| GuardReport::try_from(it).ok()) {
            if let Some(found) = all.get_mut(&guard.instance).filter(|_| !guard.wants_permit) {
                found.guards.insert((node.clone(), guard.replica));
            }
        }
    }

    /// Infers the labels that volumes from before 0.3.0 lack, from the node's guests and replica servers.
    fn infer_labels(&mut self) {
        for volume in self.state.served_copies.iter().filter_map(|it| it.parse().ok()) {
            let label = self.labels.entry(volume).or_default();
            if label.last_use == VolumeUse::Unknown {
                label.last_use = VolumeUse::Replica { generation: 0 };
            }
        }
        for guest in self.state.guests.iter().filter(|it| it.state() == v1::RunState::Running) {
            let Some(spec) = decode_spec(&guest.spec) else { continue };
            for disk in spec.disks {
                let label = self.labels.entry(disk.volume.name).or_default();
                label.size_mib = label.size_mib.max(disk.size_mib);
                label.last_use = VolumeUse::Primary { generation: guest.generation };
                label.owner.get_or_insert(VolumeOwner {
                    instance: spec.uuid,
                    disk: disk.id,
                    volume: disk.volume,
                });
            }
        }
    }
}

async fn ask(handle: &ClusterHandle, node: &NodeName) -> Result<Report, String> {
    let state = handle.nodes.refresh_live(std::slice::from_ref(node)).await.remove(node);
    let state = state.expect("each node has an answer").map_err(|error| error.to_string())?;
    let listed =
        async { handle.nodes.node(node)?.list_labels().await }.await.map_err(|error| error.to_string())?;
    let labels: Result<HashMap<_, _>, _> =
        listed.labels.into_iter().map(<(Uuid, VolumeLabel)>::try_from).collect();
    let recorded = v1::GuestState { mirrors: listed.replicas, ..v1::GuestState::default() };
    let mirrors = state.guests.iter().chain([&recorded]).flat_map(mirrors_of).collect();
    let mut report = Report { state, labels: labels.map_err(|error| error.to_string())?, mirrors };
    report.infer_labels();
    Ok(report)
}
