//! The lease duration: how long a node daemon keeps acting for an unresponsive master. Both sides rely on it.

use std::time::Duration;

/// A master says this often that it still is the master, to the daemon that runs something for it.
pub const LEASE_RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// After so long without that, the daemon ends it.
pub const LEASE_LIMIT: Duration = Duration::from_secs(3);
/// After so long a new master knows that no other host has the master address: the one before may have renewed it for a second more
/// than a majority followed it, and the kernel may need another one.
pub const ADDRESS_TAKEOVER_LIMIT: Duration = Duration::from_secs(4);
/// How long a fence command may take: power switches and management controllers answer within seconds, or not at all.
pub const FENCE_LIMIT: Duration = Duration::from_secs(60);
