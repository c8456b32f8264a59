//! Carries out the calls about the trash.

use std::error::Error;

use muster_core::calls::{TrashCall, TrashData};
use muster_host::wall_clock_ms;

use crate::{
    backup,
    node::Node,
    storage::PoolSet,
    trash_records::{Record, State},
};

pub(super) fn perform(call: &TrashCall, on: &Node, pools: &PoolSet) -> Result<(), Box<dyn Error>> {
    let data = match call {
        TrashCall::Keep { data } => {
            for volume in &data.volumes {
                on.take_out_of_use(volume.name)?;
            }
            let PoolSet { cluster, pools } = pools.clone();
            on.trash.keep(Record {
                data: data.clone(),
                created_ms: wall_clock_ms(),
                cluster,
                pools,
                state: State::Kept,
            });
            data
        }
        TrashCall::Reclaim { data } => {
            if !on.trash.reclaim(data.entry)? {
                return Err("the node has deleted it, because it needed the space".into());
            }
            check_present(on, data)?;
            data
        }
    };
    // A label would say that the volume still holds a disk, or holds it for its former instance.
    Ok(data.volumes.iter().try_for_each(|volume| on.labels.remove(volume.name))?)
}

fn check_present(on: &Node, data: &TrashData) -> Result<(), Box<dyn Error>> {
    for volume in &data.volumes {
        on.disks.of_volume(volume)?.check_present()?;
    }
    let present = on.exports.list()?.own;
    if let Some(export) = data.exports.iter().find(|export| !present.contains(export)) {
        return Err(format!("export {export} is not on this node").into());
    }
    for generation in &data.generations {
        if !backup::has_generation(&on.backup_path(generation.directory), &generation.name)? {
            return Err(format!("generation {} is not on this node", generation.name).into());
        }
    }
    Ok(())
}
