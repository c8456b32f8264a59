//! The spoof filter: an nftables chain at the ingress hook of each filtered tap device.
//!
//! That hook sees a frame before a bridge, Open vSwitch or the routing code does, so one set of rules serves all modes.
//!
//! The rules are loaded twice. An *owned* table belongs to a child process, and the kernel lets nobody else flush it, but it
//! ends with this daemon. A *persistent* table outlives the daemon, but not a reload of the host's firewall. Each filters
//! while the other is being restored.

mod registry;
mod rules;

pub(super) use self::{
    registry::{adopt, set},
    rules::sources,
};
pub(crate) use registry::{last_error, watch};
