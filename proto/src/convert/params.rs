//! Converts parameters and instance policies between protobuf and core types.

use std::collections::{BTreeMap, HashMap};

use muster_core::{
    ipolicy::{InstancePolicy, PolicyChange},
    params::{Layer, Overrides, ParamChange, ParamDef, ParamSet, ParamValue, Params, Setting},
};

use super::{WireError, fields, message::Field};
use crate::v1;

/// Most entries of a map in a request, which is more than any family of parameters accepts.
const ENTRIES_MAX: usize = 256;
/// Longest value in such a map, in bytes: twice the longest OS parameter.
const VALUE_BYTES_MAX: usize = 8192;

fn parameter(name: &str, value: &str, layer: Layer) -> v1::Parameter {
    v1::Parameter { name: name.to_owned(), value: value.to_owned(), source: layer.show() }
}

/// Converts every given setting.
pub fn to_wire(settings: &[Setting]) -> Vec<v1::Parameter> {
    settings.iter().map(|setting| parameter(setting.def.name, &setting.value, setting.layer)).collect()
}

/// Lists the parameters that the layers set, by name. It resolves nothing, so it is cheap, but does not suit a family with
/// derived values.
pub(super) fn sparse<T>(layers: &[(Layer, &Overrides<T>)]) -> Vec<v1::Parameter> {
    let all = layers.iter().flat_map(|(layer, set)| set.iter().map(|(name, value)| (name, (value, *layer))));
    let last: BTreeMap<_, _> = all.collect();
    last.into_iter().map(|(name, (value, layer))| parameter(name, value, layer)).collect()
}

/// Completes a sparse list with the built-in and derived values, by name. Names that this program does not know are skipped.
pub fn settings<T: Params>(wire: &[v1::Parameter]) -> Vec<Setting> {
    let listed = |def: &'static ParamDef| {
        let found = wire.iter().find(|parameter| parameter.name == def.name)?;
        // A source of a newer master is at least not the built-in one.
        let layer = Layer::parse(&found.source).unwrap_or(Layer::Instance);
        Some(Setting { def, value: found.value.clone(), layer })
    };
    let values = resolved::<T>(wire);
    let honoured = values
        .entries()
        .map(|(def, value)| listed(def).unwrap_or(Setting { def, value, layer: Layer::BuiltIn }));
    let mut all: Vec<Setting> = honoured.chain(T::OTHERS.iter().filter_map(listed)).collect();
    all.sort_by_key(|setting| setting.def.name);
    all
}

/// Returns the typed values of a sparse list. Names and values that this program does not know are skipped.
pub fn resolved<T: Params>(wire: &[v1::Parameter]) -> T {
    let mut params = T::default();
    for parameter in wire {
        params.set(&parameter.name, &parameter.value);
    }
    params.complete();
    params
}

/// Reads a policy from a query response. Parts that this program does not know are skipped.
pub fn policy(wire: &HashMap<String, String>) -> InstancePolicy {
    let sorted: BTreeMap<_, _> = wire.iter().collect();
    sorted.into_iter().fold(InstancePolicy::default(), |policy, (name, value)| {
        let change = PolicyChange::from_pairs([(name.clone(), value.clone())].into());
        change.and_then(|change| policy.changed(&change)).unwrap_or(policy)
    })
}

/// Checks the size of a map in a request, and sorts it so that the same request always gets the same error.
pub(super) fn bounded(
    field: &'static str,
    wire: HashMap<String, String>,
) -> Result<BTreeMap<String, String>, WireError> {
    if wire.len() > ENTRIES_MAX {
        return Err(WireError::wrong(field, &format!("{} entries", wire.len()), "expected at most 256"));
    }
    let sorted: BTreeMap<_, _> = wire.into_iter().collect();
    match sorted.iter().find(|(_, value)| value.len() > VALUE_BYTES_MAX) {
        Some((name, _)) => Err(WireError::wrong(field, name, "expected a value of at most 8192 bytes")),
        None => Ok(sorted),
    }
}

/// Collects names and values into a protobuf map.
pub(super) fn map<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> HashMap<String, String> {
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

impl<T: ParamSet> Field for ParamChange<T> {
    type Wire = HashMap<String, String>;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        fields::params(field, ParamChange::from_pairs(bounded(field, wire)?))
    }
    fn write(self) -> Self::Wire {
        map(self.iter())
    }
}

impl Field for PolicyChange {
    type Wire = HashMap<String, String>;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        fields::params(field, PolicyChange::from_pairs(bounded(field, wire)?))
    }
    fn write(self) -> Self::Wire {
        self.to_pairs().into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use muster_core::params::{self, BeParams, HvParams};

    use super::*;

    fn lines(settings: &[Setting]) -> Vec<String> {
        settings.iter().map(|it| format!("{}={} ({})", it.def.name, it.value, it.layer.as_str())).collect()
    }

    #[test]
    fn a_sparse_list_is_completed_to_the_settings_of_its_layers() {
        let cluster = Overrides::<HvParams>::from_pairs([("accel", "kvm"), ("use_chroot", "yes")]).unwrap();
        let own = Overrides::from_pairs([("accel", "auto"), ("nic_type", "e1000")]).unwrap();
        let layers = [(Layer::Cluster, &cluster), (Layer::Instance, &own)];
        let mut wire = sparse(&layers);
        assert_eq!(wire.len(), 3);
        wire.push(parameter("from_a_newer_master", "1", Layer::Cluster));
        let expected = params::settings(&layers);
        assert_eq!(lines(&settings::<HvParams>(&wire)), lines(&expected));
        assert_eq!(lines(&settings::<HvParams>(&to_wire(&expected))), lines(&expected));
        assert_eq!(resolved::<HvParams>(&wire), params::resolve(&[&cluster, &own]));
    }

    #[test]
    fn minmem_is_derived_from_the_listed_maxmem() {
        let found = lines(&settings::<BeParams>(&[parameter("maxmem", "512", Layer::Instance)]));
        assert!(found.contains(&"minmem=512 (built-in)".to_owned()), "{found:?}");
    }

    #[test]
    fn a_policy_survives_the_wire_despite_unknown_parts() {
        let pairs = [("specs-cpu-count", "min=1,max=4"), ("ipolicy-vcpu-ratio", "2.5")];
        let change = PolicyChange::read("ipolicy", map(pairs.into_iter())).unwrap();
        let expected = InstancePolicy::default().changed(&change).unwrap();
        let mut wire: HashMap<_, _> = expected.to_pairs().into_iter().collect();
        wire.insert("from-a-newer-master".to_owned(), "1".to_owned());
        assert!(!expected.is_empty());
        assert_eq!(policy(&wire), expected);
    }
}
