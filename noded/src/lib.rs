//! Runs guests on a node: hypervisor and storage backends behind small traits, OS definitions, and the service that
//! calls them. A node daemon includes this crate as its part [`GUESTS`].

mod backup;
mod calls;
mod cancel;
pub mod copying;
mod disk_data;
mod ganeti;
mod guest_users;
mod host_shutdown;
pub mod hypervisor;
pub mod images;
mod jobs;
mod load;
pub mod nbd;
mod network;
mod node;
mod os;
mod part;
mod progress;
pub mod qmp;
mod replica_server;
mod restic;
#[cfg(test)]
mod samples;
mod seed;
mod service;
mod share;
pub mod storage;
mod subcommands;
mod system;
mod trash;
mod trash_records;

pub use backup::{read_backup_disk, unpack_segments};
pub use cancel::{Cancel, Cancelled};
pub use guest_users::GuestUserError;
pub use network::NetworkError;
pub use node::NodeError;
pub use part::GUESTS;
pub use progress::{Progress, ProgressFn};
pub use replica_server::ServingError;
pub use share::{NfsMount, parse_nfs_mount};
pub use subcommands::GuestCommand;
