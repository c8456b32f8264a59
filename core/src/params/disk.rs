//! Disk parameters (`--disk` and `-D`). A disk's size and name are not parameters: see [`crate::devices::DiskSettings`].

use super::{Line, ParamDef, Support, table::params, value::choice};

choice! {
    /// A guest's access to a disk.
    AccessMode { ReadWrite = "rw" }
}

params! {
    /// The resolved parameters of a disk.
    DiskParams, kind: "disk", others: OTHERS, aliases: &[], complete: |_| ();

    /// Access mode. Read-only disks are not supported.
    mode: AccessMode = "rw", AtStart, for_teams;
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
