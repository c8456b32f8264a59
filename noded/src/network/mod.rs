//! Connects the NICs of guests to the node's network, through tap devices.
//!
//! The daemon creates each device and passes it to QEMU open, so QEMU needs no privileges for it. The kernel removes the
//! device, with its bridge port, VLANs and routes, when its last descriptor is closed.

mod bridged;
mod connect;
pub(crate) mod filter;
pub(crate) mod firewall;
mod nft;
mod node_addresses;
mod program;
mod routed;
mod site_script;
mod tap;

pub use connect::NetworkError;
pub(crate) use connect::{
    Vhost, add_deferred_route, add_deferred_routes, check_connect, check_mtus, connect, reconnect, tap_name,
};
pub(crate) use node_addresses::{check_ssh_ports, interface_address};
pub(crate) use program::execute as run_program;
pub(crate) use routed::Routing;
pub(crate) use site_script::configure_site_script;
pub(crate) use tap::Tap;
