//! Converts an instance between the disk templates `file` and `mirror`, by adding or removing the replicas of all its disks.

use super::{draft::Draft, modify::InstanceModify};
use crate::{
    disk_template::DiskTemplate,
    model::{Cluster, CopyState, Instance},
    ops::{
        Plan, Refusal, lookup,
        mirror::{self, mirroring},
        plan_parts,
    },
};

/// Checks `-t` and `-n` of a modification, and returns whether it converts.
pub(super) fn check(op: &InstanceModify, cluster: &Cluster, before: &Instance) -> Result<bool, Refusal> {
    let to_mirror = op.template == Some(DiskTemplate::Mirror);
    if op.secondary.is_some() && !to_mirror {
        return Err(Refusal(
            "only a conversion to the disk template mirror takes a secondary node".to_owned(),
        ));
    }
    let Some(template) = op.template else { return Ok(false) };
    let (name, from, to) = (&before.name, before.template.as_str(), template.as_str());
    if template == before.template {
        return Err(Refusal(format!("instance {name} already has the disk template {to}")));
    }
    if ![before.template, template].iter().all(|it| [DiskTemplate::File, DiskTemplate::Mirror].contains(it)) {
        return Err(Refusal(format!(
            "conversion from the disk template {from} to {to} is not supported, only between file and mirror: \
             export the instance and import it with -t {to}"
        )));
    }
    if !op.disks.is_empty() {
        return Err(Refusal("convert the disk template and change disks in separate commands".to_owned()));
    }
    if to_mirror && op.secondary.is_none() {
        return Err(Refusal(
            "the disk template mirror needs a secondary node: specify one with -n NODE".to_owned(),
        ));
    }
    op.secondary.iter().try_for_each(|node| lookup::node(cluster, node).map(|_| ()))?;
    // Without its primary, the replicas that a conversion to `file` removes may be all that is left.
    plan_parts::instance_reachable(cluster, name)?;
    Ok(true)
}

impl Draft<'_> {
    /// Gives every disk a replica in `state` on the secondary node, or removes all replicas if there is none.
    pub(super) fn convert(&mut self, state: CopyState) -> Result<(), Refusal> {
        self.instance.template = match &self.secondary {
            Some(node) => {
                mirror::add::check_node(self.cluster, &self.instance, node)?;
                DiskTemplate::Mirror
            }
            None => DiskTemplate::File,
        };
        for index in 0..self.instance.disks.len() {
            self.instance.disks[index].mirrors.clear();
            self.add_replica(index, state);
        }
        Ok(())
    }
}

/// Creates and fills the replicas that the instance gains, or removes those that it loses.
pub(super) fn plan(plan: Plan, cluster: &Cluster, before: &Instance, after: &Instance) -> Plan {
    let plan = mirroring::plan_added(plan, cluster, after, &mirroring::copies(after, |_| true));
    mirroring::plan_removed(plan, cluster, before, &mirroring::copies(before, |_| true))
}
