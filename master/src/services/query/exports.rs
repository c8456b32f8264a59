//! Filters and pages the list of backups on nodes.

use std::collections::BTreeSet;

use muster_core::{
    model::{Cluster, Export},
    names::NodeName,
};
use muster_proto::{convert::backup::export_infos, v1};
use tonic::Status;
use uuid::Uuid;

/// A page is named by its first directory. It has whole directories, whose generations are ordered by each other.
pub(super) fn list(
    cluster: &Cluster,
    nodes: &BTreeSet<&NodeName>,
    wanted: &v1::ListExportsRequest,
) -> Result<v1::ListExportsResponse, Status> {
    let page = wanted.page.as_deref().map_or(Ok(Uuid::nil()), |page| {
        Uuid::try_parse(page)
            .map_err(|_| Status::invalid_argument(format!("{page:.80} is not a page: expected a next_page")))
    })?;
    let present = BTreeSet::from_iter(cluster.instances.values().map(|it| it.uuid));
    let holder = cluster.instances.values().find(|it| Some(it.name.as_str()) == wanted.instance.as_deref());
    let is_wanted = |export: &&Export| {
        let is_named =
            |name| export.instance.as_str() == name || holder.is_some_and(|it| export.belongs_to(it));
        nodes.contains(&export.node)
            && export.directory() >= page
            && (!wanted.removed || export.owner.is_some_and(|owner| !present.contains(&owner)))
            && wanted.instance.as_deref().is_none_or(is_named)
    };
    let mut exports = Vec::from_iter(cluster.exports.values().filter(is_wanted));
    let mut directories = Vec::from_iter(exports.iter().map(|it| it.directory()));
    directories.sort_unstable();
    let last = usize::try_from(wanted.limit).ok().and_then(|limit| directories.get(limit.checked_sub(1)?));
    let next = last.and_then(|last| directories.iter().find(|it| *it > last));
    exports.retain(|it| next.is_none_or(|next| it.directory() < *next));
    Ok(v1::ListExportsResponse {
        exports: export_infos(cluster, exports.into_iter()),
        next_page: next.map(ToString::to_string),
    })
}
