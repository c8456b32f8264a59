//! The cluster's suggestions for a new instance, which the console and `gnt-instance add` fill in.

use muster_core::{
    disk_template::DiskTemplate,
    params::{NicMode, NicParams},
};
use muster_proto::{
    convert::params::{policy, resolved},
    v1::{ClusterInfo, InstanceInfo, ListNodeOsesResponse, NicInfo},
};

/// Whether an image is for a CD-ROM drive, and so cannot be an instance's OS.
pub fn is_iso(image: &muster_proto::v1::OsImage) -> bool {
    image.content.as_ref().is_some_and(|it| it.format == muster_core::os_image::ImageFormat::Iso.as_str())
}

/// Returns the size of an uploaded image's disk in MiB; 0 for any other OS.
pub fn image_mib(oses: &ListNodeOsesResponse, os: &str) -> u64 {
    let image = oses.images.iter().find(|image| image.name == os).and_then(|image| image.content.as_ref());
    image.map_or(0, |it| it.virtual_bytes.div_ceil(1 << 20))
}

/// Returns the memory in MiB, the number of vCPUs, and the disk size in MiB.
pub fn default_sizes(cluster: &ClusterInfo, image_mib: u64) -> [u64; 3] {
    let cluster_sets = |name: &str| {
        cluster.be_params.iter().find(|it| it.name == name && it.source == "cluster")?.value.parse().ok()
    };
    policy(&cluster.ipolicy).suggested_sizes(cluster_sets, image_mib)
}

pub fn default_template(cluster: &ClusterInfo) -> DiskTemplate {
    policy(&cluster.ipolicy).suggested_template(&cluster.disk_templates, cluster.nodes)
}

/// Returns the arguments with which `ssh` reaches an instance through a NIC, if the cluster knows them.
pub fn ssh_arguments(instance: &InstanceInfo, nic: &NicInfo, user: &str) -> Option<String> {
    let params = resolved::<NicParams>(&nic.params);
    match params.mode {
        NicMode::None => None,
        NicMode::User => params.ssh_port.map(|port| format!("-p {} {user}@127.0.0.1", port.0)),
        // Without a network, cloud-init has no prefix length, and uses DHCP.
        NicMode::Bridged | NicMode::Routed => {
            let is_configured = nic.network.is_some() || instance.cloud_init.is_none();
            nic.ip.as_ref().filter(|_| is_configured).map(|ip| format!("{user}@{ip}"))
        }
    }
}

/// Returns the default user of a distribution's cloud image, if the image's name tells the distribution.
pub fn image_user(os: &str) -> Option<&'static str> {
    let name = os.to_lowercase();
    ["debian", "ubuntu", "fedora", "almalinux", "rocky", "alpine"]
        .into_iter()
        .find(|user| name.contains(user))
}
