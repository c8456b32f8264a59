//! One comparison of the configuration with the nodes.

use std::{collections::BTreeMap, sync::Arc};

use futures::future::join_all;
use muster_core::{
    comparison::{Evidence, Verdict, compare},
    model::{Cluster, Instance},
    names::{InstanceName, NodeName},
    ops::{ClusterReconcile, Reconciliation, SiteSurvey},
};
use muster_proto::v1;
use tonic::Status;

use super::gather::Reports;
use crate::leader::{
    backups::{Inventory, inventory},
    cluster_handle::ClusterHandle,
    reconcile::BusyInstances,
};

/// The objects that a survey compares.
#[derive(Clone, Copy)]
pub(crate) enum Scope<'a> {
    /// These instances; without any, all instances and the backups.
    Named(&'a [InstanceName]),
    Unconfirmed,
}

/// The findings of a comparison.
pub(crate) struct Survey {
    pub(super) cluster: Arc<Cluster>,
    pub(super) reports: Reports,
    instances: BTreeMap<InstanceName, Evidence>,
    /// The instances that a job may have been changing.
    busy: Vec<InstanceName>,
    pub(super) backups: BTreeMap<NodeName, Result<Inventory, String>>,
}

impl Survey {
    /// Asks the nodes.
    ///
    /// # Errors
    /// If there is no cluster, or a named instance does not exist.
    pub(crate) async fn take(handle: &ClusterHandle, scope: Scope<'_>) -> Result<Self, Status> {
        let working = || BusyInstances::observe(&handle.view, |job| job.stage().is_some());
        let (busy_before, cluster) = (working(), handle.cluster()?);
        let named = |name| {
            cluster
                .instances
                .get(name)
                .ok_or_else(|| Status::not_found(format!("there is no instance {name}")))
        };
        let chosen: Vec<&Instance> = match scope {
            Scope::Named([]) => cluster.instances.values().collect(),
            Scope::Named(names) => names.iter().map(named).collect::<Result<_, _>>()?,
            Scope::Unconfirmed => {
                cluster.instances.values().filter(|it| cluster.is_unconfirmed(it)).collect()
            }
        };
        let reports = Reports::collect(handle, &cluster).await;
        let (mut evidence, backups) = tokio::join!(
            reports.evidence(handle, &cluster, &chosen),
            backups(handle, &cluster, &reports, scope)
        );
        let (busy_after, now) = (working(), handle.cluster()?);
        let (mut instances, mut busy) = (BTreeMap::new(), Vec::new());
        for instance @ Instance { name, uuid, serial, .. } in chosen {
            // No job has steps for an unconfirmed instance.
            let is_locked =
                (busy_before.contains(name) || busy_after.contains(name)) && !now.is_unconfirmed(instance);
            if is_locked || now.instances.get(name).is_none_or(|it| it.serial != *serial) {
                busy.push(name.clone());
            } else {
                instances.extend(evidence.remove(uuid).map(|found| (name.clone(), found)));
            }
        }
        Ok(Survey { cluster, reports, instances, busy, backups })
    }

    pub(super) fn verdicts<'a>(
        &'a self,
        keep: &'a [String],
    ) -> impl Iterator<Item = (&'a Instance, Verdict)> {
        self.instances.iter().map(|(name, found)| {
            let instance = &self.cluster.instances[name];
            (instance, compare(&self.cluster, instance, found, keep))
        })
    }

    /// Returns a node that is not marked offline and has not answered, with the reason.
    pub(crate) fn awaited_node(&self) -> Option<(&NodeName, &String)> {
        self.reports.silent.iter().find(|(node, _)| !self.cluster.nodes[*node].offline)
    }

    /// Adds its findings to those for the restore of a site.
    pub(crate) fn describe_site(&self, site: &mut SiteSurvey) {
        for (name, found) in &self.instances {
            site.add_instance(&self.cluster, &self.cluster.instances[name], found);
        }
        for name in &self.busy {
            site.add_busy(name);
        }
        for (node, inventory) in &self.backups {
            let Ok(inventory) = inventory else { continue };
            site.missing_exports.extend(inventory.missing.iter().map(|it| it.uuid));
            if inventory.unlisted.is_empty() {
                site.backup_nodes.insert(node.clone());
            }
        }
    }

    pub(crate) fn response(&self) -> v1::CompareWithNodesResponse {
        let mut differences = Vec::from_iter(
            self.verdicts(&[]).filter_map(|(it, verdict)| of_instance(&self.cluster, it, verdict)),
        );
        differences.extend(self.backups.iter().filter_map(|(node, found)| of_backups(node, found)));
        v1::CompareWithNodesResponse {
            differences,
            busy_instances: self.busy.iter().map(ToString::to_string).collect(),
        }
    }

    /// Returns the changes that make the configuration match the nodes.
    ///
    /// # Errors
    /// If a job is working on a named instance, or there are differences and none can be adopted.
    pub(crate) fn reconciliation(&self, op: &ClusterReconcile) -> Result<Reconciliation, Status> {
        if !op.instances.is_empty() && !self.busy.is_empty() {
            let busy = Vec::from_iter(self.busy.iter().map(InstanceName::as_str)).join(", ");
            return Err(Status::failed_precondition(format!(
                "nothing was adopted, because jobs are working on {busy}: repeat this when they have ended"
            )));
        }
        let keep = &op.keep;
        let is_known = |name: &&String| {
            self.reports.answered.keys().chain(self.reports.silent.keys()).any(|it| it.as_str() == *name)
                || self
                    .instances
                    .values()
                    .flat_map(|it| &it.copies)
                    .any(|it| it.volume.id().as_str() == *name)
        };
        if let Some(name) = keep.iter().find(|it| !is_known(it)) {
            return Err(Status::not_found(format!(
                "{name:?} is neither a node nor a volume of the instance"
            )));
        }
        let mut found = Reconciliation::default();
        for (instance, verdict) in self.verdicts(keep) {
            match verdict {
                Verdict::Agrees(_) if keep.is_empty() && !self.cluster.is_unconfirmed(instance) => {}
                Verdict::Agrees(adoption) | Verdict::Differs(adoption) => found.instances.push(adoption),
                Verdict::Undecided(_) | Verdict::Waiting(_) => {
                    let left = of_instance(&self.cluster, instance, verdict);
                    found.warnings.extend(left.map(|it| {
                        format!("{} is left as it is: {}; {}", it.object, it.details.join("; "), it.remedy)
                    }));
                }
            }
        }
        for (node, inventory) in self.backups.iter().filter_map(|(node, it)| Some((node, it.as_ref().ok()?)))
        {
            found.missing_backups.extend(inventory.missing.iter().cloned());
            found.unlisted_backups.extend(inventory.unlisted.iter().cloned());
            found.backup_nodes.insert(node.clone());
        }
        let is_empty = found.instances.is_empty()
            && found.missing_backups.is_empty()
            && found.unlisted_backups.is_empty();
        match found.warnings.first().filter(|_| is_empty) {
            Some(why) => Err(Status::failed_precondition(format!("nothing can be adopted: {why}"))),
            None => Ok(found),
        }
    }
}

