//! Merges the settings of a Ganeti cluster into Muster's. Nothing is removed, and once the cluster has instances nothing is
//! overwritten, so a repeat keeps what an admin has changed.

use std::{collections::BTreeMap, sync::Arc};

use uuid::Uuid;

use super::common;
use crate::{
    disk_template::DiskTemplate,
    edit::Edit,
    ganeti::{SourceCluster, SourceNode, SourcePool},
    groups::Group,
    ipolicy::InstancePolicy,
    model::{Cluster, Defaults, OS_DEFAULTS_MAX},
    networks::Network,
    node_access::ALLOWED_ITEMS_MAX,
    ops::{Plan, Refusal, cluster::defaults, network::add},
    params::{ParamError, resolve},
    storage::{Pool, PoolName, PoolParams},
    tags::{Tagged, Tags},
};

/// A cluster with the edits that have been made to it.
pub(super) struct Merge {
    cluster: Cluster,
    plan: Plan,
    /// Muster's UUID for each group of Ganeti.
    groups: BTreeMap<Uuid, Uuid>,
}

/// Plans the merge.
pub(super) fn plan(before: &Cluster, source: &SourceCluster) -> Result<Plan, Refusal> {
    let mut merge = Merge { cluster: before.clone(), plan: Plan::new(), groups: BTreeMap::new() };
    merge.paths(source)?;
    merge.defaults(&source.defaults)?;
    defaults::check(before, &merge.cluster)?;
    merge.tags(Tagged::Cluster, &source.tags)?;
    source.groups.iter().try_for_each(|group| merge.group(group))?;
    source.nodes.iter().try_for_each(|node| merge.node(node))?;
    source.networks.iter().try_for_each(|network| merge.network(network))?;
    for pool in &source.pools {
        if let Err(why) = merge.pool(pool) {
            merge.plan.warnings.push(format!("no storage pool is added for {}: {why}", pool.place));
        }
    }
    Ok(merge.plan)
}

impl Merge {
    fn edit(&mut self, edit: Edit) {
        let mut slot = Some(self.cluster.clone());
        edit.clone().apply(&mut slot);
        self.cluster = slot.expect("no edit here destroys the cluster");
        self.plan.edits.push(edit);
    }

    /// Chooses between two values of a setting.
    fn choose<T: PartialEq>(&mut self, what: &str, own: T, ganetis: T) -> T {
        if self.cluster.instances.is_empty() {
            return ganetis;
        }
        if own != ganetis {
            self.plan
                .warnings
                .push(format!("{what} differ from Ganeti's, and are kept because the cluster has instances"));
        }
        own
    }

    fn tags(&mut self, object: Tagged, add: &Tags) -> Result<(), Refusal> {
        let own = self.cluster.tags_of(&object).cloned().unwrap_or_default();
        if own.with(add).map_err(|why| Refusal::invalid(format!("too many tags for one object: {why}")))?
            != own
        {
            self.edit(Edit::TagsChange { object, add: add.clone(), remove: Tags::default() });
        }
        Ok(())
    }

    /// Allows exactly the files that Ganeti's parameters name.
    fn paths(&mut self, source: &SourceCluster) -> Result<(), Refusal> {
        let mut allowed = self.cluster.allowed.clone();
        for path in &source.paths {
            if !allowed
                .directories
                .iter()
                .any(|root| std::path::Path::new(path.as_str()).starts_with(root.as_str()))
            {
                self.plan
                    .warnings
                    .push(format!("{path} is added to the paths that hypervisor parameters may name"));
                allowed.directories.insert(path.clone());
            }
        }
        if allowed.directories.len() > ALLOWED_ITEMS_MAX {
            return Err(Refusal::invalid("Ganeti's parameters name too many files: allow their directories with gnt cluster modify --allow-path".to_owned()));
        }
        self.edit(Edit::AllowedSet { allowed });
        Ok(())
    }

    fn defaults(&mut self, source: &Defaults) -> Result<(), Refusal> {
        let own = self.cluster.defaults.clone();
        let mut merged = Defaults {
            hv: own.hv.under(&source.hv),
            be: own.be.under(&source.be),
            nic: own.nic.under(&source.nic),
            ipolicy: InstancePolicy {
                std: source.ipolicy.std.clone(),
                ..source.ipolicy.inheriting(&own.ipolicy)
            },
            ..own.clone()
        };
        for (name, of_os) in &source.os {
            let known = merged.os.entry(name.clone()).or_default();
            (known.hv, known.params) = (known.hv.under(&of_os.hv), known.params.under(&of_os.params));
        }
        let defaults = self.choose("the default parameters or the instance policy", own, merged);
        if defaults.os.len() > OS_DEFAULTS_MAX {
            return Err(Refusal::no_capacity(format!(
                "at most {OS_DEFAULTS_MAX} OS definitions can have defaults"
            )));
        }
        resolve(&[&defaults.nic]).check()?;
        self.edit(Edit::DefaultsSet { defaults: Box::new(defaults) });
        Ok(())
    }

