//! The model of guests: their run states, devices, writes and migrations.

use std::collections::BTreeMap;

use muster_core::{
    calls::{DiskMove, HotplugChange, MigrationCall, Output},
    spec::{DiskSpec, GuestSpec},
};
use uuid::Uuid;

use super::Holdings;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RunState {
    Running,
    Paused,
    /// The target of a migration, until it is resumed.
    Incoming,
    /// The paused source of a migration.
    Sent,
    /// Paused, with identical old and new volumes.
    Moving(DiskMove),
}

/// A volume that a guest has open.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OpenVolume {
    disk: Uuid,
    has_device: bool,
}

#[derive(Debug, Clone)]
pub(crate) struct Guest {
    pub(crate) volumes: BTreeMap<Uuid, OpenVolume>,
    pub(crate) state: RunState,
}

impl Guest {
    pub(super) fn new(spec: &GuestSpec, state: RunState) -> Self {
        let open =
            |it: &DiskSpec| (it.volume.name, OpenVolume { disk: it.id, has_device: it.slot.is_some() });
        Guest { volumes: spec.disks.iter().map(open).collect(), state }
    }
}

impl Holdings {
    /// Has every running guest write to each of its disks. Returns the disks that lacked their previous write, each with a
    /// description.
    pub(crate) fn run_guests(&mut self) -> Vec<(Uuid, String)> {
        let (mut storage, node, mut lost) = (self.storage.borrow_mut(), &self.node, Vec::new());
        let running = self.guests.values().filter(|guest| guest.state == RunState::Running);
        for (name, open) in running.flat_map(|guest| &guest.volumes).filter(|(_, open)| open.has_device) {
            let Some(volume) = storage.volumes.get(name).filter(|it| it.fenced.as_ref() != Some(node)) else {
                continue;
            };
            let found = volume.content;
            if let Some(newest) = storage.newest.get(&open.disk).filter(|newest| **newest != found) {
                lost.push((
                    open.disk,
                    format!("a guest on {node} finds {found:?} in {name}, not {newest:?}"),
                ));
            }
            let content = storage.acknowledge(open.disk);
            storage.volumes.entry(*name).and_modify(|volume| volume.content = content);
            for (replica, mirror) in self.mirrors.iter_mut().filter(|(_, it)| it.runs && it.source == *name) {
                match storage.volumes.get_mut(replica).filter(|it| it.is_served_to(node)) {
                    Some(replica) if replica.content == found => replica.content = content,
                    // A write does not repair a replica that was wrongly taken to be identical.
                    Some(_) => {}
                    None => mirror.runs = false,
                }
            }
        }
        lost
    }

    pub(super) fn guest(&mut self, instance: Uuid) -> Result<&mut Guest, String> {
        self.guests.get_mut(&instance).ok_or_else(|| format!("guest {instance} does not run"))
    }

    /// Opens a guest's volumes as a new client of their pools.
    pub(super) fn attach(&self, guest: &GuestSpec) -> Result<(), String> {
        for disk in &guest.disks {
            self.storage.borrow_mut().on(&self.node, disk.volume.name)?.fenced.take_if(|it| *it == self.node);
        }
        Ok(())
    }

    pub(super) fn start_paused(&mut self, guest: &GuestSpec) -> Result<(), String> {
        self.attach(guest)?;
        self.guests.entry(guest.uuid).or_insert_with(|| Guest::new(guest, RunState::Paused));
        Ok(())
    }

    pub(super) fn resume(&mut self, instance: Uuid) -> Result<(), String> {
        let can_run = match self.guest(instance)?.state {
            RunState::Running | RunState::Paused => true,
            RunState::Incoming => self.storage.borrow_mut().migrated.remove(&instance),
            RunState::Sent | RunState::Moving(_) => false,
        };
        if !can_run {
            return Err(format!("guest {instance} is migrating"));
        }
        self.guest(instance)?.state = RunState::Running;
        Ok(())
    }

    pub(super) fn stop(&mut self, instance: Uuid) {
        self.end_mirrors(instance);
        if self.guests.remove(&instance).is_some() {
            self.captures.remove(&instance);
        }
    }