async fn backups(
    handle: &ClusterHandle,
    cluster: &Cluster,
    reports: &Reports,
    scope: Scope<'_>,
) -> BTreeMap<NodeName, Result<Inventory, String>> {
    let is_meant = |node: &NodeName| match scope {
        Scope::Named(names) => names.is_empty(),
        Scope::Unconfirmed => cluster.unconfirmed.backups.contains(node),
    };
    let asked = Vec::from_iter(reports.answered.keys().filter(|it| is_meant(it)).map(|node| async move {
        (
            node.clone(),
            inventory(handle, cluster, node)
                .await
                .map_err(|error| format!("cannot list its backups: {error}")),
        )
    }));
    let mut all = BTreeMap::from_iter(join_all(asked).await);
    let silent = reports
        .silent
        .iter()
        .filter(|(node, _)| is_meant(node) && cluster.exports.values().any(|it| it.node == **node));
    all.extend(silent.map(|(node, why)| (node.clone(), Err(why.clone()))));
    all
}

fn difference(
    object_type: &str,
    object: &str,
    (status, details, remedy): (&str, Vec<String>, String),
) -> v1::Difference {
    v1::Difference {
        object_type: object_type.to_owned(),
        object: object.to_owned(),
        status: status.to_owned(),
        details,
        remedy,
    }
}

fn of_instance(cluster: &Cluster, instance: &Instance, verdict: Verdict) -> Option<v1::Difference> {
    let name = &instance.name;
    let choice = format!("gnt-cluster reconcile --adopt --keep NODE {name}");
    let found = match verdict {
        Verdict::Agrees(_) => return None,
        Verdict::Differs(it) if *it.instance == *instance && !cluster.is_unconfirmed(instance) => (
            "missing",
            it.differences,
            format!(
                "run gnt-backup restore {name}. Without a backup, remove the disk or the instance, or run gnt-instance \
                 recreate-disks {name}"
            ),
        ),
        Verdict::Differs(it) => {
            ("adoptable", it.differences, format!("run gnt-cluster reconcile --adopt {name}"))
        }
        Verdict::Undecided(why) => ("undecided", why, format!("choose the data to keep with {choice}")),
        Verdict::Waiting(why) => {
            ("waiting", vec![why], format!("wait for that node, or do without its data with {choice}"))
        }
    };
    Some(difference("instance", name.as_str(), found))
}

fn of_backups(node: &NodeName, found: &Result<Inventory, String>) -> Option<v1::Difference> {
    let found = match found {
        Ok(Inventory { missing, unlisted, .. }) => {
            let missing = missing.iter().map(|it| format!("{} is listed, but not on disk", it.describe()));
            let unlisted = unlisted.iter().map(|it| format!("{} is on disk, but not listed", it.describe()));
            ("adoptable", missing.chain(unlisted).collect(), "run gnt-cluster reconcile --adopt".to_owned())
        }
        Err(why) => ("waiting", vec![format!("{node} {why}")], "wait for that node".to_owned()),
    };
    (!found.1.is_empty()).then(|| difference("node", node.as_str(), found))
}
