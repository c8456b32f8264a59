//! Capacity planning: adds instances of one size, exactly as `gnt-instance add` would, until none fits.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::{
    choose::{Candidates, Request},
    layout::{Amounts, amount},
    model::{Guest, Model, Power},
    pools::{self, Share},
    rules::{Change, Severity},
};
use crate::{
    access::DEFAULT_PROJECT,
    devices::DISKS_MAX,
    disk_template::{DiskTemplate, Reach},
    groups::AllocPolicy,
    hooks::PLACE_DIRECTORY,
    ipolicy::{InstancePolicy, Limit},
    model::Cluster,
    params::{BeParams, Overrides, ParamChange, ParamError, TagScope, resolve},
    storage::VolumeRequest,
    tags::Tags,
};

/// The count stops here, or at [`TRIES_MAX`] divided by the number of nodes, whichever is less.
const COUNT_MAX: usize = 100_000;
const TRIES_MAX: usize = 10_000_000;

/// The disk of an instance for which neither the request nor the policy gives one, in MiB.
const DISK_MIB_DEFAULT: u64 = 10 * 1024;

/// The instance to count, as far as the user has described it.
#[derive(Debug, Clone, Default)]
pub struct CapacityRequest {
    pub template: Option<DiskTemplate>,
    pub be: ParamChange<BeParams>,
    pub disk_mib: Option<u64>,
    pub tags: Tags,
    /// Counts in this group alone.
    pub group: Option<String>,
    /// The nodes that `instance-place.d` has ruled out, with the reasons.
    pub vetoes: BTreeMap<String, String>,
}

/// The instance that is counted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Size {
    pub template: DiskTemplate,
    pub be: BeParams,
    /// Of all disks together.
    pub disk_mib: u64,
    /// The number of disks, which have equal sizes.
    disks: u64,
    /// The index of the template's default pool.
    pool: Option<usize>,
    tags: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Capacity {
    pub size: Size,
    /// The instances that fit in each group that was tried.
    pub groups: BTreeMap<String, usize>,
    /// Whether the count was cut off, so that more may fit.
    pub is_lower_bound: bool,
    /// The causes that rule out nodes for one more, most frequent first, with the number of those nodes.
    pub limits: Vec<(String, usize)>,
    /// The refusal of one more.
    pub explanation: String,
}

impl Size {
    /// Completes a request with the most common disk template, the policy's standard instance, and the cluster's defaults.
    pub fn of(
        request: &CapacityRequest,
        model: &Model,
        cluster: Option<&Cluster>,
    ) -> Result<Self, ParamError> {
        let count = |template: &DiskTemplate| {
            model.entries.iter().filter(|it| it.guest.template == template.ganeti_name()).count()
        };
        let policy = &model.layout().cluster_policy;
        let if_empty = if model.layout().nodes.len() > 1 { DiskTemplate::Mirror } else { DiskTemplate::File };
        let common = [
            DiskTemplate::Mirror,
            DiskTemplate::File,
            DiskTemplate::SharedFile,
            DiskTemplate::Plain,
            DiskTemplate::Rbd,
            DiskTemplate::Ext,
            if_empty,
        ]
        .into_iter()
        .filter(|template| policy.template_violation(*template).is_none())
        .max_by_key(count);
        let template = request.template.or(common).unwrap_or(if_empty);
        let std = |limit| policy.standard(limit);
        let standard =
            [("maxmem", Limit::MemorySize), ("vcpus", Limit::CpuCount), ("spindle_use", Limit::SpindleUse)]
                .into_iter();
        let standard = Overrides::from_pairs(
            standard.filter_map(|(name, limit)| Some((name, std(limit)?.to_string()))),
        )?;
        let defaults = cluster.map(|cluster| cluster.defaults.be.clone()).unwrap_or_default();
        let disk_mib = request.disk_mib.or(std(Limit::DiskSize)).unwrap_or(DISK_MIB_DEFAULT);
        let disks = if template.has_disks() { policy.nearest_allowed(Limit::DiskCount, 1) } else { 0 };
        let disks = disks.min(u64::try_from(DISKS_MAX).unwrap_or(u64::MAX));
        let pool = cluster
            .filter(|_| template.has_disks())
            .map(|it| it.pools.choose(&VolumeRequest::default(), template, Uuid::nil()))
            .transpose()
            .map_err(|why| ParamError(why.message))?;
        Ok(Size {
            template,
            pool: cluster.zip(pool).and_then(|(cluster, pool)| {
                pools::index_of(cluster, &cluster.pools.default_for(template).unwrap_or(pool).name)
            }),
            be: resolve(&[&defaults, &standard.changed(&request.be)?]),
            disk_mib: disk_mib.saturating_mul(disks),
            disks,
            tags: request.tags.to_texts(),
        })
    }

    fn guest(&self, overhead: i64) -> Guest {
        let disk = amount(self.disk_mib);
        let replica = if self.template.has_copies() { disk } else { 0 };
        Guest {
            name: String::new(),
            size: Amounts {
                memory: amount(self.be.memory_mib()) + overhead,
                disk,
                vcpus: self.be.vcpus.0.into(),
            },
            replica_disk: replica,
            shares: self.pool.map(|pool| [(pool, Share { primary: disk, replica, adopted: 0 })].into()),
            needs_shared_storage: self.template.is_shared() && self.pool.is_none(),
            needs_firewall: Default::default(),
            template: self.template.ganeti_name(),
            reach: self.template.reach(),
            power: Power::Up,
            auto_balance: self.be.auto_balance,
            is_pinned: false,
            tags: self.tags.clone(),
            project: DEFAULT_PROJECT,
            tag_scope: TagScope::Cluster,
            required_nodes: self.be.required_nodes.clone(),
            dedicated: Vec::new(),
            preferred_nodes: self.be.preferred_nodes.clone(),
            cpu: None,
        }
    }

