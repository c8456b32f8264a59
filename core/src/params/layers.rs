//! Resolution of parameters through their layers.

use super::{Overrides, ParamDef, Params, value::choice};

choice! {
    /// The origin of a value. Later layers take precedence.
    Layer {
        BuiltIn = "built-in",
        Cluster = "cluster",
        Os = "os",
        /// The connection of a NIC's network to the node group.
        Network = "network",
        Instance = "instance",
        /// `gnt-instance start -H` or `-B`.
        Start = "start",
    }
}

/// The effective value of a parameter, and its origin.
#[derive(Debug, Clone)]
pub struct Setting {
    pub def: &'static ParamDef,
    pub value: String,
    pub layer: Layer,
}

/// Applies layers to the built-in values, in order.
pub fn resolve<T: Params>(layers: &[&Overrides<T>]) -> T {
    let mut params = T::default();
    for (name, value) in layers.iter().flat_map(|layer| layer.iter()) {
        params.set(name, value);
    }
    params.complete();
    params
}

/// Lists every honoured parameter, and every other one that a layer sets, by name.
pub fn settings<T: Params>(layers: &[(Layer, &Overrides<T>)]) -> Vec<Setting> {
    let last = |name: &str| layers.iter().rev().find_map(|(layer, set)| Some((*layer, set.get(name)?)));
    let params = resolve(&layers.iter().map(|(_, set)| *set).collect::<Vec<_>>());
    let honoured = params.entries().map(|(def, value)| {
        let layer = last(def.name).map_or(Layer::BuiltIn, |(layer, _)| layer);
        Setting { def, value, layer }
    });
    let others = T::OTHERS.iter().filter_map(|def| {
        last(def.name).map(|(layer, value)| Setting { def, value: value.to_owned(), layer })
    });
    let mut all: Vec<Setting> = honoured.chain(others).collect();
    all.sort_by_key(|setting| setting.def.name);
    all
}
