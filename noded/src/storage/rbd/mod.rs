//! Pools of Ceph RBD images, which QEMU opens itself. Keys stay in files on the nodes.

mod clone;
mod conf;
mod driver;
mod fence;

pub use conf::private_ceph_conf;
pub(super) use driver::Rbd;
