//! The master's calls for maintenance and rolls: waits, scripts that reboot a host, and the handover of the master role.

use muster_core::{
    calls::{Call, CallAnswer, HostCall, Output},
    names::NodeName,
};

use super::{check::Checker, event::Event, mutation::Mutation, process::node_id, world::Simulation};

impl Simulation {
    pub(crate) fn host_call(&mut self, call: &HostCall) -> CallAnswer {
        let silent = |node: &NodeName| CallAnswer::Failed(format!("{node} does not answer"));
        let is_silent = |node: &NodeName| !self.nodes[node_id(node)].reachable();
        let boot_of = |node: &NodeName| Some(self.nodes[node_id(node)].host_boot.to_string());
        let done = CallAnswer::Done(Output::default());
        match call {
            HostCall::CheckSilent { .. } | HostCall::AwaitFreeze { .. } => {
                unreachable!("only `recovery` loses nodes")
            }
            HostCall::CheckScripts { nodes } => nodes.iter().find(|it| is_silent(it)).map_or(done, silent),
            // A new master repeats the call, and finds that the host has rebooted.
            HostCall::RunScripts { node, boot_id, .. } if boot_id.is_some() && *boot_id != boot_of(node) => {
                done
            }
            HostCall::AwaitReady { node, .. } | HostCall::RunScripts { node, .. } if is_silent(node) => {
                silent(node)
            }
            HostCall::AwaitReady { node, .. } => {
                CallAnswer::Done(Output { boot_id: boot_of(node), ..Output::default() })
            }
            HostCall::RunScripts { node, expect_reboot, .. } => {
                let master = self.nodes[self.master].name.clone();
                self.check_emptied(if self.context.mutated(Mutation::RollsAnotherNode) {
                    &master
                } else {
                    node
                });
                if *expect_reboot {
                    self.crash_machine(node_id(node));
                    self.node_starts(node_id(node));
                }
                done
            }
        }
    }

    /// Checks that the scripts of a roll endanger no guest.
    fn check_emptied(&mut self, node: &NodeName) {
        let Some(cluster) = self.process.as_ref().and_then(|process| process.cluster.as_ref()) else {
            return;
        };
        let guests = &self.nodes[node_id(node)].holdings.guests;
        let is_wanted = |uuid| cluster.instances.values().any(|it| it.uuid == uuid && it.up);
        let is_left_over = |uuid| {
            let mut undos = self.tracks.failed_undos.values().flatten();
            undos.any(|it| matches!(it, Call::Node(_, call) if call.object() == Some(uuid)))
        };
        if cluster.roll.as_ref().is_some_and(|roll| !roll.ignore_unmovable)
            && let Some(guest) = guests.keys().find(|it| is_wanted(**it) && !is_left_over(**it))
        {
            self.context.violate(Checker::RolledNodeIsEmpty, format!("{node} is rolled under guest {guest}"));
        }
    }

    /// Ends the master, and starts its successor on another host. The successor repeats the call.
    pub(crate) fn hand_over(&mut self, to: &NodeName) {
        self.context.log(|| format!("the master hands over to {to}"));
        (self.process, self.master) = (None, node_id(to));
        self.hear_replies();
        self.context.after(50, Event::MasterStarts);
    }
}
