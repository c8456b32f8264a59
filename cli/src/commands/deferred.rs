//! Commands whose operations depend on the cluster's state, and are therefore built after connecting.

use std::path::PathBuf;

use muster_client::{Master, answer};
use muster_core::{
    names::{GroupName, InstanceName, NetworkName, ProjectName},
    ops::{
        InstanceAdd, InstanceReboot, InstanceShutdown, InstanceStart, NetworkConnect, NetworkDisconnect,
        NodeFailover, Op, PlacementOptions, RebootKind,
    },
    params::{BeParams, HvParams, ParamChange},
    tags::Tag,
};
use muster_proto::v1::{
    GetClusterRequest, ListGroupsRequest, ListInstancesRequest, ListNetworksRequest, ListNodesRequest,
    NodeInfo,
};

use super::{batch_create, instance, texts};
use crate::{
    args::{NicParameters, NodeRole, RebootType, Selection},
    exit::Failure,
    output::{note, text::counted},
};

/// Most instances that a confirmation prompt names.
const NAMES_SHOWN_MAX: usize = 20;

/// The operation to apply to each selected instance.
#[derive(Debug, Clone)]
pub(super) enum Action {
    Start { force: bool, hv: ParamChange<HvParams>, be: ParamChange<BeParams>, ignore_ipolicy: bool },
    Shutdown { timeout_s: Option<u32>, fenced: bool, force: bool },
    Reboot { kind: RebootKind, shutdown_timeout_s: Option<u32> },
    Failover(NodeFailover),
}

impl Action {
    pub(super) fn on(&self, instance: InstanceName) -> Op {
        match self.clone() {
            Action::Start { force, hv, be, ignore_ipolicy } => {
                InstanceStart { force, hv, be, ignore_ipolicy, ..InstanceStart::new(instance) }.into()
            }
            Action::Shutdown { timeout_s, fenced, force } => {
                InstanceShutdown { instance, timeout_s, fenced, force }.into()
            }
            Action::Reboot { kind, shutdown_timeout_s } => {
                InstanceReboot { instance, kind, shutdown_timeout_s }.into()
            }
            Action::Failover(node) => node.of(instance).into(),
        }
    }

    fn verb(&self) -> &'static str {
        match self {
            Action::Start { .. } => "starts",
            Action::Shutdown { .. } => "shuts down",
            Action::Reboot { .. } => "reboots",
            Action::Failover(_) => "fails over",
        }
    }
}

/// A command that needs the master's answer to name its operations.
#[derive(Debug, Clone)]
pub(super) enum Deferred {
    Instances(Selection, Action),
    /// A reboot without a type or with `hard`, whose meaning depends on `ganeti_compat`.
    Reboot {
        selection: Selection,
        given: Option<RebootType>,
        shutdown_timeout_s: Option<u32>,
    },
    /// A creation that the cluster's defaults complete.
    Add(Box<InstanceAdd>),
    /// The file of `batch-create`.
    Batch(PathBuf, PlacementOptions, Option<ProjectName>),
    ConnectAll(NetworkName, NicParameters),
    DisconnectAll(NetworkName),
}

/// The operations of a command, and the description of a selection that the user must confirm.
#[derive(Debug, Default)]
pub(super) struct Resolved {
    pub(super) operations: Vec<Op>,
    pub(super) question: Option<String>,
    /// The workflow that runs the operations in the master.
    pub(super) parent: Option<Op>,
}

impl Deferred {
    pub(super) async fn resolve(self, master: &Master) -> Result<Resolved, Failure> {
        let operations = match self {
            Deferred::Instances(selection, action) => return on_each(master, selection, &action).await,
            Deferred::Reboot { selection, given, shutdown_timeout_s } => {
                let kind = reboot_kind(master, given).await?;
                return on_each(master, selection, &Action::Reboot { kind, shutdown_timeout_s }).await;
            }
            Deferred::Add(add) => vec![instance::add::with_defaults(master, *add).await?.into()],
            Deferred::Batch(file, placement, project) => {
                vec![batch_create::read(master, &file, placement, project).await?.into()]
            }
            Deferred::ConnectAll(network, link) => {
                let connected = connected_groups(master, &network).await?;
                for group in &connected {
                    note(&format!(
                        "warning: {network} is already connected to group {group}, which is skipped"
                    ));
                }
                let all = answer(master.queries().list_groups(ListGroupsRequest::default())).await?.groups;
                let groups = parsed(all.iter().map(|group| &group.name), GroupName::parse)?;
                let missing = groups.into_iter().filter(|group| !connected.contains(group));
                missing.map(|group| connect(&network, group, &link).into()).collect()
            }
            Deferred::DisconnectAll(network) => {
                let groups = connected_groups(master, &network).await?;
                if groups.is_empty() {
                    note(&format!("{network} is not connected to any group"));
                }
                groups
                    .into_iter()
                    .map(|group| NetworkDisconnect { network: network.clone(), group }.into())
                    .collect()
            }
        };
        Ok(Resolved { operations, question: None, parent: None })
    }
}

