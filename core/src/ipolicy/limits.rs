//! Evaluation of instance policies: inheritance, completion for placement tools, and violations.

use super::{Bounds, InstancePolicy, Limit, Specs};
use crate::{disk_template::DiskTemplate, params::BeParams};

/// A value to which a limit applies, with its name in messages.
type Measure = (Limit, String, u64);

impl Limit {
    /// Returns the minimum, the standard and the maximum that stand in for unset ones. The last two are Ganeti's defaults.
    fn usual(self) -> [u64; 3] {
        match self {
            Limit::CpuCount => [1, 1, 8],
            Limit::DiskCount => [0, 1, 16],
            Limit::DiskSize => [1, 1024, 1024 * 1024],
            Limit::MemorySize => [1, 128, 32 * 1024],
            Limit::NicCount => [0, 1, 8],
            Limit::SpindleUse => [0, 1, 12],
        }
    }
}

impl Bounds {
    fn excesses(&self, values: &[Measure]) -> Vec<String> {
        let excess = |(limit, name, value): &Measure| {
            let unit = if limit.is_size() { " MiB" } else { "" };
            let below = self.min.get(limit).filter(|min| value < *min).map(|min| ("below the minimum", min));
            let above = self.max.get(limit).filter(|max| value > *max).map(|max| ("above the maximum", max));
            below.or(above).map(|(side, bound)| format!("{name} is {value}{unit}, {side} of {bound}{unit}"))
        };
        values.iter().filter_map(excess).collect()
    }

    /// Completes the range, so that it still contains the values of `std` that it does not exclude.
    fn filled(&self, std: &Specs) -> Bounds {
        let mut filled = self.clone();
        for limit in Limit::ALL {
            let [least, _, most] = limit.usual();
            let set =
                || [&self.min, std, &self.max].into_iter().filter_map(|specs| specs.get(&limit).copied());
            filled.min.entry(limit).or_insert_with(|| set().fold(least, u64::min));
            filled.max.entry(limit).or_insert_with(|| set().fold(most, u64::max));
        }
        filled
    }

    /// Moves each value to the nearest one within the range.
    fn clamp(&self, specs: &mut Specs) {
        for (limit, value) in specs {
            let (min, max) = (self.min.get(limit).unwrap_or(&0), self.max.get(limit).unwrap_or(&u64::MAX));
            *value = (*value).max(*min).min(*max);
        }
    }
}

impl InstancePolicy {
    /// Returns a group's policy with the parts that it inherits from the cluster's. The cluster's standard instance is
    /// adjusted to the group's limits.
    #[must_use]
    pub fn inheriting(&self, cluster: &InstancePolicy) -> Self {
        let policy = InstancePolicy {
            bounds: if self.bounds.is_empty() { &cluster.bounds } else { &self.bounds }.clone(),
            std: cluster.std.clone(),
            disk_templates: self.disk_templates.as_ref().or(cluster.disk_templates.as_ref()).cloned(),
            vcpu_ratio: self.vcpu_ratio.as_ref().or(cluster.vcpu_ratio.as_ref()).cloned(),
            spindle_ratio: self.spindle_ratio.as_ref().or(cluster.spindle_ratio.as_ref()).cloned(),
            memory_ratio: self.memory_ratio.as_ref().or(cluster.memory_ratio.as_ref()).cloned(),
            disk_ratio: self.disk_ratio.as_ref().or(cluster.disk_ratio.as_ref()).cloned(),
            host_memory_mib: self.host_memory_mib.or(cluster.host_memory_mib),
            enforce_capacity: self.enforce_capacity.or(cluster.enforce_capacity),
        };
        policy.with_allowed_std(&cluster.std)
    }

    /// Fills unset parts for tools that need complete policies: minima of 0 or 1, and Ganeti's usual maxima and ratios.
    #[must_use]
    pub fn filled(&self) -> Self {
        let unlimited = [Bounds::default()];
        let ranges = if self.bounds.is_empty() { &unlimited[..] } else { &self.bounds[..] };
        let mut std: Specs = Limit::ALL.into_iter().map(|limit| (limit, limit.usual()[1])).collect();
        std.extend(&self.std);
        let templates = || DiskTemplate::ALL.map(|template| template.ganeti_name().to_owned()).to_vec();
        let policy = InstancePolicy {
            bounds: ranges.iter().map(|range| range.filled(&self.std)).collect(),
            std,
            disk_templates: Some(self.disk_templates.clone().unwrap_or_else(templates)),
            vcpu_ratio: Some(self.vcpu_ratio.as_deref().unwrap_or("4.0").to_owned()),
            spindle_ratio: Some(self.spindle_ratio.as_deref().unwrap_or("32.0").to_owned()),
            ..self.clone()
        };
        policy.with_allowed_std(&self.std)
    }

    /// Moves a standard instance that no range allows into the range that is nearest to the values in `set`.
    fn with_allowed_std(mut self, set: &Specs) -> Self {
        let nearest = self.bounds.iter().min_by_key(|range| range.excesses(&measures(set)).len());
        if let Some(range) = nearest.filter(|_| !self.excesses(&self.std_values()).is_empty()) {
            range.clamp(&mut self.std);
        }
        self
    }

    pub(super) fn std_values(&self) -> Vec<Measure> {
        measures(&self.std)
    }

    /// Describes the values outside the range that excludes the fewest of them.
    pub(super) fn excesses(&self, values: &[Measure]) -> Vec<String> {
        self.bounds.iter().map(|range| range.excesses(values)).min_by_key(Vec::len).unwrap_or_default()
    }

    /// Describes a template that is not allowed.
    pub(crate) fn template_violation(&self, template: DiskTemplate) -> Option<String> {
        let words = self
            .disk_templates
            .as_ref()
            .filter(|words| words.iter().all(|word| word != template.ganeti_name()))?;
        Some(format!(
            "disk template {} is not among the allowed ones ({})",
            template.as_str(),
            words.join(", ")
        ))
    }

    /// Describes each limit that an instance exceeds.
    pub fn violations(
        &self,
        template: DiskTemplate,
        be: &BeParams,
        disk_sizes_mib: &[u64],
        nics: usize,
    ) -> Vec<String> {
        let count = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        let mut specs = Specs::from([
            (Limit::CpuCount, be.vcpus.0.into()),
            (Limit::MemorySize, be.memory_mib()),
            (Limit::NicCount, count(nics)),
            (Limit::SpindleUse, be.spindle_use.0.into()),
        ]);
        // As in Ganeti, the list of templates alone decides about diskless instances.
        specs.extend(template.has_disks().then_some((Limit::DiskCount, count(disk_sizes_mib.len()))));
        let mut values = measures(&specs);
        let disk =
            |(index, mib): (usize, &u64)| (Limit::DiskSize, format!("disk-size of disk {index}"), *mib);
        values.extend(disk_sizes_mib.iter().enumerate().map(disk));
        let mut violations = self.excesses(&values);
        violations.extend(self.template_violation(template));
        violations
    }
}

fn measures(specs: &Specs) -> Vec<Measure> {
    specs.iter().map(|(limit, value)| (*limit, limit.as_str().to_owned(), *value)).collect()
}
