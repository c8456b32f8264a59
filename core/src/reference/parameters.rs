//! Descriptions of the hook variables that the parameter tables define.

use std::sync::LazyLock;

use crate::params::{BeParams, DiskParams, HvParams, NicParams, ParamSet, Params, Support};

/// The described name of the variables of hypervisor parameters that are stored without effect.
pub(super) const OTHER_HV: &str = "INSTANCE_HV_name";

static MEANINGS: LazyLock<Vec<(String, String)>> = LazyLock::new(|| {
    [
        rows::<HvParams>(|name| format!("INSTANCE_HV_{name}")),
        rows::<BeParams>(|name| format!("INSTANCE_BE_{name}")),
        rows::<DiskParams>(|name| format!("INSTANCE_DISKn_{}", name.to_ascii_uppercase())),
        rows::<NicParams>(|name| format!("INSTANCE_NICn_{}", name.to_ascii_uppercase())),
    ]
    .concat()
});

fn rows<T: Params>(variable: impl Fn(&str) -> String) -> Vec<(String, String)> {
    T::TABLE
        .iter()
        .map(|def| (variable(def.name), format!("the {} parameter {}", T::NAME, def.name)))
        .collect()
}

/// Iterates over the variable of each honoured parameter, with its description.
pub(super) fn meanings() -> impl Iterator<Item = (&'static str, &'static str)> {
    MEANINGS.iter().map(|(name, meaning)| (name.as_str(), meaning.as_str()))
}

/// Whether a variable is that of a hypervisor parameter that can be set, but is not honoured.
pub(super) fn is_other_hv(variable: &str) -> bool {
    let def = variable.strip_prefix("INSTANCE_HV_").and_then(HvParams::def);
    def.is_some_and(|def| matches!(def.support, Support::Ignored | Support::Fixed))
}
