//! Records write guards and grants degrade permits.
//!
//! This change of an instance is not a job: a guest's writes wait for it, so it takes no lock and runs no
//! hook. A job that holds the instance's lock repeats the edit after its own, which would otherwise overwrite it.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::{Effect, Engine};
use crate::{
    edit::Edit,
    model::{Instance, NodeMode},
    names::{InstanceName, NodeName},
    recovery::{GuardAction, GuardRecord, GuardReport, Permit},
};

impl Engine {
    pub(super) fn guards_reported(&mut self, node: NodeName, reports: &[GuardReport]) {
        let Some(cluster) = self.cluster.clone() else { return };
        let mut instances: BTreeMap<Uuid, Option<&Instance>> =
            reports.iter().map(|it| (it.instance, None)).collect();
        for instance in cluster.instances.values() {
            instances.entry(instance.uuid).and_modify(|found| *found = Some(instance));
        }
        let (mut edits, mut permits) = (Vec::new(), Vec::new());
        for report in reports {
            let instance = instances[&report.instance];
            let Some(action) = report.action(&cluster, instance, &node) else { continue };
            let GuardReport { replica, guard, .. } = *report;
            let record = GuardRecord { guard, released: action == GuardAction::Release };
            self.repeat_in_jobs(report.instance, &node, replica, record);
            let own = instance.filter(|it| it.primary == node && it.generation >= guard.generation);
            edits.extend(own.map(|instance| edit(&instance.name, replica, record)));
            permits.extend(record.released.then_some(Permit { replica, guard }));
        }
        // Even a permit that changes no record needs a commit, which a deposed master cannot make.
        if !edits.is_empty() || !permits.is_empty() {
            self.apply(edits);
        }
        if !permits.is_empty() {
            self.output.effects.push(Effect::GrantPermits { node, permits });
        }
    }

    /// Releases all guards and forgets all fences, because later commits may have been lost.
    pub(super) fn discard_proofs(&mut self) {
        let Some(cluster) = self.cluster.clone() else { return };
        let mut edits = Vec::new();
        for instance in cluster.instances.values() {
            for replica in instance.replicas() {
                let Some(record) = replica.guard.filter(|record| !record.released) else { continue };
                let (replica, record) = (replica.volume.name, GuardRecord { released: true, ..record });
                self.repeat_in_jobs(instance.uuid, &instance.primary, replica, record);
                edits.push(edit(&instance.name, replica, record));
            }
        }
        for node in cluster.nodes.values() {
            // It counts as another loss, so that no unfinished recovery commits.
            let Some(since_ms) = node.lost_since_ms().map(|since_ms| since_ms + 1) else { continue };
            let mode = Some(NodeMode::Lost { since_ms, fenced: false });
            edits.push(Edit::NodeModeSet { node: node.name.clone(), mode });
        }
        if !edits.is_empty() {
            self.apply(edits);
        }
    }

    /// Adds a record to the commit of the job that is about to write the instance with this primary.
    fn repeat_in_jobs(&mut self, instance: Uuid, primary: &NodeName, replica: Uuid, record: GuardRecord) {
        let working = self.jobs.values().filter(|job| job.stage().is_some() && !job.committed);
        let writers = working.filter_map(|job| {
            let claim =
                job.prepared()?.plan.claims().find(|it| it.uuid == instance && it.primary == *primary)?;
            let has_replica = claim.replicas().any(|it| it.volume.name == replica);
            let edit = edit(&claim.name, replica, record);
            (has_replica && !job.extra_edits.contains(&edit)).then(|| (job.id(), edit))
        });
        for (id, edit) in writers.collect::<Vec<_>>() {
            self.job_mut(id).extra_edits.push(edit);
        }
    }
}

fn edit(instance: &InstanceName, replica: Uuid, record: GuardRecord) -> Edit {
    Edit::GuardSet { instance: instance.clone(), replica, record }
}
