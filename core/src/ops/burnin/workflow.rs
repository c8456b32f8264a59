//! OP_CLUSTER_BURNIN: takes one throw-away guest for each node and pool through the operations that move data.
//!
//! It is a workflow, so its guests are removed even if its client or its master is lost. Its jobs run one at a time: the
//! figures of one node then do not depend on another, and the cluster needs room for only one guest.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{
    NAME_PREFIX,
    course::{self, Subject},
    is_throwaway,
};
use crate::{
    disk_template::DiskTemplate,
    locks::Locks,
    model::{Cluster, Node},
    names::{InstanceName, NodeName},
    ops::{
        CheckInput, FollowUp, KnownName, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row,
        SubmitContext, common::lookup, examples,
    },
    storage::{Pool, PoolName},
};

const SIZE_MIB_DEFAULT: u64 = 1024;
const SIZE_MIB_MIN: u64 = 16;
const SIZE_MIB_MAX: u64 = 1 << 20;

/// The operation that runs a burn-in. It first removes what an earlier one has left.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterBurnin {
    /// Empty for all nodes that take new instances.
    pub nodes: Vec<NodeName>,
    /// Empty for the added pools, and the default pool of mirrored disks.
    pub pools: Vec<PoolName>,
    pub disk_size_mib: Option<u64>,
    pub cleanup_only: bool,
}

/// Returns the jobs that remove the guests and backups of earlier burn-ins.
fn cleanups(cluster: &Cluster) -> Vec<FollowUp> {
    let exports = cluster.exports.values().filter(|it| is_throwaway(&it.instance, &it.tags));
    let backups = BTreeSet::from_iter(exports.map(|it| (&it.instance, &it.node)));
    let mut jobs = Vec::new();
    for (instance, node) in backups {
        jobs.push(FollowUp::new(course::backup_removal(instance, node)));
    }
    for instance in cluster.instances.values().filter(|it| is_throwaway(&it.name, &it.tags)) {
        jobs.push(FollowUp::new(course::removal(&instance.name)));
    }
    jobs.into_iter().map(|job| FollowUp { follows_failure: true, ..job }).collect()
}

/// Returns the node of the same group that follows one in a ring.
fn partner<'a>(ring: &[&'a Node], position: usize) -> Option<&'a NodeName> {
    let mut others = ring[position + 1..].iter().chain(&ring[..position]);
    others.find(|other| other.group == ring[position].group).map(|other| &other.name)
}

impl ClusterBurnin {
    fn chosen_nodes<'a>(&self, cluster: &'a Cluster) -> Result<Vec<&'a Node>, Refusal> {
        if self.nodes.is_empty() {
            let usable =
                cluster.nodes.keys().filter_map(|name| lookup::node_for_instances(cluster, name).ok());
            return Ok(usable.collect());
        }
        BTreeSet::from_iter(&self.nodes)
            .into_iter()
            .map(|name| lookup::node_for_instances(cluster, name))
            .collect()
    }

    fn chosen_pools<'a>(&self, cluster: &'a Cluster) -> Result<Vec<&'a Pool>, Refusal> {
        if self.pools.is_empty() {
            let of_mirrors = cluster.pools.default_for(DiskTemplate::Mirror);
            return Ok(cluster
                .pools
                .iter()
                .filter(|it| !it.name.is_built_in() || Some(*it) == of_mirrors)
                .collect());
        }
        BTreeSet::from_iter(&self.pools).into_iter().map(|name| cluster.pools.named(name)).collect()
    }

    fn add_courses(&self, given: CheckInput<'_>, plan: &mut Plan) -> Result<(), Refusal> {
        let cluster = given.cluster;
        if !cluster.hypervisor.writes_to_disks() {
            let hypervisor = cluster.hypervisor.as_str();
            return Err(Refusal::wrong_state(format!(
                "the hypervisor {hypervisor} runs no guests that could be tested"
            )));
        }
        let size_mib = self.disk_size_mib.unwrap_or(SIZE_MIB_DEFAULT);
        if !(SIZE_MIB_MIN..=SIZE_MIB_MAX).contains(&size_mib) {
            return Err(Refusal::invalid(format!(
                "the disk size of a burn-in must be from 16M to 1T, not {size_mib}M"
            )));
        }
        let nodes = self.chosen_nodes(cluster)?;
        let mut count = 0;
        for pool in self.chosen_pools(cluster)? {
            let ring = Vec::from_iter(nodes.iter().copied().filter(|node| pool.is_reached_by(node.group)));
            if ring.is_empty() && !self.pools.is_empty() {
                return Err(Refusal::invalid(format!("none of the nodes reaches pool {}", pool.name)));
            }
            for (position, node) in ring.iter().enumerate() {
                count += 1;
                let name = format!("{NAME_PREFIX}{:08x}-{count}", given.context.seed.as_fields().0);
                let name = InstanceName::parse(&name).expect("it is a valid name");
                let partner = partner(&ring, position);
                if partner.is_none() {
                    plan.warnings.push(format!(
                        "{} is the only chosen node of its group for pool {}: migration, failover and replicas are not tested",
                        node.name, pool.name
                    ));
                }
                Subject { name, pool, node: &node.name, partner, size_mib }.add_jobs(&mut plan.follow_ups);
            }
        }
        if count == 0 {
            return Err(Refusal::wrong_state("no node takes new instances in these pools".to_owned()));
        }
        Ok(())
    }
}

impl Operation for ClusterBurnin {
    const ROW: Row = Row {
        op_id: "OP_CLUSTER_BURNIN",
        title: "burn-in of the cluster",
        action: "run a burn-in",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-cluster burnin",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Plan;

    fn target(&self) -> String {
        String::new()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        self.nodes.iter_mut().map(KnownName::Node).collect()
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        // A second one would take the guests of the first for leftovers.
        Properties { is_serial: true, is_scratch: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        let mut plan = Plan::workflow(cleanups(given.cluster));
        if !self.cleanup_only {
            self.add_courses(given, &mut plan)?;
        }
        FollowUp::check_count(plan.follow_ups.len())
            .map_err(|why| Refusal::invalid(format!("{}: choose fewer nodes or pools", why.message)))?;
        for (job, stage) in plan.follow_ups.iter_mut().zip(0..) {
            job.stage = Some(stage);
        }
        Ok(plan)
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let cleanup = ClusterBurnin { cleanup_only: true, ..ClusterBurnin::default() };
        vec![(super::check::example().0, examples::context(), cleanup)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::Op;

    #[test]
    fn only_instances_with_both_the_name_and_the_tag_are_leftovers() {
        let (mut cluster, name) = crate::ops::burnin::check::example();
        let own = cluster.instances[&name].clone();
        for (other, tags) in [("burnin-2", Default::default()), ("shop", own.tags.clone())] {
            let name = examples::instance_name(other);
            cluster.instances.insert(name.clone(), crate::model::Instance { name, tags, ..own.clone() });
        }
        let removed = Vec::from_iter(cleanups(&cluster).into_iter().map(|job| job.op));
        assert_eq!(removed, [Op::from(course::removal(&name))]);
    }

    #[test]
    fn each_node_has_the_next_one_of_its_group_as_its_partner() {
        let mut nodes = Vec::from_iter(examples::cluster().nodes.values().take(3).cloned());
        nodes[1].group = uuid::Uuid::max();
        let ring = Vec::from_iter(&nodes);
        assert_eq!(
            [0, 1, 2].map(|it| partner(&ring, it)),
            [Some(&nodes[2].name), None, Some(&nodes[0].name)]
        );
    }
}
