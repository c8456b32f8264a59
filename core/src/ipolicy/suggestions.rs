//! The sizes and storage that suit a new instance whose creator leaves them open.
//!
//! The console fills these in. A request that omits a value gets the inherited parameter instead.

use super::{InstancePolicy, Limit};
use crate::disk_template::DiskTemplate;

/// Enough for common cloud images, which the built-in 128 MiB are not.
const MEMORY_MIB_DEFAULT: u64 = 1024;
const DISK_MIB_DEFAULT: u64 = 10 * 1024;
/// In the order of preference: those that survive the loss of a node come first.
const TEMPLATES: [DiskTemplate; 6] = [
    DiskTemplate::Rbd,
    DiskTemplate::Ext,
    DiskTemplate::Mirror,
    DiskTemplate::Plain,
    DiskTemplate::File,
    DiskTemplate::SharedFile,
];

impl InstancePolicy {
    /// Suggests memory, vCPUs and disk size: the backend parameters that the cluster sets, or else the
    /// standard instance, within the first range. The disk has room for the image.
    pub fn suggested_sizes(&self, cluster_sets: impl Fn(&str) -> Option<u64>, image_mib: u64) -> [u64; 3] {
        let size = |limit: Limit, set: Option<u64>, fallback: u64| {
            let standard = self.std.get(&limit).copied().filter(|value| *value > 0);
            let value = set.or(standard).unwrap_or(fallback);
            let Some(range) = self.bounds.first() else { return value };
            value.max(*range.min.get(&limit).unwrap_or(&0)).min(*range.max.get(&limit).unwrap_or(&u64::MAX))
        };
        [
            size(Limit::MemorySize, cluster_sets("maxmem"), MEMORY_MIB_DEFAULT),
            size(Limit::CpuCount, cluster_sets("vcpus"), 1),
            size(Limit::DiskSize, None, DISK_MIB_DEFAULT).max(image_mib),
        ]
    }

    /// Suggests one of the templates that the cluster has pools for, which are given by Ganeti's names.
    pub fn suggested_template(&self, available: &[String], nodes: u32) -> DiskTemplate {
        let is_usable = |template: &DiskTemplate| {
            let name = template.ganeti_name().to_owned();
            available.contains(&name)
                && self.disk_templates.as_ref().is_none_or(|allowed| allowed.contains(&name))
                && (nodes > 1 || !template.has_copies())
        };
        TEMPLATES.into_iter().find(is_usable).unwrap_or(DiskTemplate::FALLBACK)
    }
}

impl DiskTemplate {
    /// The template of a request in Ganeti's form that names none. Every cluster has its pool.
    pub const FALLBACK: DiskTemplate = DiskTemplate::File;
}
