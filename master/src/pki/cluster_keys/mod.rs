//! The cluster's keys: the master key, which nodes obey, and the CA, with which clients and QEMU processes authenticate
//! their peers.
//!
//! They form one record of the store, the only one with private keys: every master candidate may hold it, and backups
//! omit it. When a host stops being a candidate, the master key is replaced immediately. A node accepts the new key in
//! its next handshake, from the holder of the key that it obeys, so old keys are retained as long as a node may need
//! them. The CA is replaced on an admin's request (`gnt-cluster renew-certs --new-ca`); the old one is trusted until
//! everyone has the new one.
//!
//! - `record`: the stored record and its parsed form.
//! - `manager`: [`KeyManager`], which loads the record and stores changes to it.
//! - `rotation`: replacement of the master key and of the CA.
//! - `remotes`: the keys and credentials of backup remotes.
//! - `export`: export of the keys for an admin.
//! - `error`: [`KeyError`].

mod error;
mod export;
mod manager;
mod record;
mod remotes;
mod rotation;

#[cfg(test)]
pub(crate) mod tests;

pub(crate) use self::{
    error::KeyError,
    manager::KeyManager,
    record::{ClusterKeys, LoadedKeys, moment},
    rotation::OldCaUsers,
};
