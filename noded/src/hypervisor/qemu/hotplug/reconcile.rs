//! Removes the devices that QEMU does not have from a guest's specification.

use std::{sync::Arc, time::Duration};

use muster_host::error_chain;
use tokio::{
    sync::broadcast::{Receiver, error::RecvError},
    time::sleep,
};

use super::{
    Devices, disks, growth, nics,
    release::DELETED,
    requests::{self, Request},
    resize,
};
use crate::{
    hypervisor::{
        HypervisorError,
        qemu::{
            argv::{self, layout},
            block::{disk_limits, graph, stack::Stack},
            devices::{balloon, pinning},
            guests::guest::Guest,
        },
    },
    qmp::{Event, Qmp, command},
};

/// Pause after a failure, and before the next connection is awaited.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Keeps the specification true when the guest releases a device after the call has given up. Ends with the guest.
pub(in super::super) async fn watch(guest: Arc<Guest>) {
    let mut last_error = String::new();
    while let Some(client) = guest.qmp().await {
        let followed = tokio::select! {
            followed = follow(&guest, &client) => followed,
            () = guest.ended() => return,
        };
        let error = followed.err().map(|error| error_chain(&error)).unwrap_or_default();
        drop(client);
        sleep(RETRY_PAUSE).await;
        if !error.is_empty() && error != last_error && !guest.has_ended() {
            tracing::warn!(guest = %guest.instance, error, "cannot compare a guest's devices with its record");
        }
        last_error = error;
    }
}

/// Reconciles now and after each deletion, until the connection ends.
async fn follow(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    let mut events = client.events();
    loop {
        let before = guest.spec();
        let reconciled = reconcile(&Devices::lock(guest, client).await).await;
        if guest.spec() != before {
            (guest.changed)();
        }
        reconciled?;
        tokio::select! {
            () = next_deletion(&mut events) => {}
            () = client.ended() => return Ok(()),
        }
    }
}

async fn next_deletion(events: &mut Receiver<Event>) {
    loop {
        match events.recv().await {
            Ok(event) if event.name != DELETED => {}
            Ok(_) | Err(RecvError::Lagged(_)) => return,
            Err(RecvError::Closed) => std::future::pending().await,
        }
    }
}

/// Forgets the devices that QEMU does not have, and completes the replacement of NICs that the guest has released.
/// Also ends an interrupted growth, and limits the devices that were added.
pub(super) async fn reconcile(devices: &Devices<'_>) -> Result<(), HypervisorError> {
    if devices.guest.spec().is_none() {
        return Ok(());
    }
    growth::recover(devices).await?;
    resize::forget_missing(devices).await?;
    forget_missing(devices).await?;
    let (files, spec) = (&devices.guest.files, devices.spec()?);
    if spec.hv.has_balloon() {
        let _only_for_the_report = balloon::read(devices.guest, devices.client).await;
    }
    if let Some(store) = spec.tpm_store() {
        let stack = Stack::lock(devices.guest, devices.client).await;
        stack.restore_tpm_root(&disks::node(devices, store.volume.name).await?).await?;
    }
    let is_released = |(id, _): &(_, Request)| spec.nics.iter().all(|nic| nic.id != *id);
    for (id, request) in requests::read(files)?.into_iter().filter(is_released) {
        if let Request::Replace { index, nic } = request
            && let Err(error) = nics::plug(devices, index, &nic).await
        {
            let error = error_chain(&error);
            tracing::error!(guest = %spec.uuid, error, "cannot replace a NIC that a guest has released");
            forget_missing(devices).await?;
        }
        requests::set(files, id, None)?;
    }
    enforce_limits(devices.guest, devices.client).await
}

/// Applies the limits that QEMU's command line cannot express. It costs a guest without any nothing.
pub(in super::super) async fn enforce_limits(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    let Some(spec) = guest.spec() else { return Ok(()) };
    disk_limits::enforce(guest, client, &spec).await?;
    pinning::enforce(guest, client, &spec.hv.cpu_mask).await
}

/// Deletes the back ends that have no device, and then removes their devices from the specification.
pub(super) async fn forget_missing(devices: &Devices<'_>) -> Result<(), HypervisorError> {
    let spec = devices.spec()?;
    let mut layout = layout::of(&spec);
    for (_, id) in argv::nics::gaps(&spec, &layout) {
        let _deleted_before = devices.client.run(command::netdev_del(&id)).await;
    }
    let (ids, open) = (devices.ids().await?, graph::disks(devices.guest, devices.client).await?);
    let lacks_device = |volume| open.iter().any(|node| node.is(volume) && !node.has_device);
    let attached = argv::disks::attached(&spec).map(|(disk, _)| disk.volume.name);
    let volumes: Vec<_> = attached.filter(|volume| lacks_device(*volume)).collect();
    let mut missing_nics = Vec::new();
    for nic in &spec.nics {
        let placement = layout::placement(&layout, nic.id);
        if !ids.contains(&argv::nics::device_id(placement)) {
            nics::delete_backend(devices, &spec, placement).await?;
            layout.taps.remove(&nic.id);
            missing_nics.push(nic.id);
        }
    }
    if volumes.is_empty() && missing_nics.is_empty() {
        return Ok(());
    }
    devices.save(|spec| {
        spec.layout = Some(Box::new(layout.clone()));
        spec.nics.retain(|nic| !missing_nics.contains(&nic.id));
        spec.disks
            .iter_mut()
            .filter(|disk| volumes.contains(&disk.volume.name))
            .for_each(|disk| disk.slot = None);
    })
}
