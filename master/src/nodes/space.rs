//! The backup remotes whose free space a node is asked to report.

use muster_core::{
    model::Cluster,
    names::NodeName,
    offsite::{Backend, Remote},
};

/// Lists the remotes that are directories, that the cluster writes to, and that this node looks after.
pub(crate) fn remote_directories<'a>(
    cluster: &'a Cluster,
    node: &'a NodeName,
) -> impl Iterator<Item = &'a Remote> {
    let remotes = cluster.offsite.remotes.values();
    remotes
        .filter(move |it| it.node == *node && !it.is_read_only && it.location.backend() == Backend::Directory)
}