/// Builds the operation that connects a network to one group.
pub(super) fn connect(network: &NetworkName, group: GroupName, parameters: &NicParameters) -> NetworkConnect {
    let NicParameters { mode, link, vlan } = parameters.clone();
    NetworkConnect { network: network.clone(), group, mode, link, vlan }
}

/// Parses names that the master has sent.
fn parsed<'a, T, E: ToString>(
    names: impl Iterator<Item = &'a String>,
    parse: fn(&str) -> Result<T, E>,
) -> Result<Vec<T>, Failure> {
    names.map(|name| parse(name).map_err(|error| Failure::Refused(error.to_string()))).collect()
}

async fn connected_groups(master: &Master, network: &NetworkName) -> Result<Vec<GroupName>, Failure> {
    let request = ListNetworksRequest { names: vec![network.to_string()] };
    let networks = answer(master.queries().list_networks(request)).await?.networks;
    parsed(networks.iter().flat_map(|network| &network.groups).map(|link| &link.group), GroupName::parse)
}

async fn reboot_kind(master: &Master, given: Option<RebootType>) -> Result<RebootKind, Failure> {
    if answer(master.queries().get_cluster(GetClusterRequest {})).await?.ganeti_compat {
        return Ok(RebootKind::Full);
    }
    if given.is_some() {
        note(
            "warning: -t hard resets the guest without a shutdown, unlike Ganeti's; use -t reset for that, or -t full for Ganeti's hard",
        );
    }
    Ok(given.map(|given| given.kind).unwrap_or_default())
}

async fn on_each(master: &Master, selection: Selection, action: &Action) -> Result<Resolved, Failure> {
    let names = selected(master, &selection).await?;
    if names.is_empty() {
        match (&selection, action) {
            (Selection::All, _) => note("the cluster has no instances"),
            (_, Action::Failover(_)) => note("the node has no primary instances"),
            _ => return Err(Failure::Refused("the selection matches no instances".to_owned())),
        }
        return Ok(Resolved::default());
    }
    let question = (!matches!(selection, Selection::Named(_))).then(|| question(action, &names));
    let parent = if let Action::Failover(node) = action { Some(node.clone().into()) } else { None };
    Ok(Resolved { operations: names.into_iter().map(|name| action.on(name)).collect(), question, parent })
}

fn question(action: &Action, names: &[InstanceName]) -> String {
    let shown: Vec<&str> = names.iter().take(NAMES_SHOWN_MAX).map(InstanceName::as_str).collect();
    let more = match names.len() - shown.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let count = counted(u64::try_from(names.len()).unwrap_or(u64::MAX), "instance");
    format!("This {} {count}: {}{more}.", action.verb(), shown.join(", "))
}

fn has_any(tags: &[String], wanted: &[Tag]) -> bool {
    wanted.iter().any(|wanted| tags.iter().any(|tag| tag == wanted.as_str()))
}

fn instances_on(node: NodeInfo, role: NodeRole) -> Vec<String> {
    match role {
        NodeRole::Primary => node.primary_instances,
        NodeRole::Secondary => node.secondary_instances,
        NodeRole::Any => [node.primary_instances, node.secondary_instances].concat(),
    }
}

/// Returns the selected instances, each once.
async fn selected(master: &Master, selection: &Selection) -> Result<Vec<InstanceName>, Failure> {
    let instances = async || answer(master.queries().list_instances(ListInstancesRequest::default())).await;
    let nodes =
        async |names| answer(master.queries().list_nodes(ListNodesRequest { names, live: false })).await;
    let mut names: Vec<String> = match selection {
        Selection::Named(names) => return Ok(names.clone()),
        Selection::All => instances().await?.instances.into_iter().map(|instance| instance.name).collect(),
        Selection::Tagged(tags) => {
            let all = instances().await?.instances.into_iter();
            all.filter(|instance| has_any(&instance.tags, tags)).map(|instance| instance.name).collect()
        }
        Selection::OnNodes(role, names) => {
            let named = nodes(texts(names.clone())).await?.nodes.into_iter();
            named.flat_map(|node| instances_on(node, *role)).collect()
        }
        Selection::OnTaggedNodes(role, tags) => {
            let all = nodes(Vec::new()).await?.nodes.into_iter();
            all.filter(|node| has_any(&node.tags, tags)).flat_map(|node| instances_on(node, *role)).collect()
        }
    };
    names.sort_unstable();
    names.dedup();
    parsed(names.iter(), InstanceName::parse)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prompt_names_a_bounded_number_of_instances() {
        let names: Vec<_> = (0..25).map(|index| InstanceName::parse(&format!("w{index}")).unwrap()).collect();
        let action = Action::Shutdown { timeout_s: None, fenced: false, force: false };
        assert_eq!(question(&action, &names[..2]), "This shuts down 2 instances: w0, w1.");
        assert!(question(&action, &names).ends_with("w18, w19 and 5 more."));
    }
}
