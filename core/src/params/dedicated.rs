//! Types of the parameters that dedicate a node's CPUs, huge pages and PCI devices to a guest.

use std::{collections::BTreeSet, ops::RangeInclusive};

use super::{ParamValue, ValueKind, value::choice};

/// The CPUs that `sched_setaffinity` takes in a `cpu_set_t`.
const HOST_CPUS_MAX: usize = 1024;
const MASK_BYTES_MAX: usize = 4096;
/// Most passed devices of a guest.
const PCI_DEVICES_MAX: usize = 8;

choice! {
    /// The size of huge pages.
    HugePages { Mib2 = "2M", Gib1 = "1G" }
}

impl HugePages {
    pub const ALL: [HugePages; 2] = [HugePages::Mib2, HugePages::Gib1];

    pub fn mib(self) -> u64 {
        match self {
            HugePages::Mib2 => 2,
            HugePages::Gib1 => 1024,
        }
    }
}

choice! {
    /// The usual mount point of hugetlbfs, by which Ganeti asks for huge pages.
    MemPath { HugePages = "/dev/hugepages" }
}

/// Ganeti's CPU mask: one set of host CPUs for the whole guest, or one for each vCPU.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CpuMask(Vec<Vec<RangeInclusive<usize>>>);

impl CpuMask {
    /// Returns the sets. An empty one stands for `all`.
    pub fn sets(&self) -> Vec<BTreeSet<usize>> {
        self.0.iter().map(|ranges| ranges.iter().cloned().flatten().collect()).collect()
    }

    pub fn pins(&self) -> bool {
        self.0.iter().any(|ranges| !ranges.is_empty())
    }
}

impl ParamValue for CpuMask {
    const KIND: ValueKind = ValueKind::Text;

    fn accepted() -> String {
        "all, host CPUs such as 2-5\\,8, or one of these for each vCPU, such as 2:3:4-5:all".to_owned()
    }

    fn parse(text: &str) -> Option<Self> {
        let range = |text: &str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            Some(first.parse().ok()?..=last.parse().ok()?)
                .filter(|it| !it.is_empty() && *it.end() < HOST_CPUS_MAX)
        };
        let set =
            |text: &str| if text == "all" { Some(Vec::new()) } else { text.split(',').map(range).collect() };
        (text.len() <= MASK_BYTES_MAX).then(|| text.split(':').map(set).collect::<Option<_>>())?.map(CpuMask)
    }

    fn show(&self) -> String {
        let range = |it: &RangeInclusive<usize>| match it.start() == it.end() {
            true => it.start().to_string(),
            false => format!("{}-{}", it.start(), it.end()),
        };
        let set = |ranges: &Vec<_>| match ranges.is_empty() {
            true => "all".to_owned(),
            false => Vec::from_iter(ranges.iter().map(range)).join(","),
        };
        Vec::from_iter(self.0.iter().map(set)).join(":")
    }
}

/// The names of a guest's passed devices. A name that is repeated stands for several devices.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PciDevices(Vec<String>);

impl PciDevices {
    pub fn names(&self) -> &[String] {
        &self.0
    }

    /// Whether a node can map this name. No PCI address passes for a list of names.
    pub fn is_name(text: &str) -> bool {
        let is_allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"-_".contains(&b);
        text.len() <= 32 && text.starts_with(|c: char| c.is_ascii_lowercase()) && text.bytes().all(is_allowed)
    }
}

impl ParamValue for PciDevices {
    const KIND: ValueKind = ValueKind::Text;

    fn accepted() -> String {
        format!(
            "up to {PCI_DEVICES_MAX} lower-case names from pci_devices in noded.toml, such as gpu or gpu:gpu:nic"
        )
    }

    fn parse(text: &str) -> Option<Self> {
        let names = Vec::from_iter(text.split_terminator(':').map(str::to_owned));
        (names.len() <= PCI_DEVICES_MAX && names.iter().all(|name| Self::is_name(name)))
            .then_some(PciDevices(names))
    }

    fn show(&self) -> String {
        self.0.join(":")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masks_have_ganetis_syntax() {
        let mask = CpuMask::parse("1-2,5:all:7-7").unwrap();
        assert_eq!(mask.sets(), [[1, 2, 5].into(), BTreeSet::new(), [7].into()]);
        assert_eq!(mask.show(), "1-2,5:all:7");
        for wrong in ["", "1:", "3-1", "1,all", "1024", "-1", "1-2-3"] {
            assert_eq!(CpuMask::parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn devices_have_names_and_not_addresses() {
        assert_eq!(PciDevices::parse("gpu:gpu:nic-10g").unwrap().names().len(), 3);
        for wrong in ["0000:01:00.0", "af:00.0", "GPU", "a::b", "a:a:a:a:a:a:a:a:a"] {
            assert_eq!(PciDevices::parse(wrong), None, "{wrong}");
        }
    }
}
