//! The life cycle of instances and their guests.

mod instances;
mod oses;
mod qemu;
mod shared_disks;
