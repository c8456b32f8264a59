//! The assembly of the field table.

use std::{collections::HashSet, sync::LazyLock};

use super::{Field, devices, instance, params, recovery, usage};

static FIELDS: LazyLock<Vec<Field>> = LazyLock::new(|| {
    let mut names = HashSet::new();
    let all = [instance::fields(), usage::fields(), recovery::fields(), devices::fields(), params::fields()];
    // The first row of a name wins, so that a written row can replace a generated one.
    all.into_iter().flatten().filter(|field| names.insert(field.name.clone())).collect()
});

/// Returns all fields of instances.
pub fn instance_fields() -> &'static [Field] {
    &FIELDS
}

/// Finds a field by its name.
pub fn instance_field(name: &str) -> Option<&'static Field> {
    FIELDS.iter().find(|field| field.name == name)
}
