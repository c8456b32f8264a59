//! The names of existing objects that a form's fields suggest.

use std::collections::BTreeMap;

use muster_client::{suggestions::is_iso, words::text::size};

use crate::{answer::Refusal, console::data::Source};

/// The kind of object that a field names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Suggest {
    Nodes,
    Groups,
    Oses,
    Isos,
    Networks,
    Pools,
    Projects,
    Remotes,
}

impl Suggest {
    /// Lists the names, each with a remark that helps to choose.
    pub(super) async fn names(self, data: &Source) -> Result<BTreeMap<String, String>, Refusal> {
        Ok(match self {
            Suggest::Projects => {
                data.projects().await?.into_iter().map(|it| (it.name, it.description)).collect()
            }
            Suggest::Nodes if data.rights.roles.is_restricted() => {
                data.project_nodes().await?.into_iter().map(|node| (node, String::new())).collect()
            }
            Suggest::Nodes => {
                let nodes = data.nodes().await?.into_iter().filter(|node| !node.offline && !node.drained);
                let remarks = nodes.map(|node| {
                    let free = node
                        .commit_limit
                        .zip(node.committed)
                        .map(|(limit, used)| limit.memory_mib.saturating_sub(used.memory_mib));
                    (
                        node.name,
                        free.map(|free| format!("{} of memory unassigned", size(free))).unwrap_or_default(),
                    )
                });
                remarks.collect()
            }
            Suggest::Remotes => {
                data.offsite().await?.remotes.into_iter().map(|it| (it.name, String::new())).collect()
            }
            Suggest::Groups => data.groups().await?.into_iter().map(|it| (it.name, String::new())).collect(),
            Suggest::Oses => {
                let (current, others) = (
                    data.oses_of_master().await?,
                    data.oses().await.and_then(Result::ok).unwrap_or_default(),
                );
                let mut names = BTreeMap::new();
                let definitions = current.nodes.iter().chain(&others.nodes).flat_map(|node| &node.oses);
                for os in definitions.filter(|os| os.problem.is_none()) {
                    let variants = os.variants.iter().map(|variant| format!("{}+{variant}", os.name));
                    let all = variants.chain(os.variants.is_empty().then(|| os.name.clone()));
                    names.extend(all.map(|name| (name, "OS definition".to_owned())));
                }
                let disks = current.images.into_iter().filter(|image| !is_iso(image));
                names.extend(disks.map(|image| (image.name, "image".to_owned())));
                names
            }
            Suggest::Isos => {
                let images = data.oses_of_master().await?.images.into_iter();
                images.filter(is_iso).map(|image| (image.name, String::new())).collect()
            }
            Suggest::Networks => data.networks().await?.into_iter().map(|it| (it.name, it.subnet)).collect(),
            Suggest::Pools => {
                let listed = data.pools().await.and_then(Result::ok).unwrap_or_default();
                listed
                    .pools
                    .iter()
                    .filter_map(|it| it.pool.clone())
                    .map(|pool| (pool.name, pool.kind))
                    .collect()
            }
        })
    }
}
