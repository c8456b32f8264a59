//! The transport below the services: certificates, TLS, authorization, serving and connecting.
//!
//! - [`Ca`], [`new_key_and_csr`]: the cluster's CA; keys stay on the host that generated them.
//! - [`Ca::sign_data`], [`check_data_certificate`]: certificates for QEMU processes, which no service here accepts.
//! - [`Identity`], [`Fingerprint`]: a certificate's holder, and its digest.
//! - [`TlsState`], [`ClientTls`], [`ExpectedPeer`]: one side's certificate, and the peer that it expects.
//! - [`serve_tls`], [`serve_unix`]: servers; before each request the gate identifies the [`Peer`], queries the [`Admission`]
//!   and checks the table of [`METHODS`]. [`Connections`] closes old connections and those of a revoked certificate. Each
//!   caller's resources are limited: `slots`, `handshake_pace`, `usage`, `threads`, [`ListItems`].
//! - [`hold_to_level`]: refuses a request with a part that its receiver would ignore.
//! - [`cause_info`], [`denied_by_hooks`]: the standard details that the gate adds to every error for a client.
//! - [`connect_tls`], [`connect_unix`], [`ping`], [`describe`]: clients. [`not_the_master`] is the response of a non-master.
//!
//! Nothing here decides which certificates are accepted: the caller supplies that through [`Admission`] and [`Pins`].

mod cause;
mod connect;
mod data;
mod data_channel;
mod describe;
mod error_info;
mod expect;
mod first_byte;
mod forwarded;
mod gate;
mod handshake_pace;
mod host_probe;
mod identity;
mod io;
mod lease;
mod list_items;
mod not_master;
mod pki;
mod prefixed_stream;
mod protocols;
mod roles;
mod scanner;
mod schema;
mod serve;
mod services;
mod single_use_channel;
mod slots;
mod threads;
mod tls;
mod tls_errors;
mod unix_socket;
mod unsupported;
mod usage;

#[cfg(test)]
mod tests;

pub use self::{
    cause::{refusal_of, refusal_status, unmet, with_cause},
    connect::{
        CONNECT_LIMIT, DialCause, DialError, PING_INTERVAL, PING_LIMIT, PROBE_LIMIT, PingError, Stage,
        channel_tls, channel_tls_watched, channel_unix, connect_tls, connect_unix, ping,
    },
    data::check_data_certificate,
    data_channel::{DataChannel, DataPeer},
    describe::{describe, dial_error, unanswered},
    error_info::{cause_info, denial_info, denied_by_hooks, error_info, hook_denial},
    expect::{ClientTls, ExpectedPeer, Pins},
    first_byte::FirstByte,
    forwarded::{CLIENT_ADDRESS, FORWARDED, Forwarded, WITH_TOKEN},
    gate::{Admission, Certificate, LOCAL_ROLES, NotAdmitted, Peer, accept_token},
    host_probe::{WITNESS_LIMIT, probe_host},
    identity::{Fingerprint, FingerprintError, Identity, IdentityError, IdentityKind, MASTER_DNS_NAME},
    io::{CONNECTIONS_MAX, Connection, Connections},
    lease::{ADDRESS_TAKEOVER_LIMIT, FENCE_LIMIT, LEASE_LIMIT, LEASE_RENEWAL_INTERVAL},
    list_items::{LIST_ITEMS_MAX, ListItems},
    not_master::{
        ELECTION_LIMIT, WARNING, is_not_a_candidate, is_not_the_master, names_another_master, no_cluster,
        no_master, not_a_candidate, not_the_master, redirect, release_without_cluster,
    },
    pki::{
        CA_LIFETIME, CSR_BYTES_MAX, Ca, LEAF_LIFETIME, PkiError, PrivateKeyPem, START_EARLIER, Signed,
        Validity, certificate_key_fingerprint, certificate_pem, csr_key_fingerprint, csr_of, is_ca_of,
        key_fingerprint, leaf_expiry_ms, new_key_and_csr,
    },
    protocols::{PROTOCOLS, check_protocols, incompatible, is_incompatible, protocols_from},
    roles::{
        ClientRole, ClientRoleError, EPOCH_SEEN, HEALTH_WATCH, METHODS, Role, Roles, is_for_clients,
        is_standard, purpose, roles_for,
    },
    serve::{
        ANONYMOUS_MAX, DRAIN_LIMIT, HANDSHAKE_LIMIT, HANDSHAKES_MAX, SERVER_PING_INTERVAL, SERVER_PING_LIMIT,
        STREAMS_MAX, ServeError, serve_tls, serve_unix, serve_unix_among,
    },
    services::{common_services, master_common_services},
    single_use_channel::{
        Keepalive, NODE_PING_INTERVAL, NODE_PING_LIMIT, NODE_RECONNECT_LIMIT, connect_tls_once,
        connect_unix_once,
    },
    tls::{TlsError, TlsState, crypto_provider},
    unix_socket::{ProcessDetails, SocketError, SocketPathTooLong, SocketPolicy, bind_unix, group_id},
    unsupported::{Verdict, hold_to_level, may_be_new, needs_upgrade, new_part, unknown},
};
