//! Guest specifications for unit tests.

use muster_core::{
    devices::{DeviceName, Mac, PoolName, Slot, VolumeRef},
    hypervisor::HypervisorKind,
    names::{InstanceName, OsName},
    params::{BeParams, Count, DiskParams, HvParams, Memory, Overrides, resolve},
    spec::{DiskSpec, GuestSpec, NicSpec, StartParams},
    tags::Tags,
};
use uuid::Uuid;

/// Returns the fake guest `web1`, with volume 2 as its disk and no NIC.
pub(crate) fn guest(os: &str) -> GuestSpec {
    GuestSpec {
        uuid: Uuid::from_u128(1),
        name: InstanceName::parse("web1").unwrap(),
        generation: 3,
        hypervisor: HypervisorKind::Fake,
        os: OsName::parse(os).unwrap(),
        os_params: Overrides::default(),
        be: BeParams {
            maxmem: Memory(512),
            minmem: Some(Memory(512)),
            vcpus: Count(2),
            ..BeParams::default()
        },
        hv: HvParams::default(),
        once: StartParams::default(),
        ports: 8,
        disks: vec![disk(2, None)],
        nics: Vec::new(),
        tags: Tags::default(),
        path_roots: Vec::new(),
        cdrom_images: [None; 2],
        vm_generation_id: None,
        layout: None,
        machine: None,
        cloud_init: Default::default(),
        os_is_image: false,
    }
}

/// Returns a disk of 2 MiB on the volume with this number. Its own UUID is 10 higher.
pub(crate) fn disk(number: u8, name: Option<&str>) -> DiskSpec {
    DiskSpec {
        id: Uuid::from_u128(u128::from(number) + 10),
        name: name.and_then(DeviceName::parse),
        slot: Some(Slot::Port(number)),
        serial: format!("disk{number}"),
        volume: VolumeRef {
            pool: PoolName::FILE,
            name: Uuid::from_u128(number.into()),
            info: Default::default(),
        },
        size_mib: 2,
        params: DiskParams::default(),
    }
}

/// Returns a NIC whose UUID and MAC address end in this number.
pub(crate) fn nic(number: u8, params: &[(&str, &str)]) -> NicSpec {
    NicSpec {
        id: Uuid::from_u128(number.into()),
        name: None,
        slot: Slot::Port(number),
        mac: Mac::parse(&format!("aa:00:00:00:00:{number:02x}")).unwrap(),
        ip: None,
        network: None,
        params: resolve(&[&Overrides::from_pairs(params.iter().copied()).unwrap()]),
        network_info: None,
    }
}
