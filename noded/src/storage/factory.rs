//! The one place that knows the driver of each kind of pool.

use std::{path::Path, sync::Arc};

use super::{
    StorageError,
    driver::{Context, PoolDriver},
    ext::Ext,
    file::FileDisks,
    lvm::Lvm,
    rbd::Rbd,
};

pub(super) fn driver(context: Context) -> Result<Arc<dyn PoolDriver>, StorageError> {
    Ok(match context.pool.kind.name {
        "file" | "sharedfile" => Arc::new(FileDisks::at(Path::new(context.param("dir")))),
        "lvm" => Arc::new(Lvm(context)),
        "rbd" => Arc::new(Rbd(context)),
        "ext" => Arc::new(Ext(context)),
        other => {
            return Err(StorageError::Refused(format!(
                "this node has no driver for pools of the kind {other}"
            )));
        }
    })
}

#[cfg(test)]
mod tests {
    use muster_core::{
        ops::examples,
        storage::{Pool, PoolKind},
    };

    use super::*;

    #[test]
    fn every_kind_has_a_driver_with_the_capabilities_of_its_row() {
        for kind in PoolKind::all() {
            let (cluster, run, provider_dirs, limit) = Default::default();
            let context =
                Context { pool: Pool { kind, ..examples::pool("san") }, cluster, run, provider_dirs, limit };
            assert_eq!(driver(context).unwrap().fencing().is_some(), kind.fences, "{}", kind.name);
        }
    }
}
