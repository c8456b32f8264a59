//! The sizes and storage that suit a new instance whose creator leaves them open.
//!
//! The console fills these in, and so does `gnt-instance add` without a template. Any other request that omits a value gets
//! the inherited parameter instead.

use super::{InstancePolicy, Limit};
use crate::disk_template::DiskTemplate;

/// Ganeti's default, which an import makes the cluster's. Debian's kernel hangs with it, so nobody chose it for an image.
const GANETI_MEMORY_MIB: u64 = 128;
/// Enough for common cloud images.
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
    /// Returns the value of the standard instance, unless it is unset or 0.
    pub(crate) fn standard(&self, limit: Limit) -> Option<u64> {
        self.std.get(&limit).copied().filter(|value| *value > 0)
    }

    /// Returns the nearest value that a range allows.
    pub(crate) fn nearest_allowed(&self, limit: Limit, value: u64) -> u64 {
        let within = self.bounds.iter().map(|range| {
            value.max(*range.min.get(&limit).unwrap_or(&0)).min(*range.max.get(&limit).unwrap_or(&u64::MAX))
        });
        within.min_by_key(|near| near.abs_diff(value)).unwrap_or(value)
    }

    /// Suggests memory, vCPUs and disk size: the backend parameters that the cluster sets, or else the
    /// standard instance, within the first range. An image gets room on the disk, and memory in which it can boot.
    pub fn suggested_sizes(&self, cluster_sets: impl Fn(&str) -> Option<u64>, image_mib: u64) -> [u64; 3] {
        let first =
            InstancePolicy { bounds: self.bounds.iter().take(1).cloned().collect(), ..Self::default() };
        let size = |limit: Limit, set: Option<u64>, unfit: u64, fallback: u64| {
            let value = set.into_iter().chain(self.standard(limit)).find(|value| *value != unfit);
            first.nearest_allowed(limit, value.unwrap_or(fallback))
        };
        let unfit_memory = if image_mib > 0 { GANETI_MEMORY_MIB } else { 0 };
        [
            size(Limit::MemorySize, cluster_sets("maxmem"), unfit_memory, MEMORY_MIB_DEFAULT),
            size(Limit::CpuCount, cluster_sets("vcpus"), 0, 1),
            size(Limit::DiskSize, None, 0, DISK_MIB_DEFAULT).max(image_mib),
        ]
    }

    /// Lists the enabled templates that have disks, in their order; `None` if the policy allows all.
    fn enabled_templates(&self) -> Option<Vec<DiskTemplate>> {
        let known = self.disk_templates.as_ref()?.iter().filter_map(|name| DiskTemplate::parse(name));
        Some(known.filter(|template| template.has_disks()).collect())
    }

    /// Returns the template of a request in Ganeti's form that names none: as in Ganeti, the first enabled one.
    pub fn default_template(&self) -> DiskTemplate {
        self.enabled_templates().and_then(|all| all.first().copied()).unwrap_or(DiskTemplate::FALLBACK)
    }

    /// Suggests one of the templates that the cluster has pools for, which are given by Ganeti's names.
    pub fn suggested_template(&self, available: &[String], nodes: u32) -> DiskTemplate {
        let is_usable = |template: &DiskTemplate| {
            available.iter().any(|name| name == template.ganeti_name())
                && (nodes > 1 || !template.has_copies())
        };
        let candidates = self.enabled_templates().unwrap_or_else(|| TEMPLATES.to_vec());
        candidates.into_iter().find(is_usable).unwrap_or_else(|| self.default_template())
    }
}

impl DiskTemplate {
    /// The default template of a cluster that enables all. Every cluster has its pool.
    pub const FALLBACK: DiskTemplate = DiskTemplate::File;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn enabling(list: &str) -> InstancePolicy {
        InstancePolicy {
            disk_templates: Some(list.split(',').map(str::to_owned).collect()),
            ..Default::default()
        }
    }

    #[test]
    fn the_default_template_is_the_first_enabled_one() {
        assert_eq!(InstancePolicy::default().default_template(), DiskTemplate::File);
        let available = ["file", "drbd"].map(str::to_owned);
        for (list, default, suggested) in [
            ("drbd,file", DiskTemplate::Mirror, DiskTemplate::Mirror),
            ("file,drbd", DiskTemplate::File, DiskTemplate::File),
            ("diskless,gluster,plain,drbd", DiskTemplate::Plain, DiskTemplate::Mirror),
        ] {
            let policy = enabling(list);
            assert_eq!(
                (policy.default_template(), policy.suggested_template(&available, 2)),
                (default, suggested)
            );
        }
    }

    #[test]
    fn an_image_gets_enough_memory_despite_ganetis_defaults() {
        let policy = InstancePolicy::default().filled();
        assert_eq!(policy.suggested_sizes(|_| Some(128), 0)[0], 128);
        assert_eq!(policy.suggested_sizes(|name| (name == "maxmem").then_some(128), 3072), [1024, 1, 3072]);
    }
}
