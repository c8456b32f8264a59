//! Checks the storage pools: their health and space, and missing and orphaned volumes. It never changes a volume.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use muster_core::{
    model::{Cluster, Disk, Instance},
    names::NodeName,
    problems::Finding,
    storage::{Pool, PoolName, VolumeRef},
    verify::VerifyCode,
};
use muster_proto::v1;
use uuid::Uuid;

use crate::leader::{
    guests::lost_volumes::Defect,
    health::{
        checks::{Busy, Findings, listed, pool_health},
        pools::{self, Detail},
    },
    state::LeaderState,
};

const MIB: u64 = 1024 * 1024;

/// A volume that must exist.
struct Expected<'a> {
    instance: &'a Instance,
    volume: &'a VolumeRef,
    size_mib: u64,
    disk: String,
}

/// One node's answer about a pool.
struct Answer<'a> {
    pool: &'a Pool,
    /// The volumes about which it was asked.
    expected: Vec<Expected<'a>>,
    /// The volumes about which it was not asked, because a job was working on their instances.
    skipped: Vec<Expected<'a>>,
    /// Whether an instance on that node depends on the pool.
    is_needed: bool,
    report: v1::PoolReport,
}

pub(crate) struct PoolReports<'a>(Vec<Answer<'a>>);

/// Lists a pool's volumes by node, without those that the nodes' states cover.
fn expected<'a>(cluster: &'a Cluster, pool: &'a Pool) -> BTreeMap<&'a NodeName, Vec<Expected<'a>>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for instance in cluster.instances_in_pool(&pool.name) {
        for (snapshot, disk @ Disk { volume, .. }) in instance.snapshot_disks() {
            if volume.pool == pool.name && !volume.is_in_storage_dir() {
                let (size_mib, owner) =
                    (disk.size_mib, format!("snapshot {} of {}", snapshot.name, instance.name));
                all.entry(cluster.node_of_snapshot(instance, snapshot, disk)).or_default().push(Expected {
                    instance,
                    volume,
                    size_mib,
                    disk: owner,
                });
            }
        }
        for (index, disk) in
            instance.disks.iter().enumerate().filter(|(_, disk)| disk.volume.pool == pool.name)
        {
            for (node, volume) in disk.volumes(&instance.primary).filter(|(_, it)| !it.is_in_storage_dir()) {
                let role = if *volume == disk.volume { "disk" } else { "replica of disk" };
                all.entry(node).or_default().push(Expected {
                    instance,
                    volume,
                    size_mib: disk.size_mib,
                    disk: format!("{role} {index} of {}", instance.name),
                });
            }
        }
    }
    all
}

impl<'a> PoolReports<'a> {
    /// Asks the nodes that were reached about some of the pools.
    pub(crate) async fn collect(
        term: &LeaderState,
        cluster: &'a Cluster,
        reached: &BTreeSet<NodeName>,
        is_wanted: impl Fn(&Pool) -> bool,
    ) -> Self {
        let (mut questions, nodes) = (Vec::new(), &term.handle.nodes);
        let busy = Busy::begin(&term.handle.view);
        for pool in cluster.pools.iter().filter(|pool| is_wanted(pool)) {
            let mut by_node = expected(cluster, pool);
            let users = BTreeSet::from_iter(by_node.keys().copied());
            let is_healthy = |node: &&NodeName| match pool.name.is_built_in() {
                true => nodes.state(node).is_some_and(|(it, _)| {
                    it.problems.is_empty() && it.disk_templates.contains(&pool.name.to_string())
                }),
                false => term
                    .host_facts
                    .host(node)
                    .is_some_and(|it| it.pools.get(&pool.name).is_none_or(|it| it.problem.is_none())),
            };
            let asked = Vec::from_iter(cluster.nodes_of(pool).filter(|node| reached.contains(*node)));
            // One listing of a shared pool is enough.
            let lister = asked
                .iter()
                .copied()
                .find(is_healthy)
                .or(asked.first().copied().filter(|_| !pool.name.is_built_in()));
            for node in asked {
                let mut skipped = Vec::new();
                let (expected, detail) = if !pool.kind.lists || pool.name == PoolName::FILE {
                    let mut own = by_node.remove(node).unwrap_or_default();
                    // A pool without a listing attaches a volume to find it, also on a node that a job has just left.
                    skipped
                        .extend(own.extract_if(.., |it| !pool.kind.lists && busy.has_instance(it.instance)));
                    let volumes = Vec::from_iter(own.iter().map(|it| it.volume.clone()));
                    (own, if volumes.is_empty() { Detail::Space } else { Detail::Volumes(volumes) })
                } else if !pool.kind.is_shared() {
                    (by_node.remove(node).unwrap_or_default(), Detail::Listing)
                } else if lister == Some(node) {
                    (std::mem::take(&mut by_node).into_values().flatten().collect(), Detail::Listing)
                } else {
                    (Vec::new(), Detail::Space)
                };
                // A node's state has the health of the built-in pools.
                if !(pool.name.is_built_in() && matches!(detail, Detail::Space)) {
                    let is_needed = users.contains(node);
                    questions.push(async move {
                        Answer {
                            pool,
                            expected,
                            skipped,
                            is_needed,
                            report: pools::query(term, pool, node, detail).await,
                        }
                    });
                }
            }
        }
        PoolReports(join_all(questions).await)
    }

