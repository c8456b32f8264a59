//! The connection of a migration: its address, its TLS credentials and the capabilities of both ends.

use std::net::IpAddr;

use serde_json::{Value, json};

use super::Migrations;
use crate::{
    hypervisor::{
        HypervisorError,
        qemu::guests::guest::{Guest, ask},
    },
    qmp::{
        Qmp, command,
        objects::{self, End},
        reply::{Capability, MigrationInfo},
    },
};

/// The GnuTLS priority string of both ends.
///
/// With any other cipher, GnuTLS changes the key after 2^24 records, or about 64 GiB of memory. That crashes the sending
/// QEMU, whose return path reads the session in a second thread. NBD connections have one thread, and keep the faster AES.
const TLS_PRIORITY: &str = "NORMAL:-CIPHER-ALL:+CHACHA20-POLY1305";

/// Each connection has a thread that encrypts. Both ends must use the same number, so it can never change.
const MULTIFD_CHANNELS: u8 = 4;
/// The first major version that ends the TLS sessions of multifd's connections in order.
const MULTIFD_QEMU_MIN: u32 = 10;

impl Migrations {
    /// Makes credentials out of the node's certificate as it is now.
    pub(super) async fn make_credentials(
        &self,
        guest: &Guest,
        client: &Qmp,
        id: &str,
        end: End,
    ) -> Result<(), HypervisorError> {
        let dir = self.users.certificates(guest.instance, &self.certificates, &guest.files.folder)?;
        let mut credentials = objects::credentials(id, &dir, end);
        credentials["priority"] = json!(TLS_PRIORITY);
        renew_object(guest, client, id, credentials).await
    }
}

/// Puts an object in the place of one that an earlier try has made.
pub(super) async fn renew_object(
    guest: &Guest,
    client: &Qmp,
    id: &str,
    object: Value,
) -> Result<(), HypervisorError> {
    let _none_is_fine = client.run(command::object_del(id)).await;
    ask(guest, client, command::object_add(object)).await
}

/// Sets the capabilities that both sides need: a pause before the switchover, and the receiver's confirmation.
pub(super) async fn set_capabilities(
    guest: &Guest,
    client: &Qmp,
    multifd: bool,
) -> Result<(), HypervisorError> {
    // QEMU keeps the setting of the last migration.
    let states =
        [("events", true), ("pause-before-switchover", true), ("return-path", true), ("multifd", multifd)];
    let capabilities = states.map(|(name, state)| Capability::new(name, state));
    ask(guest, client, command::migrate_set_capabilities(&capabilities)).await?;
    if multifd {
        ask(guest, client, command::migrate_set_channels(MULTIFD_CHANNELS)).await?;
    }
    Ok(())
}

/// Whether a guest's process, which may be older than the installed QEMU, can use several connections.
pub(super) async fn has_safe_multifd(guest: &Guest, client: &Qmp) -> Result<bool, HypervisorError> {
    Ok(ask(guest, client, command::query_version()).await?.qemu.major >= MULTIFD_QEMU_MIN)
}

pub(super) fn uri(address: IpAddr, port: u16) -> String {
    format!("tcp:{}", std::net::SocketAddr::new(address, port))
}

/// Where an incoming migration listens.
pub(super) fn port(migration: &MigrationInfo) -> Option<u16> {
    migration.socket_address.first()?.port.as_ref()?.parse().ok().filter(|port| *port != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn where_it_listens() {
        let port = |reply: &Value| port(&serde_json::from_value(reply.clone()).unwrap());
        let at =
            |port: &str| json!({ "socket-address": [{ "port": port, "host": "127.0.0.1", "type": "inet" }] });
        assert_eq!(port(&at("35557")), Some(35557));
        assert_eq!(port(&at("0")), None);
        assert_eq!(port(&json!({})), None);
        assert_eq!(uri("127.0.0.1".parse().unwrap(), 9), "tcp:127.0.0.1:9");
        assert_eq!(uri("fd00::1".parse().unwrap(), 9), "tcp:[fd00::1]:9");
    }
}
