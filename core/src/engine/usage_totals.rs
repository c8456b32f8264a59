//! Running totals of what projects use, so that the cost of a job does not grow with its project.

use std::collections::BTreeMap;

use uuid::Uuid;

use crate::{
    access::Usage,
    edit::{ConfigPart, Edit},
    model::Cluster,
};

/// The usage of the projects that were asked about, in one configuration. It is not stored.
#[derive(Debug, Clone, Default)]
pub struct UsageTotals(BTreeMap<Uuid, Usage>);

impl UsageTotals {
    pub(super) fn get(&mut self, cluster: &Cluster, project: Uuid) -> Usage {
        *self.0.entry(project).or_insert_with(|| cluster.usage(project))
    }

    /// Follows an edit that is about to be applied to this configuration.
    pub(super) fn note(&mut self, cluster: Option<&Cluster>, edit: &Edit) {
        let (name, new) = if let Edit::InstancePut { instance } = edit {
            (&instance.name, Some(&**instance))
        } else if let Edit::InstanceRemove { instance } = edit {
            (instance, None)
        } else {
            let is_whole =
                matches!(edit.touched(), ConfigPart::All | ConfigPart::Destroyed | ConfigPart::Image(_));
            if is_whole || matches!(edit, Edit::DefaultsSet { .. } | Edit::AccessRemove { .. }) {
                self.0.clear();
            }
            return;
        };
        let Some(cluster) = cluster else { return };
        if let Some(old) = cluster.instances.get(name)
            && let Some(total) = self.0.get_mut(&old.project)
        {
            *total = total.replaced(Usage::of(cluster, old), Usage::default());
        }
        if let Some(new) = new
            && let Some(total) = self.0.get_mut(&new.project)
        {
            *total = total.replaced(Usage::default(), Usage::of(cluster, new));
        }
    }
}
