//! Examples of the creation of an instance.

use crate::{
    disk_template::DiskTemplate,
    model::Cluster,
    names::OsName,
    ops::{DiskUpload, ImportSource, InstanceAdd, examples},
};

/// Returns examples with several disks and NICs.
pub fn creations() -> [(Cluster, InstanceAdd); 6] {
    let many = InstanceAdd {
        disks: examples::devices(&["0:size=64,name=root", "1:size=32", "2:size=16,name=data"]),
        nics: examples::devices(&[
            "0:network=lan,ip=pool",
            "1:network=lan,ip=pool",
            "2:link=br7,vlan=7,name=dmz",
        ]),
        hv: examples::params("cpu_type=host"),
        be: examples::params("memory=1G,vcpus=2"),
        ..examples::instance_add(DiskTemplate::Mirror, Some("node3"))
    };
    let os = Some(OsName::parse("debian").expect("a good name"));
    let empty = InstanceAdd { nics: Vec::new(), no_nics: true, no_install: true, os, ..many.clone() };
    let source = Some(ImportSource::new(examples::node_name("node2"), "web1".to_owned()));
    let import = InstanceAdd { disks: examples::devices(&["2:size=16"]), source, ..many.clone() };
    let cloud = InstanceAdd {
        project: Some(examples::label("default")),
        os: Some(examples::image().name),
        hv: examples::params("firmware=uefi"),
        cloud_init: examples::cloud_init(),
        ..many.clone()
    };
    let cluster = examples::with_image(examples::networked());
    let cluster = Cluster { hypervisor: crate::hypervisor::HypervisorKind::Qemu, ..cluster };
    let pooled = InstanceAdd {
        disks: examples::devices(&[
            "0:size=64,vg=xenvg",
            "1:size=32,pool=ceph",
            "2:size=16,provider=san,tier=1",
            "3:size=8,vg=xenvg,adopt=old",
        ]),
        ..many.clone()
    };
    let upload = |(disk, node)| DiskUpload {
        disk,
        node: examples::node_name(node),
        upload: uuid::Uuid::from_u128(0x1a9e + u128::from(disk)),
        content: examples::image().content,
    };
    let uploaded = InstanceAdd { uploads: [(0, "node1"), (2, "node2")].map(upload).into(), ..many.clone() };
    [many, empty, import, cloud, pooled, uploaded].map(|op| (examples::with_pools(cluster.clone()), op))
}
