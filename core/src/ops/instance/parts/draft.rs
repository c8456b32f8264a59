//! An instance whose devices are being added or changed, and the rules that disks and NICs share. `disks`, `nics` and
//! `conversion` add the changes themselves.

use std::net::IpAddr;

use uuid::Uuid;

use crate::{
    devices::{Device, DeviceName, Mac, Slot},
    model::{Cluster, Instance},
    names::NodeName,
    ops::{CheckInput, Refusal, SubmitContext, common::plan_parts},
    storage::VolumeRequest,
};

/// An instance in the course of one job's changes.
pub(crate) struct Draft<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) context: &'a SubmitContext,
    /// The position of the next UUID or MAC address to derive from the seed.
    position: usize,
    pub(crate) instance: Instance,
    /// The node that has the replicas after the job.
    pub(crate) secondary: Option<NodeName>,
    /// The storage of new disks that name none.
    pub(crate) storage: VolumeRequest,
    /// Addresses that the job assigns explicitly, so that `ip=pool` must skip them.
    pub(crate) reserved: Vec<IpAddr>,
    pub(crate) warnings: Vec<String>,
}

impl<'a> Draft<'a> {
    pub(crate) fn new(given: CheckInput<'a>, instance: Instance, secondary: Option<NodeName>) -> Self {
        Draft {
            cluster: given.cluster,
            context: given.context,
            position: plan_parts::FILES,
            storage: instance
                .disks
                .first()
                .map(|disk| VolumeRequest::beside(&disk.volume))
                .unwrap_or_default(),
            instance,
            secondary,
            reserved: Vec::new(),
            warnings: Vec::new(),
        }
    }

    fn next_position(&mut self) -> usize {
        self.position += 1;
        self.position - 1
    }

    pub(crate) fn fresh_uuid(&mut self) -> Uuid {
        self.context.uuid(self.next_position())
    }

    pub(crate) fn fresh_mac(&mut self) -> Mac {
        self.context.mac(self.next_position())
    }

    /// Adds a warning, unless another device has caused the same one.
    pub(crate) fn warn(&mut self, warning: String) {
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// Returns the instance and the warnings. Addresses are compared only now, so that one job can swap those of two NICs.
    pub(crate) fn finish(mut self) -> Result<(Instance, Vec<String>), Refusal> {
        self.instance.derive_template();
        let nics = &self.instance.nics;
        for (second, nic) in nics.iter().enumerate() {
            for (first, other) in nics.iter().enumerate().take(second) {
                let ip = nic.ip.map(|ip| ip.to_canonical());
                let ip = ip.filter(|ip| other.ip.is_some_and(|other| other.to_canonical() == *ip));
                let mac = (nic.mac == other.mac).then(|| format!("MAC address {}", nic.mac));
                if let Some(shared) = mac.or(ip.map(|ip| format!("address {ip}"))) {
                    return Err(Refusal::invalid(format!(
                        "NICs {first} and {second} cannot both have the {shared}"
                    )));
                }
            }
        }
        Ok((self.instance, self.warnings))
    }
}

/// Returns the index and the slot of a new device. `others` are the devices of the other kind.
pub(crate) fn place<D: Device>(
    devices: &[D],
    others: &[impl Device],
    index: Option<usize>,
    count_max: usize,
) -> Result<(usize, Slot), Refusal> {
    let (kind, count) = (D::KIND, devices.len());
    if count >= count_max {
        return Err(Refusal::invalid(format!("an instance can have at most {count_max} {kind}s")));
    }
    let index = index.unwrap_or(count);
    if index > count {
        return Err(Refusal::invalid(format!(
            "a new {kind} cannot have the index {index}: expected 0 to {count}, or -1"
        )));
    }
    let peers: Vec<Slot> = devices.iter().map(Device::slot).collect();
    let others: Vec<Slot> = others.iter().map(Device::slot).collect();
    Ok((index, Slot::free(&peers, &others).expect("a guest has more ports than disks and NICs")))
}

/// Refuses a name for the device at `index` that another device of its kind has.
pub(crate) fn name_free<D: Device>(
    devices: &[D],
    index: usize,
    name: Option<&DeviceName>,
) -> Result<(), Refusal> {
    let Some(name) = name else { return Ok(()) };
    if devices.iter().enumerate().any(|(other, device)| other != index && device.name() == Some(name)) {
        return Err(Refusal::invalid(format!(
            "another {} of the instance already has the name {name}",
            D::KIND
        )));
    }
    Ok(())
}
