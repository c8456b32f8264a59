//! Plugs, unplugs and grows the devices of a running guest.
//!
//! A migration builds its target from the saved specification, which must therefore list exactly QEMU's devices. A device is
//! saved before it is plugged in, and is removed from the specification only after QEMU has lost it. So the specification
//! can only have too many, and [`reconcile`] repairs that: after a failure, after a crash of the daemon, and when the guest
//! releases a device later than it was given time for.

mod disks;
mod growth;
mod media;
mod nics;
mod reconcile;
mod release;
mod requests;
mod resize;

use std::{
    fs::File,
    io::{self, Write},
    sync::Arc,
};

use muster_core::{
    calls::{Adjustment, HotplugChange},
    spec::GuestSpec,
};
use tokio::sync::MutexGuard;

use self::reconcile::reconcile;
use super::{
    block::{disk_limits, volumes::Volumes},
    devices::balloon,
    guests::guest::{Guest, ask, status},
    state::files::file_error,
};
use crate::{
    cancel::Cancel,
    hypervisor::{HotplugError, HypervisorError, hotplug_rules::Action},
    qmp::{
        Qmp,
        command::{self, Command},
        reply::VmStatus,
    },
    seed,
};

pub(super) use self::reconcile::{enforce_limits, watch};

/// Exclusive access to a guest's devices.
struct Devices<'a> {
    guest: &'a Guest,
    client: &'a Qmp,
    _locked: MutexGuard<'a, ()>,
}

impl<'a> Devices<'a> {
    /// Waits for the previous holder, all of whose waits have a timeout.
    async fn lock(guest: &'a Guest, client: &'a Qmp) -> Self {
        Devices { guest, client, _locked: guest.devices_turn.lock().await }
    }

    async fn ask<R>(&self, command: Command<R>) -> Result<R, HypervisorError> {
        ask(self.guest, self.client, command).await
    }

    /// Lists the ids of QEMU's devices.
    async fn ids(&self) -> Result<Vec<String>, HypervisorError> {
        let listed = self.ask(command::qom_list("/machine/peripheral")).await?;
        Ok(listed.into_iter().map(|device| device.name).collect())
    }

    fn spec(&self) -> Result<Arc<GuestSpec>, HotplugError> {
        self.guest.spec().ok_or(HotplugError::NoRecord)
    }

    /// Changes the specification, and saves it if it differs.
    fn save(&self, change: impl Fn(&mut GuestSpec)) -> Result<(), HypervisorError> {
        let before = self.spec()?;
        let mut after = GuestSpec::clone(&before);
        change(&mut after);
        if after == *before {
            return Ok(());
        }
        if after.nics != before.nics {
            self.rewrite_seed(&after)
                .map_err(|source| file_error("write", &self.guest.files.seed, source))?;
        }
        // A volume may have been opened meanwhile.
        let saved = self.guest.change_spec(change);
        saved.map_err(|source| file_error("write", &self.guest.files.record, source))
    }

    /// Updates the NICs in the cloud-init seed, which the guest reads when it reboots, and which a migration's target builds
    /// from the specification. The file is overwritten in place, because QEMU has it open; its size is constant.
    fn rewrite_seed(&self, spec: &GuestSpec) -> io::Result<()> {
        let Some(content) = &spec.cloud_init else { return Ok(()) };
        File::options().write(true).open(&self.guest.files.seed)?.write_all(&seed::image(spec, content)?)
    }
}

pub(super) async fn change_devices(
    volumes: &Volumes,
    guest: &Guest,
    change: &HotplugChange,
    cancel: &Cancel,
) -> Result<(), HypervisorError> {
    let client = guest.control().await?;
    let devices = Devices::lock(guest, &client).await;
    reconcile(&devices).await?;
    let changed = change_locked(volumes, &devices, change, cancel).await;
    let reconciled = reconcile(&devices).await;
    (guest.changed)();
    changed.and(reconciled)
}

async fn change_locked(
    volumes: &Volumes,
    devices: &Devices<'_>,
    change: &HotplugChange,
    cancel: &Cancel,
) -> Result<(), HypervisorError> {
    let spec = devices.spec()?;
    if requests::note(&devices.guest.files, &spec, change)? == requests::Call::Undo {
        return Ok(());
    }
    let action = Action::of(&spec, change)?;
    if action.involves_guest() && status(devices.guest, devices.client).await? != VmStatus::Running {
        return Err(HotplugError::Paused.into());
    }
    match action {
        Action::Record => {}
        Action::Adjust(Adjustment::DiskLimits { disk, params }) => {
            disk_limits::set(devices.guest, devices.client, &spec, *disk, params).await?;
        }
        Action::Adjust(&Adjustment::Vcpus(count)) => resize::add_vcpus(devices, count, cancel).await?,
        Action::Adjust(&Adjustment::Memory(mib)) => resize::add_memory(devices, mib, cancel).await?,
        Action::Adjust(&Adjustment::Balloon(mib)) => {
            balloon::set(devices.guest, devices.client, mib, cancel).await?
        }
        Action::Adjust(Adjustment::Cdrom(medium)) => media::change(devices, &volumes.images, medium).await?,
        Action::PlugDisk(disk) => disks::plug(volumes, devices, disk).await?,
        Action::UnplugDisk(disk) => disks::unplug(devices, disk, cancel).await?,
        Action::GrowDisk { volume, size_mib } => disks::grow(volumes, devices, volume, size_mib).await?,
        Action::PlugNic { index, nic } => nics::plug(devices, index, nic).await?,
        Action::UnplugNic(nic) => return nics::unplug(devices, nic, cancel).await,
        Action::RewireNic { index, old, new } => nics::rewire(&spec, index, old, new).await?,
        Action::ReplaceNic { index, old, new } => nics::replace(devices, index, old, new, cancel).await?,
    }
    devices.save(|spec| change.apply(spec))
}