    pub(super) fn hotplug(&mut self, instance: Uuid, change: &HotplugChange) -> Result<(), String> {
        let Some(guest) = self.guests.get_mut(&instance) else { return Ok(()) };
        match change {
            HotplugChange::PlugDisk { disk } => {
                guest.volumes.get_mut(&disk.volume.name).ok_or("the volume is not open")?.has_device = true;
            }
            HotplugChange::UnplugDisk { volume } => {
                guest.volumes.entry(*volume).and_modify(|open| open.has_device = false);
            }
            HotplugChange::GrowDisk { .. }
            | HotplugChange::Adjust { .. }
            | HotplugChange::PlugNic { .. }
            | HotplugChange::UnplugNic { .. } => {}
        }
        Ok(())
    }

    pub(super) fn open(&mut self, instance: Uuid, disk: &DiskSpec) -> Result<(), String> {
        let Some(guest) = self.guests.get_mut(&instance) else { return Ok(()) };
        self.storage.borrow_mut().on(&self.node, disk.volume.name)?;
        guest.volumes.entry(disk.volume.name).or_insert(OpenVolume { disk: disk.id, has_device: false });
        Ok(())
    }

    pub(super) fn close(&mut self, instance: Uuid, volume: Uuid) -> Result<(), String> {
        let Some(guest) = self.guests.get_mut(&instance) else { return Ok(()) };
        if guest.volumes.get(&volume).is_some_and(|open| open.has_device) {
            return Err(format!("the guest has a device for disk {volume}"));
        }
        guest.volumes.remove(&volume);
        Ok(())
    }

    pub(super) fn apply_migration(&mut self, call: &MigrationCall) -> Result<Output, String> {
        let (instance, mut output) = (call.instance(), Output::default());
        let state = self.guests.get(&instance).map(|guest| guest.state.clone());
        match call {
            MigrationCall::Machine { .. } => self.guest(instance).map(drop)?,
            MigrationCall::Receive { .. } if state.as_ref().is_some_and(|it| *it != RunState::Incoming) => {
                return Err(format!("guest {instance} already runs here"));
            }
            MigrationCall::Receive { guest, .. } => {
                self.receive(guest)?;
                output.ports.insert(instance, 4444);
            }
            MigrationCall::Send { .. } if state == Some(RunState::Sent) => {}
            MigrationCall::Send { port, sees_disks, shared, .. } => {
                port.ok_or("no node awaits the guest")?;
                let guest = self.guests.get(&instance).filter(|it| it.state == RunState::Running);
                let mut volumes = guest.ok_or("the guest does not run")?.volumes.keys();
                if !sees_disks && !volumes.all(|it| shared.contains(it) || self.is_mirrored(*it)) {
                    return Err("a disk has no mirror that is in sync".to_owned());
                }
                self.end_mirrors(instance);
                self.guest(instance)?.state = RunState::Sent;
            }
            MigrationCall::Finish { .. } if state == Some(RunState::Sent) => {
                self.stop(instance);
                self.storage.borrow_mut().migrated.insert(instance);
            }
            MigrationCall::Finish { .. } => {
                self.storage.borrow().migrated.get(&instance).ok_or("the guest was not sent")?;
            }
            MigrationCall::Cancel { .. } if state == Some(RunState::Sent) => {
                self.guest(instance)?.state = RunState::Running;
            }
            MigrationCall::Cancel { .. } => {}
        }
        Ok(output)
    }

    fn receive(&mut self, guest: &GuestSpec) -> Result<(), String> {
        self.attach(guest)?;
        let mut storage = self.storage.borrow_mut();
        for disk in guest.disks.iter().filter(|it| it.volume.is_shared() && !it.volume.pool.is_built_in()) {
            let volume = storage.on(&self.node, disk.volume.name)?;
            if !volume.has_shared_access && volume.served.is_none() {
                return Err(format!("another node has exclusive access to {}", disk.volume.name));
            }
        }
        storage.migrated.remove(&guest.uuid);
        self.guests.insert(guest.uuid, Guest::new(guest, RunState::Incoming));
        Ok(())
    }
}
