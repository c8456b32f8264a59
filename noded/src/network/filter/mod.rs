//! The spoof filter: an nftables chain at the ingress hook of each filtered tap device.
//!
//! That hook sees a frame before a bridge, Open vSwitch or the routing code does, so one set of rules serves all modes.
//!
//! The rules are loaded twice. An *owned* table belongs to a child process, and the kernel lets nobody else flush it, but it
//! ends with this daemon. A *persistent* table outlives the daemon, but not a reload of the host's firewall. Each filters
//! while the other is being restored.

mod nft;
mod registry;
mod rules;

pub(super) use self::{nft::NftError, registry::set};
pub(crate) use registry::{Adoption, last_error, watch};
