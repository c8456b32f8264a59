//! Runs guests on a node: hypervisor and storage backends behind small traits, OS definitions, and the service that
//! calls them. A node daemon includes this crate as its part [`GUESTS`].

mod backup;
mod call_registry;
mod calls;
mod cancel;
mod captures;
mod checksums;
mod console;
mod console_sessions;
mod copy_sessions;
pub mod copying;
mod faults;
mod ganeti;
mod guest_users;
mod host_files;
mod host_shutdown;
pub mod hypervisor;
mod image;
mod image_writer;
pub mod images;
mod job_locks;
mod label_calls;
mod labels;
pub mod nbd_client;
mod nbd_handshake;
mod network;
mod node;
mod os;
mod os_sources;
mod page_cache;
mod part;
mod process;
mod program_log;
mod progress;
pub mod qmp;
#[cfg(test)]
mod samples;
mod seed;
mod service;
mod serving;
mod share;
mod sparse;
pub mod storage;
mod subcommands;
mod transfers;
mod volume_calls;

pub use backup::read_backup_disk;
pub use cancel::{Cancel, Cancelled};
pub use guest_users::GuestUserError;
pub use network::NetworkError;
pub use node::NodeError;
pub use part::GUESTS;
pub use progress::{Progress, ProgressFn};
pub use serving::ServingError;
pub use share::{NfsMount, parse_nfs_mount};
pub use subcommands::GuestCommand;
