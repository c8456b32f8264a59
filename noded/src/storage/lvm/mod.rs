//! Pools of LVM logical volumes, thick or thin. Only a volume with the cluster's tag is ever changed.

mod driver;
mod report;
mod space;
mod thin_map;

pub use self::thin_map::parse_thin_delta;
pub(super) use driver::Lvm;
pub use report::parse_lvm_report;