    fn group(&mut self, source: &Group) -> Result<(), Refusal> {
        let own = self
            .cluster
            .groups
            .get(&source.uuid)
            .or(self.cluster.group_named(&source.name))
            .unwrap_or(source)
            .clone();
        let merged = Group {
            alloc_policy: source.alloc_policy,
            ipolicy: source.ipolicy.inheriting(&own.ipolicy),
            ..own.clone()
        };
        let (uuid, group) =
            (own.uuid, self.choose(&format!("the policies of group {}", own.name), own, merged));
        self.groups.insert(source.uuid, uuid);
        self.edit(Edit::GroupPut { group });
        self.tags(Tagged::Group(uuid), &source.tags)
    }

    fn node(&mut self, source: &SourceNode) -> Result<(), Refusal> {
        let warnings = &mut self.plan.warnings;
        let Some(own) = self.cluster.ganeti_node(&source.name).map(|name| self.cluster.nodes[name].clone())
        else {
            warnings.push(format!(
                "{} has not joined this cluster: add it, and run this command again",
                source.name
            ));
            return Ok(());
        };
        let name = &own.name;
        if let Some(ip) = source.secondary_ip.filter(|ip| *ip != own.secondary_ip) {
            warnings.push(format!("Ganeti replicates the disks of {name} over {ip}; to do the same: gnt node modify --secondary-ip {ip} {name}"));
        }
        if source.is_closed && !own.drained {
            warnings.push(format!(
                "Ganeti places no instances on {name}; to do the same: gnt node modify --drained yes {name}"
            ));
        }
        if let Some(group) = self.groups.get(&source.group).copied().filter(|group| *group != own.group) {
            if self.cluster.primaries_on(name).chain(self.cluster.secondaries_on(name)).next().is_some() {
                warnings.push(format!("{name} has instances, and stays in its group; to move it: gnt group assign-nodes {} {name}", self.cluster.groups[&group].name));
            } else {
                self.edit(Edit::NodeGroupSet { node: name.clone(), group });
            }
        }
        self.tags(Tagged::Node(own.name), &source.tags)
    }

    fn network(&mut self, source: &Network) -> Result<(), Refusal> {
        let groups = source
            .groups
            .iter()
            .filter_map(|(group, it)| Some((*self.groups.get(group)?, it.clone())))
            .collect();
        let source = Network { groups, ..source.clone() };
        let mut own = self
            .cluster
            .networks
            .get(&source.uuid)
            .or(self.cluster.network_named(&source.name))
            .unwrap_or(&source)
            .clone();
        let other_subnet = (own.subnet != source.subnet)
            .then(|| Refusal::invalid(format!("network {} here has the subnet {}", own.name, own.subnet)));
        let candidate = Network { uuid: own.uuid, ..source.clone() };
        let conflict = other_subnet.or_else(|| {
            add::check_addresses(&self.cluster, &candidate)
                .and(add::check_gateways(&self.cluster, &candidate))
                .err()
        });
        if let Some(why) = conflict {
            self.plan
                .warnings
                .push(format!("network {} ({}) is not imported: {why}", source.name, source.subnet));
            return Ok(());
        }
        own.reserved.extend(
            source.reserved.iter().filter(|ip| self.cluster.instances.with_ip((**ip).into()).is_none()),
        );
        own.groups = source.groups.clone().into_iter().chain(own.groups).collect();
        let Network { gateway, subnet6, gateway6, mac_prefix, groups, tags, .. } = source;
        let merged = Network {
            gateway,
            subnet6,
            gateway6,
            mac_prefix,
            groups: own.groups.clone().into_iter().chain(groups).collect(),
            ..own.clone()
        };
        let (uuid, network) =
            (own.uuid, self.choose(&format!("the settings of network {}", own.name), own, merged));
        self.edit(Edit::NetworkPut { network: Box::new(network) });
        self.tags(Tagged::Network(uuid), &tags)
    }

    fn pool(&mut self, source: &SourcePool) -> Result<(), ParamError> {
        let mut pools = self.cluster.pools.as_ref().clone();
        if common::pool_of(&pools, source, None).is_some() {
            return Ok(());
        }
        let (template, base) =
            (source.kind.template, source.place.trim_end_matches('/').rsplit('/').next().unwrap_or_default());
        let mut name = PoolName::parse(base)?;
        while pools.get(&name).is_some() {
            name = PoolName::parse(&format!("ganeti-{name}"))?;
        }
        let mut params = vec![(source.key().to_owned(), source.place.clone())];
        if template == DiskTemplate::Rbd {
            params.push(("user".to_owned(), "admin".to_owned()));
            self.plan.warnings.push(format!(
                "pool {name} gives QEMU Ceph's admin key: set guest_user with gnt storage modify"
            ));
        }
        let pool = Pool::new(name.clone(), source.kind, PoolParams::from_pairs(params)?)?;
        pools.put(pool)?;
        let served =
            [template].into_iter().chain((template == DiskTemplate::Plain).then_some(DiskTemplate::Mirror));
        for template in served.filter(|_| self.cluster.instances.is_empty()) {
            if pools.default_for(template).is_some_and(|it| it.name.is_built_in()) {
                pools.set_default(template, &name)?;
            }
        }
        self.edit(Edit::PoolsSet { pools: Arc::new(pools) });
        Ok(())
    }
}
