//! An index of the guests in the nodes' cached states, from which the status of instances is derived.

use std::{collections::HashMap, net::SocketAddr, sync::Arc};

use muster_core::{
    model::{Cluster, Instance},
    names::NodeName,
    spec::GuestSpec,
    status::{InstanceStatus, ObservedGuest, ObservedInstance, status_of},
};
use muster_proto::{convert::decode_spec, v1};
use uuid::Uuid;

use super::guest_reports as reports;
use crate::leader::{
    cluster_handle::ClusterHandle,
    guests::mirrors::{ObservedMirrors, mirrors_of},
};

/// The cached state of each guest, as reported by the nodes.
#[derive(Default)]
pub(crate) struct RunningGuests {
    guests: HashMap<Uuid, Vec<GuestSaid>>,
    /// The states of the nodes that are reached.
    known: HashMap<NodeName, Arc<v1::NodeState>>,
}

/// One node's report of a guest.
struct GuestSaid {
    node: NodeName,
    /// The index of the guest in that node's state.
    index: usize,
    seen: ObservedGuest,
    generation: u64,
    mirrors: ObservedMirrors,
}

impl GuestSaid {
    fn is_up(&self) -> bool {
        matches!(self.seen, ObservedGuest::Running | ObservedGuest::Paused)
    }
}

impl RunningGuests {
    /// Looks at all nodes' states.
    pub(crate) fn new(handle: &ClusterHandle, cluster: &Cluster) -> Self {
        let mut guests = RunningGuests::default();
        for node in cluster.nodes.keys() {
            if let Some((state, _)) = handle.nodes.state(node) {
                guests.add(node, state, handle.nodes.not_reached(node).is_none());
            }
        }
        guests
    }

    /// Takes in a node's state; it is the last known one of a node that is not reached.
    pub(crate) fn add(&mut self, node: &NodeName, state: Arc<v1::NodeState>, reached: bool) {
        for (index, guest) in state.guests.iter().enumerate() {
            let Ok(uuid) = guest.instance_uuid.parse() else { continue };
            let said = GuestSaid {
                node: node.clone(),
                index,
                seen: guest_seen(guest.state()),
                generation: guest.generation,
                mirrors: mirrors_of(guest),
            };
            self.guests.entry(uuid).or_default().push(said);
        }
        if reached {
            self.known.insert(node.clone(), state);
        }
    }

    fn said(&self, instance: &Instance) -> &[GuestSaid] {
        self.guests.get(&instance.uuid).map_or(&[][..], Vec::as_slice)
    }

    /// Returns the report of the guest, if its primary node is reached and has it up.
    fn on_primary(&self, instance: &Instance) -> Option<&GuestSaid> {
        let up = |said: &&GuestSaid| said.node == instance.primary && said.is_up();
        self.said(instance).iter().find(up).filter(|_| self.known.contains_key(&instance.primary))
    }

    /// The mirrors of the guest on its primary, where it is up there as far as anybody knows.
    pub(crate) fn mirrors(&self, instance: &Instance) -> Option<&ObservedMirrors> {
        self.on_primary(instance).map(|said| &said.mirrors)
    }

    /// Returns that guest as its node reported it.
    pub(crate) fn state(&self, instance: &Instance) -> Option<&v1::GuestState> {
        self.known.get(&instance.primary)?.guests.get(self.on_primary(instance)?.index)
    }

    /// Returns the state of the guest on its primary, up or not; unspecified if that node is not reached or has none.
    pub(crate) fn run_state(&self, instance: &Instance) -> v1::RunState {
        self.last_report(instance).map_or(v1::RunState::Unspecified, v1::GuestState::state)
    }

    fn last_report(&self, instance: &Instance) -> Option<&v1::GuestState> {
        let said = self.said(instance).iter().find(|said| said.node == instance.primary)?;
        self.known.get(&said.node)?.guests.get(said.index)
    }

    /// Returns the I/O error for which the guest is paused.
    pub(crate) fn io_error(&self, instance: &Instance) -> Option<v1::GuestIoError> {
        reports::io_error(self.state(instance)?)
    }

    /// Returns the reason why its guest has crashed, if the node knows it.
    pub(crate) fn crash_cause(&self, instance: &Instance) -> Option<String> {
        reports::crash_cause(self.last_report(instance)?)
    }

    /// Decodes the specification of that guest.
    pub(crate) fn spec(&self, instance: &Instance) -> Option<GuestSpec> {
        decode_spec(&self.state(instance)?.spec)
    }

    /// Returns the address of that guest's VNC port, if it has one.
    pub(crate) fn vnc_address(&self, instance: &Instance) -> Option<SocketAddr> {
        self.state(instance)?.vnc_address.parse().ok()
    }

    /// Where else the guest is up, and of which generation it is there. One that is being received does not count: it is of a
    /// generation that is not the instance's yet, and does not run.
    pub(crate) fn elsewhere(&self, instance: &Instance) -> impl Iterator<Item = (&NodeName, u64)> {
        let here = |said: &&GuestSaid| {
            let received = said.seen == ObservedGuest::Paused && said.generation > instance.generation;
            said.node != instance.primary && said.is_up() && !received
        };
        self.said(instance).iter().filter(here).map(|said| (&said.node, said.generation))
    }

    pub(crate) fn status(&self, cluster: &Cluster, instance: &Instance) -> InstanceStatus {
        let offline = cluster.nodes.get(&instance.primary).is_some_and(|node| node.offline);
        let on_primary = self.said(instance).iter().find(|said| said.node == instance.primary);
        let seen = ObservedInstance {
            primary_offline: offline,
            primary_known: self.known.contains_key(&instance.primary),
            on_primary: on_primary.map_or(ObservedGuest::Absent, |said| said.seen),
            elsewhere: self.elsewhere(instance).next().is_some(),
        };
        status_of(instance, seen)
    }
}

fn guest_seen(state: v1::RunState) -> ObservedGuest {
    match state {
        v1::RunState::Running => ObservedGuest::Running,
        v1::RunState::Paused => ObservedGuest::Paused,
        v1::RunState::ShutDown => ObservedGuest::ShutDown,
        v1::RunState::Crashed => ObservedGuest::Crashed,
        v1::RunState::Stopped | v1::RunState::HostShutdown | v1::RunState::Unspecified => {
            ObservedGuest::Absent
        }
    }
}
