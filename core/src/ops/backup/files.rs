//! Decides which backup a caller may read files from, and what the guards are told of it. Reading is no job.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::{
    access::{Caller, Denial, Need, Principal},
    calls::{BackupImage, CopyEndpoint},
    catalogue::Purpose,
    certificates::ClientRole::Operator,
    guest_path::GuestPath,
    model::Cluster,
    names::{InstanceName, NodeName},
    ops::{
        BackupChoice, DataKind, DataLocation, EffectKind, ImportSource, JobEffect, Refusal, common::lookup,
    },
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileRequest {
    /// The instance; it may be gone.
    pub instance: InstanceName,
    pub backup: BackupChoice,
    pub path: GuestPath,
}

/// A backup that the caller's grants let it read.
#[derive(Debug, Clone)]
pub struct FileAccess {
    /// With the role that allows it.
    pub caller: Caller,
    pub backup: Uuid,
    /// Names the backup for people.
    pub chosen: String,
    pub warnings: Vec<String>,
    pub project: Option<String>,
    /// The node that reads these disks.
    pub node: NodeName,
    pub disks: Vec<BackupImage>,
    pub effects: Vec<JobEffect>,
}

/// Returns the configuration with only the projects that a caller operates; `None` for an operator of the cluster.
fn confined(cluster: &Cluster, who: &Principal) -> Option<Cluster> {
    if who.rights.allow(None, Operator) {
        return None;
    }
    let operated = who.rights.projects.keys().copied().filter(|uuid| who.rights.allow(Some(*uuid), Operator));
    let projects = BTreeSet::from_iter(operated);
    Some(Cluster { exports: cluster.exports_in(&projects), ..cluster.reduced_to(&projects) })
}

impl FileRequest {
    /// Completes the name from what the caller sees, and returns the source. A remote has yet to be read for it.
    ///
    /// # Errors
    /// If the caller sees no such backup or remote.
    pub fn source(&mut self, cluster: &Cluster, who: &Principal) -> Result<ImportSource, Denial> {
        let confined = confined(cluster, who);
        let visible = confined.as_ref().unwrap_or(cluster);
        self.instance = self.instance.meant(&visible.instances).unwrap_or(&self.instance).clone();
        if let Some(node) = &mut self.backup.node {
            *node = node.meant(&cluster.nodes).unwrap_or(node).clone();
        }
        let mut source = self.backup.find(visible, &self.instance, Purpose::Read).map_err(Denial::Unknown)?;
        let Some(name) = &self.backup.remote else { return Ok(source) };

        let remote = visible.offsite.remote(name).map_err(Denial::Unknown)?;
        if confined.is_some() {
            let instance = lookup::instance(visible, &self.instance).map_err(Denial::Unknown)?;
            if !visible.project(instance.project).is_some_and(|it| it.remotes.contains(&remote.uuid)) {
                let project = visible.project_name(instance.project);
                return Err(Denial::Unlisted(Refusal::policy_violation(format!(
                    "project {project} may not use remote {name}"
                ))));
            }
            source.only_project = Some(instance.project);
        }
        Ok(source)
    }

    /// Checks the caller's role in the project of the backup that a source has come to mean.
    ///
    /// # Errors
    /// If the caller lacks it, or the backup cannot be read file by file.
    pub fn access(
        &self,
        cluster: &Cluster,
        who: &Principal,
        source: &ImportSource,
    ) -> Result<FileAccess, Denial> {
        let export = source.check(cluster, None).map_err(Denial::Unknown)?;
        let project = cluster.project_of_export(export);
        let need = project.map_or(Need::Cluster(Operator), |uuid| Need::Project(uuid, Operator));
        let role = who.require(need, &format!("reading the files of {}", self.instance))?;
        if export.generation.is_none() {
            return Err(Denial::Unknown(Refusal::invalid(format!(
                "{} has no checksums for parts of a disk: import it instead",
                export.describe()
            ))));
        }

        let mut disks = Vec::new();
        for (index, _) in export.disks.iter().enumerate().filter(|(_, disk)| !disk.slot.is_store()) {
            if let CopyEndpoint::Backup(image) = source.image(cluster, export, index) {
                disks.push(image);
            }
        }
        let data = source.location(cluster, export);
        let client =
            DataLocation { address: Some(who.caller.address.clone()), ..DataLocation::new(DataKind::Client) };
        let effect = |(kind, verb)| JobEffect {
            source: Some(data.clone()),
            destination: Some(client.clone()),
            ..JobEffect::new(kind, format!("{verb} {} in {} to the caller", self.path, data.text()))
        };
        let (chosen, warnings) = source.explain(confined(cluster, who).as_ref().unwrap_or(cluster), export);
        Ok(FileAccess {
            caller: Caller { role: Some(role), ..who.caller.clone() },
            backup: export.uuid,
            chosen,
            warnings,
            project: data.project.clone(),
            node: source.node.clone(),
            disks,
            effects: [(EffectKind::CopyData, "copy"), (EffectKind::SendOffsite, "send")].map(effect).into(),
        })
    }
}
