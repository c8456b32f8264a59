//! Changes that wait for a guest's next start.

use super::{GuestSpec, NicSpec};
use crate::{
    cloud_init::CloudInit,
    params::{Applies, HvParams, Params, Support},
};

/// A difference between a running guest and its configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingChange {
    /// Named like a list field: `be/maxmem`, `hv/cpu_type`, `disk/3`, `nic/1` or `nic.link/0`.
    pub field: String,
    /// `absent` for a device that the guest does not have.
    pub running: String,
    pub configured: String,
}

fn change(field: String, running: &str, configured: &str) -> Option<PendingChange> {
    (running != configured).then(|| PendingChange {
        field,
        running: running.into(),
        configured: configured.into(),
    })
}

fn of_params<T: Params>(running: &T, configured: &T, field: impl Fn(&str) -> String) -> Vec<PendingChange> {
    let rows = running.entries().zip(configured.values());
    let rows = rows
        .filter(|((def, _), _)| matches!(def.support, Support::Honoured(Applies::AtStart | Applies::Live)));
    rows.filter_map(|((def, running), configured)| change(field(def.name), &running, &configured)).collect()
}

fn of_nic(index: usize, running: &NicSpec, configured: &NicSpec) -> Vec<PendingChange> {
    let field = |name: &str| format!("nic.{name}/{index}");
    let ip = |nic: &NicSpec| nic.ip.map(|ip| ip.to_string()).unwrap_or_default();
    let mut changes = of_params(&running.params, &configured.params, field);
    changes.extend(change(field("mac"), &running.mac.to_string(), &configured.mac.to_string()));
    // The node uses the address only when it sets up a tap device. Releases before 0.2.0 did not record it.
    let is_unknown = running.slot.port().is_none() && running.ip.is_none();
    if running.params.mode.has_tap() && !is_unknown {
        changes.extend(change(field("ip"), &ip(running), &ip(configured)));
    }
    changes
}

fn of_seed(running: Option<&CloudInit>, configured: Option<&CloudInit>) -> Option<PendingChange> {
    let field = "cloud_init".to_owned();
    if let (Some(running), Some(configured)) = (running, configured)
        && running.id == configured.id
        && running.has_other_keys(configured)
    {
        return change(field, "previous SSH keys", "new SSH keys");
    }
    let id = |seed: Option<&CloudInit>| seed.map_or("absent".to_owned(), |seed| seed.id.to_string());
    change(field, &id(running), &id(configured))
}

impl GuestSpec {
    /// Lists what a start with the `configured` specification would change about this running guest.
    pub fn pending(&self, configured: &GuestSpec) -> Vec<PendingChange> {
        let mut changes = of_params(&self.be, &configured.be, |name| format!("be/{name}"));
        let [cdrom_image_path, cdrom2_image_path] = self.cdroms();
        let hv = HvParams { cdrom_image_path, cdrom2_image_path, ..self.hv.clone() };
        changes.extend(of_params(&hv, &configured.hv, |name| format!("hv/{name}")));
        // Naming the accelerator that `auto` has chosen changes nothing.
        if self.machine.as_ref().is_some_and(|machine| machine.accel == configured.hv.accel) {
            changes.retain(|change| change.field != "hv/accel");
        }
        changes.extend(of_seed(self.cloud_init.as_ref(), configured.cloud_init.as_ref()));
        for (index, disk) in configured.data_disks().enumerate() {
            match self.disks.iter().find(|running| running.id == disk.id && running.slot.is_some()) {
                Some(running) => {
                    changes.extend(of_params(&running.params, &disk.params, |name| {
                        format!("disk.{name}/{index}")
                    }));
                    let sizes = [running.size_mib, disk.size_mib].map(|mib| mib.to_string());
                    changes.extend(change(format!("disk.size/{index}"), &sizes[0], &sizes[1]));
                }
                None => changes.extend(change(format!("disk/{index}"), "absent", "present")),
            }
        }
        for (index, nic) in configured.nics.iter().enumerate() {
            match self.nics.iter().find(|running| running.id == nic.id) {
                Some(running) => changes.extend(of_nic(index, running, nic)),
                None => changes.extend(change(format!("nic/{index}"), "absent", "present")),
            }
        }
        let removed =
            self.nics.iter().filter(|running| configured.nics.iter().all(|nic| nic.id != running.id));
        changes.extend(removed.filter_map(|nic| change(format!("nic/{}", nic.mac), "present", "absent")));
        changes
    }
}
