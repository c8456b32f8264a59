//! Converts the entries, operations and calls of the trash.

use muster_core::{
    calls::{TrashCall, TrashData},
    model::{Cluster, TrashEntry},
    ops::{TrashRestore, TrashRevert},
};

use super::{
    WireError,
    message::{Field, Message, structs, variants},
    storage::volume_list,
};
use crate::v1;

structs! {
    TrashData = TrashData { entry, project, volumes as volume_list, exports, generations }
}

variants! {
    TrashCall, call: trash_call::Call;
    Keep { data }
    Reclaim { data }
}

impl Message for TrashRestore {
    type Wire = v1::TrashRestore;

    fn read(wire: Self::Wire) -> Result<Self, WireError> {
        let op = TrashRestore::new(Field::read("entry", wire.entry)?, Field::read("name", wire.name)?);
        Ok(TrashRestore { placement: Field::read("placement", wire.placement)?, ..op })
    }

    fn write(self) -> Self::Wire {
        v1::TrashRestore {
            entry: self.entry.write(),
            name: self.name.write(),
            placement: self.placement.write(),
        }
    }
}

impl Message for TrashRevert {
    type Wire = v1::TrashRevert;

    fn read(wire: Self::Wire) -> Result<Self, WireError> {
        let op = TrashRevert::new(Field::read("entry", wire.entry)?, Field::read("instance", wire.instance)?);
        Ok(TrashRevert { placement: Field::read("placement", wire.placement)?, ..op })
    }

    fn write(self) -> Self::Wire {
        v1::TrashRevert {
            entry: self.entry.write(),
            instance: self.instance.write(),
            placement: self.placement.write(),
        }
    }
}

/// Lists the trash of the part of the configuration that a caller sees.
pub fn entries(cluster: &Cluster) -> Vec<v1::TrashEntryInfo> {
    let names =
        std::collections::BTreeMap::from_iter(cluster.instances.values().map(|it| (it.uuid, &it.name)));
    let info = |entry: &TrashEntry| v1::TrashEntryInfo {
        uuid: entry.uuid.to_string(),
        id: entry.id(),
        kind: entry.kind().to_owned(),
        instance: entry
            .owner()
            .and_then(|owner| names.get(&owner).copied())
            .unwrap_or(&entry.name)
            .to_string(),
        description: entry.describe(),
        project: cluster.project_name(entry.project).to_owned(),
        node: entry.node.to_string(),
        size_mib: entry.size_mib(),
        created_ms: entry.created_ms,
        expires_ms: entry.expires_ms(),
        job: entry.job,
    };
    let mut entries = Vec::from_iter(cluster.trash.values().map(info));
    entries.sort_by_key(|entry| entry.created_ms);
    entries
}
