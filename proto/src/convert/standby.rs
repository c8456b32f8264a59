//! Converts standby instances and their operations between protobuf and core types.

use std::collections::{BTreeMap, HashMap};

use muster_core::{
    offsite::{Following, StandbyState},
    ops::{BackupDrill, BackupPromote, Change, StandbySettings, StandbyUpdate},
};

use super::{
    WireError,
    message::{Field, Message, structs, variants},
    params,
};
use crate::v1;

/// A mapping of names.
mod names {
    use super::{BTreeMap, Field, HashMap, WireError, params};

    pub(super) fn read<T: Field<Wire = String> + Ord>(
        field: &'static str,
        wire: HashMap<String, String>,
    ) -> Result<BTreeMap<T, T>, WireError> {
        params::bounded(field, wire)?
            .into_iter()
            .map(|(from, to)| Ok((T::read(field, from)?, T::read(field, to)?)))
            .collect()
    }

    pub(super) fn write<T: Field<Wire = String>>(names: BTreeMap<T, T>) -> HashMap<String, String> {
        names.into_iter().map(|(from, to)| (from.write(), to.write())).collect()
    }
}

structs! {
    StandbySettings = StandbySettings {
        every_ms, max_age_ms, instances, all_instances, pool, pools as names, networks as names, projects as names, hv, be
    }
}

/// Converts operations that have further fields, which only the master sets.
macro_rules! requests {
    ($($name:ident { $($field:ident),+; $($local:ident),+ })+) => {$(
        impl Message for $name {
            type Wire = v1::$name;

            fn read(v1::$name { $($field),+ }: v1::$name) -> Result<Self, WireError> {
                Ok($name { $($field: Field::read(stringify!($field), $field)?,)+ $($local: Default::default()),+ })
            }

            fn write(self) -> v1::$name {
                v1::$name { $($field: self.$field.write()),+ }
            }
        }
    )+};
}

requests! {
    BackupDrill { instance, backup, node, pool, timeout_ms, placement; is_clone }
    BackupPromote { instances, all, remote, source_is_stopped, planned, ignore_consistency, no_update, start; after, found }
    StandbyUpdate { instance, remote, source, node, placement; found }
}

pub(super) fn settings_info(following: &Following) -> Option<v1::StandbySettings> {
    let Following { every_ms, max_age_ms, instances, pool, pools, networks, projects, hv, be } =
        following.clone();
    let settings = StandbySettings {
        every_ms: Some(every_ms),
        max_age_ms: Some(max_age_ms),
        all_instances: instances.is_empty(),
        instances: instances.into_iter().collect(),
        pool: pool.map(Change::Set),
        pools,
        networks,
        projects,
        hv: hv.into(),
        be: be.into(),
    };
    settings.write()
}

pub fn state_info(state: &StandbyState) -> v1::StandbyState {
    v1::StandbyState {
        remote: state.remote.to_string(),
        source: state.source.to_string(),
        backup: state.backup.to_string(),
        generation: state.generation,
        data_ms: state.data_ms,
        did_shutdown: state.did_shutdown,
    }
}