    /// Returns why a group takes no such instance.
    fn refused_by(&self, alloc_policy: AllocPolicy, policy: &InstancePolicy) -> Option<String> {
        if alloc_policy == AllocPolicy::Unallocable {
            return Some("is unallocable".to_owned());
        }
        let disks = Vec::from_iter((0..self.disks).map(|_| self.disk_mib / self.disks));
        // NICs take no room, so it has as many as the policy asks for.
        let nics = usize::try_from(policy.nearest_allowed(Limit::NicCount, 1)).unwrap_or(usize::MAX);
        let violations = policy.violations(self.template, &self.be, &disks, nics);
        (!violations.is_empty()).then(|| format!("its instance policy forbids it: {}", violations.join("; ")))
    }

    fn request(&self, model: &Model, wanted: &CapacityRequest) -> Request {
        let (layout, only) = (model.layout(), wanted.group.as_deref());
        let mut request = Request {
            guest: self.guest(layout.overhead),
            is_live: false,
            candidates: Vec::new(),
            excluded: BTreeMap::new(),
        };
        for (index, group) in
            layout.groups.iter().enumerate().filter(|(_, it)| only.is_none_or(|name| name == it.name))
        {
            if let Some(why) = self.refused_by(group.alloc_policy, &group.policy) {
                request.excluded.insert(format!("group {}", group.name), why);
                continue;
            }
            let nodes = layout.nodes.iter().filter(|node| node.group == index);
            let (vetoed, primaries): (Vec<String>, Vec<String>) =
                nodes.map(|node| node.name().to_owned()).partition(|node| wanted.vetoes.contains_key(node));
            request.excluded.extend(vetoed.iter().map(|node| (node.clone(), wanted.vetoes[node].clone())));
            request.candidates.push(Candidates {
                secondaries: (request.guest.reach == Reach::Secondary).then(|| primaries.clone()),
                primaries,
                is_last_resort: group.alloc_policy == AllocPolicy::LastResort,
                tolerated: Severity::None,
            });
        }
        request
    }
}

/// Counts the instances of a size that still fit. `cluster` supplies the defaults, unless the model comes from a file.
///
/// # Errors
/// If the group does not exist, or the standard instance is not a valid one.
pub fn capacity(
    mut model: Model,
    cluster: Option<&Cluster>,
    wanted: &CapacityRequest,
) -> Result<Capacity, String> {
    let (layout, group) = (model.usage.layout.clone(), wanted.group.as_deref());
    let tried = layout.groups_named(group)?.into_iter().map(|index| (layout.groups[index].name.clone(), 0));
    let mut groups: BTreeMap<String, usize> = tried.collect();
    let size = Size::of(wanted, &model, cluster).map_err(|error| error.0)?;
    let request = size.request(&model, wanted);
    let (demand, pools) = (model.demand(&request.guest), model.pools(&request.candidates));
    let change = Change { before: None, demand: &demand, is_live: false };
    for _ in 0..COUNT_MAX.min(TRIES_MAX / layout.nodes.len().max(1)) {
        let Some(&at) = model.usage.rank(&change, &pools, 1).first() else {
            let mut limits: BTreeMap<&str, usize> = BTreeMap::new();
            for (_, violation) in model.rejected(&change, &pools).1.iter().flat_map(|it| &it.violations) {
                *limits.entry(violation.cause()).or_default() += 1;
            }
            let vetoed = wanted.vetoes.keys().filter(|node| request.excluded.contains_key(*node)).count();
            limits.extend((vetoed > 0).then_some((PLACE_DIRECTORY, vetoed)));
            let mut limits: Vec<_> =
                limits.into_iter().map(|(cause, nodes)| (cause.to_owned(), nodes)).collect();
            limits.sort_by_key(|(_, nodes)| std::cmp::Reverse(*nodes));
            let explanation = model.explain(&request, &change, &pools);
            return Ok(Capacity { size, groups, is_lower_bound: false, limits, explanation });
        };
        model.usage.add(&demand, at);
        *groups.entry(layout.groups[layout.nodes[at.primary].group].name.clone()).or_default() += 1;
    }
    Ok(Capacity { size, groups, is_lower_bound: true, limits: Vec::new(), explanation: String::new() })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts in two empty nodes, with a standard instance that is also the policy's minimum.
    fn count(standard: &str, templates: &str) -> (usize, Size) {
        let nodes = "n1|16384|1024|15360|8300|8300|8|N|u|8\nn2|16384|1024|15360|8300|8300|8|N|u|8";
        let text = format!(
            "g|u|preferred||\n\n{nodes}\n\n\n\n|{standard}|{standard};8192,8,99999,16,8,4|{templates}|4.0|32.0\n"
        );
        let model = crate::placement::text::read(&text).unwrap();
        let found = capacity(model, None, &CapacityRequest::default()).unwrap();
        (found.groups["g"], found.size)
    }

    #[test]
    fn the_counted_instance_satisfies_the_whole_policy() {
        let (fitting, size) = count("1024,1,1024,1,1,2", "drbd");
        assert_eq!((fitting, size.be.spindle_use.0), (8, 2));
        assert_eq!(count("1024,1,1024,1,2,1", "drbd").0, 8, "two NICs");
        assert_eq!(count("1024,1,1024,2,1,1", "drbd").0, 4, "two disks");
        let (fitting, size) = count("1024,1,1024,1,1,1", "plain");
        assert_eq!((fitting, size.template), (16, DiskTemplate::Plain));
    }
}
