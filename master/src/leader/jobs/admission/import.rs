//! Reads the manifest of an import from a path or a remote, so that the job can lock and check what it describes.

use muster_core::{
    catalogue::Purpose,
    model::{Cluster, backup::manifest},
    ops::InstanceAdd,
    text::visible_line,
};
use muster_proto::v1;
use tonic::Status;

use crate::leader::{backups::records, offsite, state::LeaderState};

pub(super) async fn read_source(
    term: &LeaderState,
    cluster: &Cluster,
    add: &mut InstanceAdd,
) -> Result<(), Status> {
    let project = add.requested_project(cluster);
    let Some(source) = &mut add.source else { return Ok(()) };
    if source.remote.is_some() {
        return offsite::read_backup(term, cluster, source, Purpose::Import { project })
            .await
            .map(|()| source.expect_nics(cluster, project));
    }
    let handle = &term.handle;
    records::prepare(handle, cluster, &source.node, &source.export, None).await;
    // The job reports a node that cannot be used.
    let is_usable = cluster.nodes.get(&source.node).is_some_and(|node| !node.offline && !node.hooks_only);
    let Some(path) = source.path().filter(|_| is_usable) else { return Ok(()) };
    let node = source.node.clone();
    let refuse =
        |why: &str| Status::failed_precondition(format!("cannot import from {node}: {}", visible_line(why)));
    let roots = cluster.allowed.directories.iter().map(ToString::to_string).collect();
    let request = v1::ReadManifestRequest {
        context: None,
        path: path.to_string(),
        roots,
        generation: source.generation,
        name: None,
    };
    let read = async { handle.nodes.node(&node)?.read_manifest(request).await }.await;
    let read = read.map_err(|error| refuse(&error.to_string()))?;
    if read.is_ganeti {
        return add
            .read_ganeti_export(cluster, &read.manifest)
            .map_err(|why| refuse(&format!("{path}/config.ini: {why}")));
    }
    let export = manifest::parse(&read.manifest, &node, path.as_str());
    source.found =
        Some(Box::new(export.map_err(|why| refuse(&format!("invalid manifest in {path}: {why}")))?));
    source.expect_nics(cluster, project);
    Ok(())
}
