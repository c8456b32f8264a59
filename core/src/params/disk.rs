//! Disk parameters (`--disk` and `-D`). A disk's size and name are not parameters: see [`crate::devices::DiskSettings`].

use super::{Count, Line, ParamDef, Support, table::params, value::choice};

choice! {
    /// A guest's access to a disk.
    AccessMode { ReadWrite = "rw" }
}

params! {
    /// The resolved parameters of a disk.
    DiskParams, kind: "disk", others: OTHERS, aliases: &[], complete: |_| ();

    /// Access mode. Read-only disks are not supported.
    mode: AccessMode = "rw", AtStart, for_teams;
    /// Most reads and writes of the guest per second; 0 for no limit. Ganeti does not have this parameter.
    iops_limit: Count<0, 10_000_000> = "0", Live;
    /// Most MiB that the guest reads and writes per second; 0 for no limit. Ganeti does not have this parameter.
    bandwidth_limit: Count<0, 1_000_000> = "0", Live;
}

impl DiskParams {
    /// The parameters that limit a guest's I/O.
    pub const LIMITS: [&str; 2] = ["iops_limit", "bandwidth_limit"];

    /// Returns their values, in that order.
    pub fn limits(&self) -> [u32; 2] {
        [self.iops_limit.0, self.bandwidth_limit.0]
    }
}

const fn refused(name: &'static str, why: &'static str) -> ParamDef {
    ParamDef::new::<Line>(name, "", Support::Refused, why)
}

const fn lvm(name: &'static str) -> ParamDef {
    ParamDef::new::<Line>(
        name,
        "",
        Support::Ignored,
        "logical volumes are linear, and mirrors need no metadata volume",
    )
    .cluster_only()
}

const fn drbd(name: &'static str) -> ParamDef {
    ParamDef::new::<Line>(name, "", Support::Ignored, "disks are mirrored by QEMU, not by DRBD")
        .cluster_only()
}

const OTHERS: &[ParamDef] = &[
    ParamDef::new::<Line>(
        "access",
        "",
        Support::Ignored,
        "QEMU opens RBD images itself, and prefers a provider's block device",
    ),
    refused("pool", "a Ceph pool is configured with gnt-storage add NAME rbd pool=POOL").cluster_only(),
    refused("spindles", "exclusive storage is not supported"),
    ParamDef::new::<Line>(
        "vg",
        "",
        Support::Honoured(super::Applies::Immediately),
        "Volume group of the default pool for the template `plain` (`--vg-name`).",
    )
    .cluster_only(),
    lvm("metavg"),
    lvm("stripes"),
    drbd("c-delay-target"),
    drbd("c-fill-target"),
    drbd("c-max-rate"),
    drbd("c-min-rate"),
    drbd("c-plan-ahead"),
    drbd("data-stripes"),
    drbd("disk-barriers"),
    drbd("disk-custom"),
    drbd("dynamic-resync"),
    drbd("meta-barriers"),
    drbd("meta-stripes"),
    drbd("net-custom"),
    drbd("protocol"),
    drbd("resync-rate"),
];
