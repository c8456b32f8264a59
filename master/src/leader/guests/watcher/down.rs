//! Finds the guests that are down and should be restarted. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use muster_core::{
    model::{Cluster, CopyState, Instance},
    names::{InstanceName, NodeName},
    params::OnFailure,
};
use muster_proto::v1;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::leader::{guests::mirrors::settle_reason, reconcile::NodeStates};

/// The reason why a guest is down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Cause {
    /// Its process ended unexpectedly, or its host lost power.
    Crashed,
    /// Its node does not know it.
    Absent,
    /// Its node shut it down before the host went down.
    HostShutdown,
}

impl Cause {
    /// Whether the guest ended without an orderly shutdown.
    pub(super) fn is_failure(self) -> bool {
        self != Cause::HostShutdown
    }

    pub(super) fn text(self) -> &'static str {
        match self {
            Cause::Crashed => "the guest crashed",
            Cause::Absent => "the guest disappeared",
            Cause::HostShutdown => "the guest was shut down with its host",
        }
    }
}

/// An instance that is marked up and has `on_failure=restart` or `recover`, and whose guest is down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DownGuest {
    pub(super) instance: Uuid,
    pub(super) generation: u64,
    pub(super) primary: NodeName,
    pub(super) cause: Cause,
    pub(super) priority: u32,
    /// Another node that reports the guest as running or paused.
    pub(super) elsewhere: Option<NodeName>,
    /// The online nodes that have its consistent replicas.
    pub(super) replica_nodes: BTreeSet<NodeName>,
    /// How the recorded states of its replicas differ from what their mirrors were at the guest's end.
    pub(super) unsettled: Option<String>,
}

/// The instances that are marked up and whose guests are not.
#[derive(Debug, Default)]
pub(super) struct DownGuests {
    pub(super) to_restart: BTreeMap<InstanceName, DownGuest>,
    /// Those that stay down: they shut themselves down, or have `on_failure=none`.
    pub(super) left_down: BTreeSet<InstanceName>,
}

/// The reports of one guest by all nodes; nearly always one.
type Reports<'a> = Vec<(&'a NodeName, &'a v1::GuestState)>;

/// Compares the instances with the nodes' last known states. An instance whose primary has never reported is left out.
pub(super) fn find(cluster: &Cluster, states: &NodeStates) -> DownGuests {
    let mut reports: HashMap<Uuid, Reports<'_>> = HashMap::with_capacity(cluster.instances.len());
    for (node, state) in states {
        for guest in &state.guests {
            if let Ok(instance) = guest.instance_uuid.parse() {
                reports.entry(instance).or_default().push((node, guest));
            }
        }
    }
    let mut down = DownGuests::default();
    for instance in cluster.instances.values().filter(|instance| instance.up) {
        let reports = reports.get(&instance.uuid).map_or(&[][..], Vec::as_slice);
        let guest = reports.iter().find(|(node, _)| **node == instance.primary).map(|(_, guest)| *guest);
        let cause = match guest.map_or(v1::RunState::Stopped, v1::GuestState::state) {
            // A state that this release does not know is no reason to start anything.
            v1::RunState::Running | v1::RunState::Paused | v1::RunState::Unspecified => continue,
            v1::RunState::Stopped if !states.contains_key(&instance.primary) => continue,
            v1::RunState::Stopped => Some(Cause::Absent),
            v1::RunState::Crashed => Some(Cause::Crashed),
            v1::RunState::HostShutdown => Some(Cause::HostShutdown),
            v1::RunState::ShutDown => None,
        };
        let be = cluster.be_of(instance);
        let Some(cause) = cause.filter(|_| be.on_failure != OnFailure::None) else {
            down.left_down.insert(instance.name.clone());
            continue;
        };
        let is_up =
            |guest: &v1::GuestState| matches!(guest.state(), v1::RunState::Running | v1::RunState::Paused);
        let found = DownGuest {
            instance: instance.uuid,
            generation: instance.generation,
            primary: instance.primary.clone(),
            cause,
            priority: be.start_priority.0,
            elsewhere: reports.iter().find(|(_, guest)| is_up(guest)).map(|(node, _)| (*node).clone()),
            replica_nodes: replica_nodes(cluster, instance),
            unsettled: guest.and_then(|guest| settle_reason(cluster, instance, guest)),
        };
        down.to_restart.insert(instance.name.clone(), found);
    }
    down
}

