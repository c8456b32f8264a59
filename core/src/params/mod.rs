//! Hypervisor, backend, disk, NIC, OS and upkeep parameters: strings at the edges, types inside, and one table row each.
//!
//! # Adding a parameter
//!
//! 1. Add its row to `hv.rs`, `be.rs`, `disk.rs` or `nic.rs`.
//! 2. Use it. The node daemon destructures [`HvParams`] without `..`, so an unused row fails the build.
//! 3. Regenerate `docs/reference/parameters.md` and `docs/hooks/reference.md`; the tests that compare them print how.
//!
//! Parsing, validation, `info`, list fields, hook and OS variables, exports, gRPC, the remote API and the console all
//! iterate over [`Params::TABLE`].
//!
//! A released default must never change: the store and the specification of a running guest omit values that equal it.
//! If the default of a new row adds a device, guests that an earlier release started must get the other value: see
//! [`HvParams::without_new_devices`].

mod be;
mod dedicated;
mod disk;
mod error;
mod hv;
mod hv_values;
mod layers;
mod nic;
mod node_filter;
mod os;
mod overrides;
pub mod syntax;
mod table;
#[cfg(test)]
mod tests;
mod upkeep;
mod value;

pub use be::{BeParams, OnFailure, TagScope};
pub use dedicated::{CpuMask, HugePages, MemPath, PciDevices};
pub use disk::{AccessMode, DiskParams};
pub use error::ParamError;
pub(crate) use error::shown;
pub use hv::HvParams;
pub use hv_values::{
    Accel, BootOrder, CdromType, Chipset, CpuType, DiskAio, DiskCache, DiskDiscard, DiskType, Firmware,
    Keymap, KvmFlag, MachineLayout, MachineVersion, NicType, RebootBehavior, ScsiController, UsbMouse, Vga,
    VncBind,
};
pub use layers::{Layer, Setting, resolve, settings};
pub use nic::{AllowedAddresses, GroupNames, IpPrefix, Link, NicMode, NicParams, Vlan};
pub use node_filter::{NodeFields, NodeFilter};
pub use os::{OsParams, PrivateOsParams, REDACTED, SecretOsParams};
pub use overrides::{Overrides, ParamChange, RESET};
pub use table::{Applies, ParamDef, ParamSet, Params, Support};
pub use upkeep::{Period, SizeLimit, TrashPeriod, UpkeepParams};
pub use value::{CdromImage, Count, HostPath, Line, Memory, ParamValue, ValueKind};
