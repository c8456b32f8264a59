//! The calls of a move from Ganeti in the model.

use muster_core::{calls::GanetiCall, names::NodeName};

use super::{File, World};

const IMPORTED: &str = "imported";

impl World {
    pub(super) fn apply_ganeti(&mut self, node: &NodeName, call: &GanetiCall) -> Result<(), String> {
        match call {
            GanetiCall::Take { .. } => {
                for volume in call.describe().volumes {
                    let new = File {
                        size_mib: volume.info.ok_or("no size")?.size_mib,
                        content: IMPORTED.to_owned(),
                    };
                    self.disks
                        .entry(self.at(node, volume.name))
                        .or_insert(self.returned.remove(&volume.name).unwrap_or(new));
                }
            }
            GanetiCall::Return { .. } => {
                for volume in call.describe().volumes {
                    let file = self
                        .disks
                        .remove(&self.at(node, volume.name))
                        .filter(|file| file.content != IMPORTED);
                    self.returned.extend(file.map(|file| (volume.name, file)));
                }
            }
            GanetiCall::Receive { guest } => {
                self.open_volumes(node, guest)?;
                self.guests.insert((node.clone(), guest.uuid));
            }
            GanetiCall::Abort { instance, .. } => {
                self.guests.remove(&(node.clone(), *instance));
                self.open.remove(&(node.clone(), *instance));
            }
            GanetiCall::Restore { record, .. } => {
                assert!(self.guests.iter().all(|(_, it)| *it != record.uuid), "it would run twice")
            }
            GanetiCall::Verify { .. }
            | GanetiCall::Retire { .. }
            | GanetiCall::Resync { .. }
            | GanetiCall::Probe { .. }
            | GanetiCall::Discard { .. }
            | GanetiCall::Unlink { .. } => {}
        }
        Ok(())
    }
}
