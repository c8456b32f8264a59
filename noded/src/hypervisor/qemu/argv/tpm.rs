//! The TPM of a guest, and the monitor and block node through which its relay stores the state.

use std::os::fd::RawFd;

use muster_core::spec::GuestSpec;
use serde_json::json;

use super::Line;
use crate::hypervisor::qemu::{
    argv::roots::{self, TPM_ROOT},
    disk_key::DiskKey,
};

/// QEMU's ends of its connections to the relay.
#[derive(Debug, Clone, Copy)]
pub(in super::super) struct TpmSockets {
    pub(in super::super) control: RawFd,
    pub(in super::super) monitor: RawFd,
}

pub(super) fn add(line: &mut Line, guest: &GuestSpec, sockets: Option<TpmSockets>) {
    let Some((store, TpmSockets { control, monitor })) = guest.tpm_store().zip(sockets) else { return };
    line.json("-object", &roots::group(TPM_ROOT));
    line.json("-blockdev", &roots::options(TPM_ROOT, &DiskKey::of(store.volume.name).node()));
    line.option("-chardev", format!("socket,id=tpm-monitor,fd={monitor}"));
    line.option("-qmp", "chardev:tpm-monitor");
    line.option("-chardev", format!("socket,id=tpm-control,fd={control}"));
    line.option("-tpmdev", "emulator,id=tpm,chardev=tpm-control");
    line.json("-device", &json!({ "driver": "tpm-tis", "tpmdev": "tpm" }));
}