    /// Lists the volumes about which a node has answered, each with its defect, except those on which jobs have worked.
    pub(crate) fn verdicts(
        &self,
        is_busy: impl Fn(&str) -> bool,
    ) -> impl Iterator<Item = (Uuid, Option<Defect>)> {
        let answers = self.0.iter().filter(|answer| answer.report.problem.is_none());
        let all = answers.flat_map(|answer| {
            let verdicts = answer.verdicts().filter(|(_, verdict)| !matches!(verdict, Verdict::Unchecked));
            verdicts.map(|(expected, verdict)| {
                let text = if let Verdict::Defective(text) = verdict { Some(text) } else { None };
                (expected.volume.name, text.map(|text| Defect { node: answer.report.node.clone(), text }))
            })
        });
        all.filter(move |(volume, _)| !is_busy(&volume.to_string()))
    }

    pub(crate) fn findings(&self, cluster: &Cluster, busy: &Busy, findings: &mut Findings) {
        let volumes = cluster
            .instances
            .values()
            .filter(|_| !self.0.is_empty())
            .flat_map(|instance| instance.owned_volumes());
        let known = BTreeSet::from_iter(volumes.map(|(_, volume)| volume.id().to_string()));
        for answer in &self.0 {
            pool_health(&answer.pool.name, &answer.report, answer.is_needed, findings);
            if answer.report.problem.is_none() {
                answer.missing(busy, findings);
                answer.orphans(&known, busy, findings);
            }
        }
    }
}

enum Verdict {
    Present,
    /// The node has had no time left to open it.
    Unchecked,
    Defective(String),
}

impl Answer<'_> {
    fn verdicts(&self) -> impl Iterator<Item = (&Expected<'_>, Verdict)> {
        let found =
            BTreeMap::from_iter(self.report.volumes.iter().map(|volume| (volume.id.as_str(), volume)));
        self.expected.iter().map(move |expected @ Expected { volume, size_mib, disk, .. }| {
            let id = volume.id();
            let defect = match found.get(id.as_str()) {
                None => "is missing".to_owned(),
                Some(v1::VolumeReport { problem: Some(problem), .. }) => {
                    format!("is missing or unusable: {problem}")
                }
                Some(v1::VolumeReport { size_bytes: Some(bytes), .. }) if bytes / MIB < *size_mib => {
                    format!("has {} MiB instead of {size_mib}", bytes / MIB)
                }
                Some(v1::VolumeReport { size_bytes: None, .. }) if !self.pool.kind.lists => {
                    return (expected, Verdict::Unchecked);
                }
                Some(_) => return (expected, Verdict::Present),
            };
            (
                expected,
                Verdict::Defective(format!("volume {id} in pool {} ({disk}) {defect}", self.pool.name)),
            )
        })
    }

    fn missing(&self, busy: &Busy, findings: &mut Findings) {
        let (name, node) = (&self.pool.name, &self.report.node);
        let mut unchecked = Vec::new();
        for (expected, verdict) in
            self.verdicts().filter(|(it, _)| !busy.has_file(&it.volume.name.to_string()))
        {
            match verdict {
                Verdict::Present => {}
                Verdict::Unchecked => unchecked.push(&expected.disk),
                Verdict::Defective(text) => findings.error("node", node, VerifyCode::NodeDisk, text),
            }
        }
        let late = listed(&format!("no time was left to check in pool {name}"), unchecked);
        let skipped = self.skipped.iter().map(|it| &it.disk);
        let in_use = listed(&format!("not checked in pool {name} while a job is running"), skipped);
        for text in late.into_iter().chain(in_use) {
            // It says nothing against the volumes, so it opens no problem.
            let finding = Finding::warning("node", node.to_string(), VerifyCode::NodeDisk, text);
            findings.all.push(Finding { is_planned: true, ..finding });
        }
    }

    fn orphans(&self, known: &BTreeSet<String>, busy: &Busy, findings: &mut Findings) {
        let is_busy = |id: &str| {
            busy.has_file(id)
                || id.split('.').any(|part| Uuid::try_parse(part).is_ok() && busy.has_file(part))
        };
        let orphans =
            self.report.volumes.iter().filter(|it| it.marked && !known.contains(&it.id) && !is_busy(&it.id));
        if let Some(text) = listed(
            &format!("volumes in pool {} that belong to no instance", self.pool.name),
            orphans.map(|it| &it.id),
        ) {
            // Several clusters may use one `shared_storage_dir`, and the names of files do not tell them apart.
            let add = if self.pool.name.is_built_in() { Findings::warning } else { Findings::error };
            add(findings, "node", &self.report.node, VerifyCode::NodeOrphan, text);
        }
    }
}
