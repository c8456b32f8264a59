//! The CPUs that nodes can give to guests: which features a migration would take away, and which model suits a group.
//!
//! QEMU starts a guest with the features of its `cpu_type` that the node has, and drops the others. The features of a
//! running guest therefore follow from that parameter and its primary node.

use std::collections::{BTreeMap, BTreeSet};

use crate::params::{Accel, CpuType, ParamValue};

/// A node does not report the models of which it lacks more features than this.
pub const UNAVAILABLE_MAX: usize = 12;
/// The features by which a model must exceed a simpler one for each flag that it needs.
const FLAG_COST: usize = 3;

/// A node's CPU, as its QEMU sees it. Features have QEMU's names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostCpu {
    /// The accelerator for which this holds: `kvm` or `tcg`.
    pub accel: Accel,
    /// The features of the model `host`.
    pub features: BTreeSet<String>,
    pub models: BTreeMap<String, CpuModel>,
}

/// A named CPU model on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CpuModel {
    /// The number of its features, including those that the node lacks.
    pub feature_count: usize,
    pub unavailable: BTreeSet<String>,
}

/// Whether flags turn a feature on or off. QEMU accepts `_` and `.` for `-`, and the last flag counts.
fn flag_for(flags: &str, feature: &str) -> Option<bool> {
    let plain = |name: &str| name.replace(['_', '.'], "-");
    let parse = |flag: &str| match flag.split_once('=') {
        Some((name, value)) => (plain(name), !matches!(value, "off" | "no" | "false" | "n")),
        None => (plain(flag.trim_start_matches(['+', '-'])), !flag.starts_with('-')),
    };
    flags.rsplit(',').map(parse).find(|(name, _)| *name == plain(feature)).map(|(_, is_on)| is_on)
}

impl HostCpu {
    /// Lists the features that a guest of this node would lose on the target. It is empty where the reports do not tell.
    pub fn lost_on<'a>(&'a self, target: &'a HostCpu, cpu_type: &CpuType, accel: Accel) -> Vec<&'a str> {
        if self.accel != target.accel || (accel != Accel::Auto && accel != self.accel) {
            return Vec::new();
        }
        let (model, flags) = cpu_type.split();
        let model = if model == "auto" && self.accel == Accel::Tcg { "qemu64" } else { model };
        // Without the target's report on a model, any feature may be part of it.
        let in_model = |feature| target.models.get(model).is_none_or(|it| it.unavailable.contains(feature));
        let lost = self.features.difference(&target.features);
        lost.filter(|it| flag_for(flags, it).unwrap_or_else(|| in_model(*it))).map(String::as_str).collect()
    }
}

/// Returns the `cpu_type` with the most features that is the same on all these nodes.
pub fn common_model(hosts: &[&HostCpu]) -> Option<String> {
    let candidate = |(name, model): (&String, &CpuModel)| {
        let mut off = BTreeSet::new();
        for host in hosts {
            off.extend(host.models.get(name)?.unavailable.iter().map(|feature| format!(",-{feature}")));
        }
        let text = name.clone() + &String::from_iter(off.iter().map(String::as_str));
        let rank = model.feature_count.saturating_sub(off.len() * FLAG_COST);
        // Of equal ones, the first by name is the plainest.
        CpuType::parse(&text).is_some().then_some((rank, std::cmp::Reverse(text)))
    };
    hosts.first()?.models.iter().filter_map(candidate).max().map(|(_, text)| text.0)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns a KVM host that lacks these features of the newest model.
    pub(crate) fn host(lacks: &[&str]) -> HostCpu {
        let models = [
            ("Old", &["sse4.2"][..], 40),
            ("Middle", &["sse4.2", "aes", "hle"], 50),
            ("New", &["sse4.2", "aes", "hle", "sha-ni", "avx512f"], 52),
        ];
        let select = |features: &[&str], is_missing: bool| {
            features.iter().filter(|it| lacks.contains(it) == is_missing).map(ToString::to_string).collect()
        };
        let model = |(name, features, feature_count): (&str, _, _)| {
            (name.to_owned(), CpuModel { feature_count, unavailable: select(features, true) })
        };
        HostCpu { accel: Accel::Kvm, features: select(models[2].1, false), models: models.map(model).into() }
    }

    #[test]
    fn a_guest_loses_what_it_has_and_the_target_lacks() {
        let (source, target) = (host(&["avx512f"]), host(&["hle", "sha-ni", "avx512f"]));
        for (cpu_type, expected) in [
            ("auto", "hle sha-ni"),
            ("host,-sha_ni", "hle"),
            ("host,hle=off,-sha-ni", ""),
            ("New", "hle sha-ni"),
            ("Middle", "hle"),
            ("Middle,-hle", ""),
            ("Old", ""),
            ("Old,+sha-ni,+avx512f", "sha-ni"),
            ("Unreported", "hle sha-ni"),
        ] {
            let cpu_type = CpuType::parse(cpu_type).unwrap();
            assert_eq!(source.lost_on(&target, &cpu_type, Accel::Auto).join(" "), expected, "{cpu_type:?}");
            assert!(target.lost_on(&source, &cpu_type, Accel::Auto).is_empty());
            assert!(source.lost_on(&target, &cpu_type, Accel::Tcg).is_empty(), "it is emulated");
        }
    }

    #[test]
    fn the_common_model_has_the_most_features_and_few_flags() {
        let common = |lacks: &[&[&str]]| {
            let hosts = Vec::from_iter(lacks.iter().map(|it| host(it)));
            common_model(&Vec::from_iter(&hosts))
        };
        assert_eq!(common(&[&[], &[]]).unwrap(), "New");
        assert_eq!(common(&[&[], &["sha-ni"]]).unwrap(), "Middle");
        assert_eq!(common(&[&["hle"], &[]]).unwrap(), "New,-hle");
        assert_eq!(common(&[&["hle"], &["sha-ni"]]).unwrap(), "Middle,-hle");
        assert_eq!(common(&[]), None);
    }
}