fn replica_nodes(cluster: &Cluster, instance: &Instance) -> BTreeSet<NodeName> {
    let replicas = instance.disks.iter().flat_map(|disk| &disk.mirrors);
    let nodes =
        replicas.filter(|replica| replica.state == CopyState::Consistent).map(|replica| &replica.node);
    nodes.filter(|name| cluster.nodes.get(*name).is_some_and(|node| !node.offline)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use muster_core::{
        ops::examples,
        params::{BeParams, Overrides, ParamChange},
    };
    use v1::RunState::{Crashed, HostShutdown, Paused, Running, ShutDown, Stopped, Unspecified};

    use super::*;

    fn instance_name(name: &str) -> InstanceName {
        InstanceName::parse(name).unwrap()
    }

    fn overrides(text: &str) -> Overrides<BeParams> {
        Overrides::default().changed(&ParamChange::parse(text).unwrap()).unwrap()
    }

    fn with_mail(change: fn(&mut Instance)) -> Cluster {
        let mut cluster = cluster();
        change(cluster.instances.get_mut(&instance_name("mail1")).unwrap());
        cluster
    }

    /// A cluster with restarts, in which `mail1` is up on node2 and has consistent replicas on node3.
    fn cluster() -> Cluster {
        let mut cluster = examples::in_sync("mail1");
        cluster.defaults.be = overrides("on_failure=restart");
        for name in Vec::from_iter(cluster.instances.keys().cloned()) {
            cluster.instances.get_mut(&name).unwrap().up = name.as_str() == "mail1";
        }
        cluster
    }

    /// Looks for `mail1` in these nodes' reports.
    fn found(cluster: &Cluster, reports: &[(&str, Option<v1::RunState>)]) -> DownGuests {
        let instance_uuid = cluster.instances[&instance_name("mail1")].uuid.to_string();
        let states = reports.iter().map(|(node, state)| {
            let guest = |state: v1::RunState| v1::GuestState {
                instance_uuid: instance_uuid.clone(),
                state: state.into(),
                ..Default::default()
            };
            let state = v1::NodeState { guests: Vec::from_iter(state.map(guest)), ..Default::default() };
            (NodeName::parse(node).unwrap(), Arc::new(state))
        });
        find(cluster, &states.collect())
    }

    fn mail(cluster: &Cluster, reports: &[(&str, Option<v1::RunState>)]) -> Option<DownGuest> {
        found(cluster, reports).to_restart.remove(&instance_name("mail1"))
    }

    #[test]
    fn only_guests_that_did_not_choose_to_end_are_restarted() {
        for (state, cause) in [
            (Some(Crashed), Some(Cause::Crashed)),
            (Some(HostShutdown), Some(Cause::HostShutdown)),
            (Some(Stopped), Some(Cause::Absent)),
            (None, Some(Cause::Absent)),
            (Some(ShutDown), None),
            (Some(Running), None),
            (Some(Paused), None),
            (Some(Unspecified), None),
        ] {
            assert_eq!(mail(&cluster(), &[("node2", state)]).map(|down| down.cause), cause, "{state:?}");
            let left_down = found(&cluster(), &[("node2", state)]).left_down;
            assert_eq!(left_down.len(), usize::from(state == Some(ShutDown)), "{state:?}");
        }
        assert_eq!(mail(&cluster(), &[("node3", None)]), None, "its primary has not reported");
    }

    #[test]
    fn the_configuration_must_ask_for_a_restart() {
        let crashed = [("node2", Some(Crashed))];
        assert_eq!(mail(&with_mail(|mail| mail.up = false), &crashed), None);
        let none = |mail: &mut Instance| mail.params.be = overrides("on_failure=none");
        let down = found(&with_mail(none), &crashed);
        assert_eq!((down.to_restart.len(), down.left_down.len()), (0, 1));
    }

    #[test]
    fn other_guests_and_replicas_are_noted() {
        let node3 = NodeName::parse("node3").unwrap();
        let down = mail(&cluster(), &[("node2", Some(Crashed)), ("node3", Some(Running))]).unwrap();
        assert_eq!((down.elsewhere.as_ref(), down.replica_nodes.first()), (Some(&node3), Some(&node3)));
        assert!(down.unsettled.unwrap().contains("on node3 lost sync"));
        let mut offline = cluster();
        offline.nodes.get_mut(&node3).unwrap().offline = true;
        let down = mail(&offline, &[("node2", None), ("node1", Some(Crashed))]).unwrap();
        assert_eq!((down.elsewhere, down.replica_nodes.len(), down.unsettled), (None, 0, None));
    }
}
