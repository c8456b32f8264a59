//! The cluster's suggestions for a new instance, which the console and `gnt-instance add` fill in.

use muster_core::disk_template::DiskTemplate;
use muster_proto::{
    convert::params::policy,
    v1::{ClusterInfo, ListNodeOsesResponse},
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
