//! The part of a call by which a node recognises a repeat. The node's journal stores its digest.
//!
//! A master of the next release must produce the same key for the same call. Raise [`VERSION`] one release before a field
//! that is part of the key is dropped or changes its encoding.

use prost::Message;

use crate::v1::{self, backup_call, ganeti_call, migration_call, node_call::Call};

/// The version of the key. Version 1 included a guest's memory, vCPUs, accelerator and first NIC.
pub const VERSION: u32 = 2;

/// Encodes the key of a request.
pub fn encode(request: &v1::ExecuteRequest) -> Vec<u8> {
    // These may differ after a restart of the master.
    let mut request =
        v1::ExecuteRequest { context: None, pools: Vec::new(), copy_bandwidth: 0, ..request.clone() };
    if let Some(call) = request.call.as_mut().and_then(|call| call.call.as_mut()) {
        keep_guest_identity(call);
        remove_secrets(call);
    }
    request.encode_to_vec()
}

/// Reduces a call's guest to what identifies it, so that the rest of the specification can change between releases.
fn keep_guest_identity(call: &mut Call) {
    let (Call::GuestStart(v1::GuestStart { guest: Some(guest), .. })
    | Call::OsCreate(v1::OsCreate { guest: Some(guest), .. })
    | Call::OsRename(v1::OsRename { guest: Some(guest), .. })
    | Call::Migration(v1::MigrationCall {
        call: Some(migration_call::Call::Receive(v1::MigrateReceive { guest: Some(guest), .. })),
    })
    | Call::Ganeti(v1::GanetiCall {
        call: Some(ganeti_call::Call::Receive(ganeti_call::Receive { guest: Some(guest) })),
    })) = call
    else {
        return;
    };
    let v1::Guest { instance_uuid, name, generation, os, disks, .. } = std::mem::take(guest);
    let volume = |disk: v1::GuestDisk| v1::GuestDisk { disk_uuid: disk.disk_uuid, ..Default::default() };
    let disks = disks.into_iter().map(volume).collect();
    *guest = v1::Guest { instance_uuid, name, generation, os, disks, ..Default::default() };
}

/// Removes the secrets. A new master may have lost them, and the journal must not hold their digest.
fn remove_secrets(call: &mut Call) {
    if let Call::Backup(v1::BackupCall { call: Some(backup_call::Call::Remote(call)) }) = call
        && let Some(remote) = &mut call.remote
    {
        remote.secrets = None;
    }
    if let Call::OsCreate(v1::OsCreate { context, .. })
    | Call::OsRename(v1::OsRename { context, .. })
    | Call::OsVerify(v1::OsVerify { context, .. }) = call
    {
        *context = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_identity_of_a_guest_is_part_of_the_key() {
        let calls: [fn(Option<v1::Guest>) -> Call; 5] = [
            |guest| Call::GuestStart(v1::GuestStart { guest, ..Default::default() }),
            |guest| Call::OsCreate(v1::OsCreate { guest, ..Default::default() }),
            |guest| Call::OsRename(v1::OsRename { guest, ..Default::default() }),
            |guest| {
                let receive = v1::MigrateReceive { guest, ..Default::default() };
                Call::Migration(v1::MigrationCall { call: Some(migration_call::Call::Receive(receive)) })
            },
            |guest| {
                let receive = ganeti_call::Receive { guest };
                Call::Ganeti(v1::GanetiCall { call: Some(ganeti_call::Call::Receive(receive)) })
            },
        ];
        let web = v1::Guest { name: "web1".to_owned(), generation: 3, ..Default::default() };
        let described = v1::Guest { memory_mib: 512, nic: "user".to_owned(), ports: 4, ..web.clone() };
        let moved = v1::Guest { generation: 4, ..web.clone() };
        for call in calls {
            let key = |guest: &v1::Guest| {
                let call = Some(v1::NodeCall { call: Some(call(Some(guest.clone()))) });
                encode(&v1::ExecuteRequest { call, ..Default::default() })
            };
            assert_eq!(key(&described), key(&web));
            assert_ne!(key(&moved), key(&web));
        }
    }
}
