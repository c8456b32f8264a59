//! Completes the source of a restore, an import or a drill from the listing of its remote.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    catalogue::{Catalogue, Purpose, Request},
    model::{Cluster, backup::Record},
    offsite::{Label, Listing, Remote, RemoteBackup, SharedRecord, Upload},
    ops::{ImportSource, Refusal},
};

/// The result of choosing among the backups on a remote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    /// Names the chosen backup.
    pub chosen: String,
    pub warnings: Vec<String>,
    /// The newest backup of its owner there.
    pub newest: Option<Upload>,
}

impl Listing {
    /// Keeps the backups of some projects' instances.
    #[must_use]
    pub fn of_projects(mut self, cluster: &Cluster, projects: &BTreeSet<Uuid>) -> Self {
        let present = BTreeMap::from_iter(cluster.instances.values().map(|it| (it.uuid, it.project)));
        // The name of another cluster's project proves nothing.
        let is_own = |label: &Label| {
            present.get(&label.owner).or(label.project.as_ref()).is_some_and(|it| projects.contains(it))
        };
        self.backups.retain(|it| is_own(&it.label));
        self.broken.retain(is_own);
        self.unrecorded.retain(is_own);
        self
    }
}

impl ImportSource {
    /// Chooses the backup that it means.
    ///
    /// # Errors
    /// If there is none, or the choice would be a guess.
    pub fn choose<'a>(
        &self,
        cluster: &Cluster,
        remote: &Remote,
        listing: &'a Listing,
        purpose: Purpose,
    ) -> Result<(&'a RemoteBackup, Listed), Refusal> {
        let catalogue = Catalogue::of(cluster, &self.export).with_remote(cluster, remote, listing);
        let request =
            Request { purpose, remote: Some(&remote.name), node: None, generation: self.generation };
        let entry = catalogue.choose(&request)?;
        let backup = listing
            .backups
            .iter()
            .rfind(|it| it.label.id == entry.id)
            .expect("a usable entry is a complete backup");
        let label = &backup.label;
        let mut warnings = catalogue.warnings(entry);
        if let Some(damage) = &remote.state.damage {
            warnings.push(format!("remote {} is damaged: {}", remote.name, damage.error));
        }
        if purpose == (Purpose::Import { project: None })
            && let (Some(name), None) = (&label.project_name, label.project_in(cluster))
        {
            warnings.push(format!(
                "it was in project {name}, which this cluster does not have: --project names another"
            ));
        }
        let newest =
            listing.backups.iter().rfind(|it| it.label.owner == label.owner && !it.is_superseded).map(|it| {
                Upload {
                    owner: label.owner,
                    generation: it.label.generation,
                    created_ms: it.label.created_ms,
                    sequence: it.sequence,
                }
            });
        Ok((backup, Listed { chosen: entry.describe(), warnings, newest }))
    }

    /// Takes the chosen backup, with the text of its record.
    ///
    /// # Errors
    /// If the record is damaged, or of a newer release.
    pub fn accept(
        &mut self,
        cluster: &Cluster,
        backup: &RemoteBackup,
        listed: Listed,
        record: &str,
        remote: &Remote,
    ) -> Result<(), String> {
        let member = SharedRecord::parse(record).map(|it| it.member(backup.label.id)).transpose()?;
        let (mut export, mut segments) =
            Record::parse(member.as_deref().unwrap_or(record), &self.node, remote.location.as_str())?;
        for disk in &mut segments {
            disk.owner = member.is_some().then_some(backup.label.owner);
        }
        export.owner = Some(backup.label.owner);
        export.sequence = Some(backup.sequence);
        export.project = cluster.owner_of(&export).map(|it| it.project).or(backup.label.project_in(cluster));
        self.found = Some(Box::new(export));
        self.stored = backup.data.clone().map(|data| (data, segments));
        self.listed = Some(Box::new(listed));
        Ok(())
    }
}
