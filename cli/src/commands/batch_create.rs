//! Reads the file of `gnt-instance batch-create`.

use std::{fmt::Display, path::Path};

use muster_client::{
    Master, answer,
    request::{new_instance::parse_batch, params::Params},
};
use muster_core::{
    names::ProjectName,
    ops::{InstanceMultiAlloc, PlacementOptions},
    text::visible_line,
};
use muster_host::{UserFile, error_chain};
use muster_proto::v1::{self, GetClusterRequest};
use serde_json::{Value, json};

use crate::exit::Failure;

/// A message to the master has at most 4 MiB.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

pub(super) async fn read(
    master: &Master,
    path: &Path,
    placement: PlacementOptions,
    project: Option<ProjectName>,
) -> Result<InstanceMultiAlloc, Failure> {
    let invalid = |why: &dyn Display| {
        Failure::Usage(visible_line(&format!("invalid batch file {}: {why}", path.display())))
    };
    let file =
        UserFile::read_or_stdin(path, FILE_BYTES_MAX).map_err(|error| Failure::Usage(error_chain(&error)))?;
    let instances: Value = serde_json::from_str(file.text()).map_err(|why| invalid(&why))?;
    if !instances.is_array() {
        return Err(invalid(&"expected a JSON list with an object for each instance"));
    }
    let cluster = answer(master.queries().get_cluster(GetClusterRequest::default())).await?;
    let mut params = Params::new(&[], &json!({ "instances": instances }));
    let mut batch = parse_batch(&mut params, &cluster, &placement.into()).map_err(|why| invalid(&why))?;
    // The conversion of the whole list would not name the entry.
    for (index, entry) in batch.instances.iter_mut().enumerate() {
        entry.project = entry.project.take().or_else(|| project.clone().map(Into::into));
        InstanceMultiAlloc::try_from(v1::InstanceMultiAlloc { instances: vec![entry.clone()] })
            .map_err(|why| invalid(&format!("instances[{index}]: {}", error_chain(&why))))?;
    }
    InstanceMultiAlloc::try_from(batch).map_err(|why| invalid(&error_chain(&why)))
}
