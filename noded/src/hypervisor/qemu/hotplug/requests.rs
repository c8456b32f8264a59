//! The record of why a guest was asked to release a NIC. QEMU cannot withdraw a request, so it outlives its call.

use std::collections::BTreeMap;

use muster_core::{
    calls::HotplugChange,
    spec::{GuestSpec, NicSpec},
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::hypervisor::{
    HypervisorError,
    qemu::state::{
        files::{GuestFiles, file_error},
        record::{read_record, write_record},
    },
};

/// The purpose of a request to release a NIC.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Request {
    Remove,
    /// The guest gets this NIC when it releases the old one, however late.
    Replace {
        index: usize,
        nic: Box<NicSpec>,
    },
}

/// The content of the file.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Saved {
    requests: BTreeMap<Uuid, Request>,
}

/// The meaning of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Call {
    Change,
    /// It takes back the failed removal of a NIC that the guest still has. It describes the NIC as it is configured, and must
    /// not apply that NIC's pending changes.
    Undo,
}

/// Reads the requests, by the UUID of the NIC.
pub(super) fn read(files: &GuestFiles) -> Result<BTreeMap<Uuid, Request>, HypervisorError> {
    Ok(read_record::<Saved>(&files.nic_requests)?.unwrap_or_default().requests)
}

/// Saves or forgets the request for a NIC.
pub(super) fn set(files: &GuestFiles, nic: Uuid, request: Option<Request>) -> Result<(), HypervisorError> {
    let mut requests = read(files)?;
    if requests.get(&nic) == request.as_ref() {
        return Ok(());
    }
    requests.remove(&nic);
    requests.extend(request.map(|request| (nic, request)));
    let path = &files.nic_requests;
    write_record(path, &Saved { requests }).map_err(|source| file_error("write", path, source))
}

/// Updates the requests for a call that has just arrived.
pub(super) fn note(
    files: &GuestFiles,
    guest: &GuestSpec,
    change: &HotplugChange,
) -> Result<Call, HypervisorError> {
    let is_plugged = |id: Uuid| guest.nics.iter().any(|nic| nic.id == id);
    match change {
        HotplugChange::UnplugNic { nic } => set(files, *nic, is_plugged(*nic).then_some(Request::Remove))?,
        HotplugChange::PlugNic { index, nic } => match read(files)?.get(&nic.id) {
            Some(Request::Remove) => return set(files, nic.id, None).map(|()| Call::Undo),
            Some(Request::Replace { .. }) => {
                set(files, nic.id, Some(Request::Replace { index: *index, nic: nic.clone() }))?;
            }
            None => {}
        },
        HotplugChange::PlugDisk { .. }
        | HotplugChange::UnplugDisk { .. }
        | HotplugChange::Adjust { .. }
        | HotplugChange::GrowDisk { .. } => {}
    }
    Ok(Call::Change)
}
