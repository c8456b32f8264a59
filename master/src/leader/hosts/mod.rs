//! Enrolment of hosts, their facts, and what the master keeps on them: the hook set, the copies of its own scripts, images
//! and the master address.

pub mod enrol;
pub(crate) mod firewalls;
pub(super) mod first_address;
pub(crate) mod hook_copies;
pub(crate) mod hookset;
pub mod host_facts;
pub(crate) mod images;
pub(crate) mod level;
pub(crate) mod master_address;
pub(super) mod patience;
pub(crate) mod renewal;
