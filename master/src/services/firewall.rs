//! The service that lists security groups, and explains connections.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::future::join_all;
use muster_core::{firewall::SecurityGroup, model::Cluster, names::NodeName};
use muster_proto::{
    convert::firewall,
    transport::refusal_status,
    v1::{self, firewall_service_server::FirewallService},
};
use tonic::{Code, Request, Response, Status};

use super::access::ClientRequest;
use crate::leader::state::LeaderState;

pub(super) struct Firewall(pub(super) Arc<LeaderState>);

/// Describes groups with their networks and members, and returns the nodes of each group's members.
fn describe<'a>(
    visible: &'a Cluster,
    groups: &[&SecurityGroup],
) -> Vec<(v1::SecurityGroupInfo, BTreeSet<&'a NodeName>)> {
    let mut all =
        BTreeMap::from_iter(groups.iter().map(|it| (&it.name, (firewall::group_info(it), BTreeSet::new()))));
    for network in visible.networks.values() {
        for name in network.security_groups.iter() {
            if let Some((info, _)) = all.get_mut(name) {
                info.networks.push(network.name.to_string());
            }
        }
    }
    for instance in visible.instances.values() {
        for (nic, index) in instance.nics.iter().zip(0..) {
            for name in visible.groups_of(instance, nic).iter() {
                let Some((info, nodes)) = all.get_mut(name) else { continue };
                let addresses = visible.member_addresses(nic).iter().map(ToString::to_string).collect();
                info.members.push(v1::SecurityGroupMember {
                    instance: instance.name.to_string(),
                    nic: index,
                    addresses,
                });
                nodes.insert(&instance.primary);
            }
        }
    }
    all.into_values().collect()
}

impl Firewall {
    /// Adds the nodes' counters to the groups, and returns warnings about the nodes that did not answer.
    async fn count(
        &self,
        cluster: &Cluster,
        nodes: BTreeSet<&NodeName>,
        groups: Vec<&mut v1::SecurityGroupInfo>,
    ) -> Vec<String> {
        let asked = nodes.into_iter().filter_map(|name| cluster.nodes.get(name)).map(|node| async move {
            (
                &node.name,
                self.0.handle.nodes.ask(node, |client| async move { client.read_counters().await }).await,
            )
        });
        let mut sums = BTreeMap::<(String, String), [u64; 2]>::new();
        let mut warnings = Vec::new();
        for (node, answer) in join_all(Vec::from_iter(asked)).await {
            match answer {
                Ok(answer) => {
                    for counter in answer.counters {
                        let [packets, bytes] = sums.entry((counter.group, counter.rule)).or_default();
                        *packets = packets.saturating_add(counter.packets);
                        *bytes = bytes.saturating_add(counter.bytes);
                    }
                }
                Err(why) => warnings.push(format!("the counters lack those of {node}: {why}")),
            }
        }
        for group in groups {
            for rule in &mut group.rules {
                let sum = sums.remove(&(group.name.clone(), rule.text.clone())).unwrap_or_default();
                [rule.packets, rule.bytes] = sum.map(Some);
            }
        }
        warnings
    }
}

impl FirewallService for Firewall {
    async fn list_security_groups(
        &self,
        request: Request<v1::ListSecurityGroupsRequest>,
    ) -> Result<Response<v1::ListSecurityGroupsResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        let (visible, request) = (call.cluster()?, request.into_inner());
        let mut groups = Vec::new();
        for name in &request.names {
            let found = visible.security_group(&firewall::group_name("names", name)?);
            groups.push(found.map_err(|why| refusal_status(Code::NotFound, why))?);
        }
        if request.names.is_empty() {
            groups.extend(visible.security_groups.values());
        }
        let mut described = describe(&visible, &groups);
        let mut warnings = Vec::new();
        if request.counters {
            // Those of the cluster's groups would show the traffic of other projects.
            let counted =
                described.iter_mut().filter(|(info, _)| info.project.is_some() || !call.is_confined());
            let (groups, nodes): (Vec<_>, Vec<_>) =
                counted.map(|(info, nodes)| (info, nodes.clone())).unzip();
            warnings = self.count(&visible, nodes.into_iter().flatten().collect(), groups).await;
        }
        let groups = described.into_iter().map(|(info, _)| info).collect();
        Ok(Response::new(v1::ListSecurityGroupsResponse { groups, warnings }))
    }

    async fn explain_connection(
        &self,
        request: Request<v1::ExplainConnectionRequest>,
    ) -> Result<Response<v1::ConnectionVerdict>, Status> {
        let call = ClientRequest::of(&request)?;
        let (cluster, visible, request) = (self.0.handle.cluster()?, call.cluster()?, request.into_inner());
        let source = firewall::endpoint("source", &request.source)?;
        let destination = firewall::endpoint("destination", &request.destination)?;
        let service = firewall::service("service", &request.service)?;
        let explanation =
            cluster.explain_connection(&visible, [&source, &destination], &service).map_err(|why| {
                let code = if why.cause.object.is_some() { Code::NotFound } else { Code::InvalidArgument };
                refusal_status(code, why)
            })?;
        let mut warnings = Vec::new();
        for (name, index) in
            [&explanation.source, &explanation.destination].into_iter().filter_map(|it| it.nic.as_ref())
        {
            let instance = &visible.instances[name];
            let nic = &instance.nics[*index];
            if visible.enforced_groups(instance, nic) != visible.groups_of(instance, nic) {
                warnings.push(format!("NIC {index} of {name} is neither bridged nor routed, so its security groups have no effect"));
            } else if self.0.firewalls.problem(&self.0.handle, &instance.primary).is_some() {
                warnings.push(format!(
                    "the node of {name} may enforce other rules: see ENODEFIREWALL in gnt-cluster verify"
                ));
            }
        }
        Ok(Response::new(v1::ConnectionVerdict { warnings, ..firewall::verdict(explanation, &service) }))
    }
}
