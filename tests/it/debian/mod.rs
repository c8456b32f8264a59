//! A full Debian guest, made in the three usual ways. `tests/guest/debian.sh` builds it from Debian's packages.
//!
//! Each cluster has its own network namespace, whose only link is the guests' bridge.

mod cloud_image;
mod debootstrap;
mod drill;
mod iso;
mod lab;
mod ova;
mod resizing;
mod ssh_keys;
mod standby;
mod trusted_boot;
mod vendor_forms;
