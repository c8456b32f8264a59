//! The settings that adding and modifying a project share.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    access::{Ability, Allowed, Project, Record, Resource, Usage},
    model::Cluster,
    names::{GroupName, NetworkName, OsName, RemoteName},
    ops::{Plan, Refusal, common::lookup, examples},
    storage::PoolName,
};

/// Changes of a project. What is absent stays as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectSettings {
    pub description: Option<String>,
    /// `None` lifts a limit.
    pub quota: BTreeMap<Resource, Option<u64>>,
    pub networks: Option<Allowed<NetworkName>>,
    pub pools: Option<Allowed<PoolName>>,
    pub images: Option<Allowed<OsName>>,
    pub node_groups: Option<Allowed<GroupName>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remotes: Option<Allowed<RemoteName>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abilities: Option<Allowed<Ability>>,
}

impl ProjectSettings {
    pub(super) fn plan(&self, cluster: &Cluster, mut project: Project) -> Result<Plan, Refusal> {
        let ProjectSettings { description, quota, networks, pools, images, node_groups, remotes, abilities } =
            self.clone();
        project.abilities = abilities.unwrap_or(project.abilities);
        project.description = description.unwrap_or(project.description);
        // OS definitions are on the nodes, so the configuration cannot confirm these names.
        project.images = images.unwrap_or(project.images);
        if let Some(names) = networks {
            project.networks = names
                .try_map(|name| crate::ops::common::allocation::network(cluster, name).map(|it| it.uuid))?;
        }
        if let Some(names) = pools {
            project.pools = names.try_map(|name| cluster.pools.named(name).map(|it| it.name.clone()))?;
        }
        if let Some(names) = node_groups {
            project.node_groups = names.try_map(|name| lookup::group(cluster, name).map(|it| it.uuid))?;
        }
        if let Some(names) = remotes {
            project.remotes = names.try_map(|name| cluster.offsite.remote(name).map(|it| it.uuid))?;
        }
        let backups = cluster.backup_usage(cluster.exports.values()).remove(&project.uuid).unwrap_or(0);
        let used: Usage =
            [cluster.usage(project.uuid), Usage::only(Resource::BackupMib, backups)].into_iter().sum();
        let mut plan = Plan::new();
        for (resource, limit) in quota {
            project.quota.remove(&resource);
            project.quota.extend(limit.map(|limit| (resource, limit)));
            if limit.is_some_and(|limit| limit < used.get(resource)) {
                let used = resource.show(used.get(resource));
                plan.warnings
                    .push(format!("project {} already uses {used}, which exceeds its quota", project.name));
            }
        }
        if self.abilities.is_some()
            && project.abilities.contains(&Ability::Images)
            && !project.quota.contains_key(&Resource::ImageMib)
        {
            plan.warnings.push(format!(
                "the images of project {} have no limit: set one with --quota images=SIZE",
                project.name
            ));
        }
        Ok(plan.edit(super::common::put(Record::Project(project))))
    }

    pub(super) fn example() -> Self {
        ProjectSettings {
            quota: [(Resource::Instances, Some(20)), (Resource::DiskMib, None)].into(),
            networks: Some(Allowed::All),
            images: Some(Allowed::Only([examples::label("debian")].into())),
            ..ProjectSettings::default()
        }
    }
}
