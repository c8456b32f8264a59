//! Guests on a node: backends for hypervisor and storage behind small traits, OS definitions, and the service that calls them.
//! A node daemon has this as its part [`GUESTS`].

mod calls;
mod cancel;
mod console;
mod console_sessions;
mod faults;
mod guest_users;
pub mod hypervisor;
mod image;
mod job_locks;
mod nbd_handshake;
mod node;
mod os;
mod part;
mod process;
mod program_log;
mod progress;
pub mod qmp;
mod service;
mod serving;
pub mod storage;
mod transfers;

pub use cancel::{Cancel, Cancelled};
pub use guest_users::GuestUserError;
pub use node::NodeError;
pub use part::GUESTS;
pub use progress::{Progress, ProgressFn};
pub use serving::ServingError;
