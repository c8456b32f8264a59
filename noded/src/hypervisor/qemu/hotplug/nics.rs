//! Plugs, unplugs, rewires and replaces NICs.

use std::os::fd::{AsFd, OwnedFd};

use muster_core::{
    params::Accel,
    spec::{GuestSpec, NicSpec, Placement},
};
use muster_host::error_chain;

use super::{
    Devices,
    reconcile::forget_missing,
    release::release,
    requests::{self, Request},
};
use crate::{
    cancel::Cancel,
    hypervisor::{
        HotplugError, HypervisorError,
        hotplug_rules::nic_label,
        qemu::argv::{
            layout,
            nics::{self, TapFds},
        },
    },
    network::{self, Routing, Tap},
    qmp::{QmpError, command},
};

/// The parts of the names under which QEMU receives descriptors.
const QUEUE: &str = "queue";
const VHOST: &str = "vhost";

fn fd_name(placement: Placement, kind: &str, number: u32) -> String {
    format!("{}-{kind}{number}", nics::backend_id(placement))
}

/// Creates and connects the tap device of a NIC, if it has one.
async fn connect(
    guest: &GuestSpec,
    index: usize,
    nic: &NicSpec,
    routing: Routing,
) -> Result<Option<Tap>, HypervisorError> {
    if !nic.params.mode.has_tap() {
        return Ok(None);
    }
    let accel = guest.machine.as_ref().map_or(Accel::Tcg, |machine| machine.accel);
    let (queues, vhost) = (nics::queues(&guest.hv), nics::vhost(&guest.hv, accel, nic, None));
    Ok(Some(network::connect(guest, index, nic, queues, vhost, routing).await?))
}

pub(super) async fn plug(devices: &Devices<'_>, index: usize, nic: &NicSpec) -> Result<(), HypervisorError> {
    network::check_ssh_ports([nic]).map_err(HotplugError::SshPort)?;
    let tap = connect(&*devices.spec()?, index, nic, Routing::Now).await?;
    add(devices, index, nic, tap).await
}

/// Saves a NIC, and gives QEMU its back end and its device. After a failure, [`forget_missing`] removes what is left.
async fn add(
    devices: &Devices<'_>,
    index: usize,
    nic: &NicSpec,
    tap: Option<Tap>,
) -> Result<(), HypervisorError> {
    let spec = devices.spec()?;
    let mut layout = layout::with_nic(&spec, nic)?;
    if let Some(tap) = &tap {
        tap.record(nic, &mut layout);
    }
    let placement = layout::placement(&layout, nic.id);
    devices.save(|spec| {
        spec.layout = Some(Box::new(layout.clone()));
        spec.nics.insert(index.min(spec.nics.len()), nic.clone());
    })?;
    let fds = match tap {
        Some(tap) => Some(TapFds {
            queues: pass(devices, placement, QUEUE, &tap.queues).await?,
            vhost: pass(devices, placement, VHOST, &tap.vhost).await?,
        }),
        None => None,
    };
    devices.ask(command::netdev_add(nics::backend(nic, placement, fds.as_ref()))).await?;
    devices.ask(command::device_add(nics::device(&spec, nic, placement, fds.as_ref()))).await
}

/// Passes descriptors to QEMU, and returns their names.
async fn pass(
    devices: &Devices<'_>,
    placement: Placement,
    kind: &str,
    fds: &[OwnedFd],
) -> Result<Vec<String>, HypervisorError> {
    let mut names = Vec::new();
    for (fd, number) in fds.iter().zip(0..) {
        let name = fd_name(placement, kind, number);
        devices
            .client
            .pass_fd(&name, fd.as_fd())
            .await
            .map_err(|error| devices.guest.control_error(&error))?;
        names.push(name);
    }
    Ok(names)
}

/// Deletes a back end, and closes the descriptors that were passed for it and not used. Either may be missing.
pub(super) async fn delete_backend(
    devices: &Devices<'_>,
    guest: &GuestSpec,
    placement: Placement,
) -> Result<(), HypervisorError> {
    let names =
        (0..nics::queues(&guest.hv)).flat_map(|n| [QUEUE, VHOST].map(|kind| fd_name(placement, kind, n)));
    let mut commands: Vec<_> = names.map(|name| command::closefd(&name)).collect();
    commands.push(command::netdev_del(&nics::backend_id(placement)));
    for command in commands {
        match devices.client.run(command).await {
            Ok(_) | Err(QmpError::Refused { .. }) => {}
            Err(error) => return Err(devices.guest.control_error(&error)),
        }
    }
    Ok(())
}

pub(super) async fn unplug(
    devices: &Devices<'_>,
    nic: &NicSpec,
    cancel: &Cancel,
) -> Result<(), HypervisorError> {
    let id = nics::device_id(layout::placement(&layout::of(&*devices.spec()?), nic.id));
    release(devices, &id, nic_label(nic), cancel).await?;
    forget_missing(devices).await
}

pub(super) async fn rewire(
    guest: &GuestSpec,
    index: usize,
    old: &NicSpec,
    new: &NicSpec,
) -> Result<(), HypervisorError> {
    let tap =
        network::tap_name(guest, old).ok_or_else(|| HotplugError::UnknownTap { device: nic_label(old) })?;
    Ok(network::reconnect(guest, index, &tap, old, new).await?)
}

/// Replaces a NIC's device. The new back end is prepared first, so that a mistake in it leaves the old device alone.
pub(super) async fn replace(
    devices: &Devices<'_>,
    index: usize,
    old: &NicSpec,
    new: &NicSpec,
    cancel: &Cancel,
) -> Result<(), HypervisorError> {
    let files = &devices.guest.files;
    let replace_with = |nic: &NicSpec| {
        requests::set(files, nic.id, Some(Request::Replace { index, nic: Box::new(nic.clone()) }))
    };
    if old.params.mode.has_tap() || old.params.ssh_port != new.params.ssh_port {
        network::check_ssh_ports([new]).map_err(HotplugError::SshPort)?;
    }
    // The old device needs its route until it is released.
    let tap = connect(&*devices.spec()?, index, new, Routing::Deferred).await?;
    replace_with(new)?;
    unplug(devices, old, cancel).await?;
    if let Err(error) = add(devices, index, new, tap).await {
        // The reconciliation after the call plugs the old one in again.
        if let Err(unsaved) = replace_with(old) {
            tracing::warn!(guest = %devices.guest.instance, error = error_chain(&unsaved), "cannot restore a NIC");
        }
        return Err(error);
    }
    requests::set(files, new.id, None)?;
    Ok(network::add_deferred_route(&*devices.spec()?, index, new).await?)
}
