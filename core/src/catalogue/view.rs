//! Collects the backups that a name can mean, from the configuration and from the listing of a remote.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::{Entry, Place};
use crate::{
    backup_state::State,
    model::{Cluster, Export, Instance, backup::sequences},
    names::InstanceName,
    offsite::{Label, Listing, Remote},
};

/// The backups under a name, and all others of the instances that have had it.
#[derive(Debug, Clone)]
pub struct Catalogue {
    /// The name of an instance, or the ID of a backup.
    pub(super) name: String,
    /// The UUID and the project of the instance that has the name now.
    pub(super) holder: Option<(Uuid, Uuid)>,
    /// From the oldest.
    pub(super) entries: Vec<Entry>,
    /// The number of the remote's snapshots that could not be read.
    pub(super) unreadable: u64,
    /// Why none of the remote's backups can be called the newest.
    pub(super) doubt: Option<&'static str>,
}

impl Catalogue {
    /// Returns what the configuration knows: the backups on nodes, and the newest upload to each remote.
    pub fn of(cluster: &Cluster, name: &str) -> Self {
        let holder = InstanceName::parse(name).ok().and_then(|name| cluster.instances.get(&name));
        let id = Uuid::try_parse(name).ok();
        let is_named = |export: &Export| export.instance.as_str() == name || Some(export.uuid) == id;
        let mut owners = BTreeSet::from_iter(holder.map(|it| it.uuid));
        owners.extend(cluster.exports.values().filter(|it| is_named(it)).filter_map(|it| it.owner));
        let is_related =
            |export: &&Export| is_named(export) || export.owner.is_some_and(|it| owners.contains(&it));
        let exports = Vec::from_iter(cluster.exports.values().filter(is_related));
        let sequences = sequences(exports.iter().copied());
        let mut entries = Vec::from_iter(exports.iter().map(|export| Entry {
            id: export.uuid,
            owner: export.owner,
            name: export.instance.to_string(),
            cluster: cluster.uuid,
            project: cluster.project_of_export(export),
            generation: export.number(),
            created_ms: export.created_ms,
            sequence: sequences[&export.uuid],
            place: Place::Node(export.node.clone()),
            state: export.state(),
            is_superseded: false,
        }));
        if let Some(instance) = holder {
            let uploads = cluster.offsite.remotes.values().filter_map(|it| recorded(cluster, instance, it));
            // The date of an upload by an older release says nothing against the generations on nodes.
            entries.extend(uploads.filter(|(_, has_sequence)| *has_sequence).map(|(entry, _)| entry));
        }
        entries.sort_by_key(Entry::rank);
        let holder = holder.map(|it| (it.uuid, it.project));
        Catalogue { name: name.to_owned(), holder, entries, unreadable: 0, doubt: None }
    }

    /// Adds what a remote has listed under the name, in place of what the configuration expects there.
    #[must_use]
    pub fn with_remote(mut self, cluster: &Cluster, remote: &Remote, listing: &Listing) -> Self {
        let place = Place::Remote(remote.name.clone());
        self.entries.retain(|it| it.place != place);
        let projects = BTreeMap::from_iter(cluster.instances.values().map(|it| (it.uuid, it.project)));
        let entry = |label: &Label, sequence, state, is_superseded| Entry {
            id: label.id,
            owner: Some(label.owner),
            name: label.name.clone(),
            cluster: label.cluster,
            project: projects.get(&label.owner).copied().or(label.project_in(cluster)).or(label.project),
            generation: Some(label.generation),
            created_ms: label.created_ms,
            sequence,
            place: place.clone(),
            state,
            is_superseded,
        };
        for backup in listing.backups.iter().filter(|it| it.data.is_some()) {
            self.entries.push(entry(
                &backup.label,
                backup.sequence,
                backup.label.state,
                backup.is_superseded,
            ));
        }
        let unavailable = if listing.unreadable > 0 { State::Unreadable } else { State::Missing };
        for label in &listing.broken {
            self.entries.push(entry(label, label.raw_sequence(), unavailable, false));
        }
        // Otherwise these are uploads that have not finished.
        if listing.unreadable > 0 {
            for label in &listing.unrecorded {
                self.entries.push(entry(label, label.raw_sequence(), State::Unreadable, false));
            }
        }
        if let Some(instance) = self.lost_upload(cluster, remote, listing) {
            let lost = recorded(cluster, instance, remote).map(|(entry, _)| entry);
            self.entries.extend(lost.map(|entry| Entry { state: unavailable, ..entry }));
        }
        self.entries.sort_by_key(Entry::rank);
        self.unreadable = listing.unreadable;
        if listing.unknown > 0 {
            self.doubt = Some("a newer release wrote some of these backups");
        } else if listing.unreadable > 0 && remote.state.claim.is_some_and(|it| listing.claim != Some(it)) {
            self.doubt = Some("the record of its take-over cannot be read");
        }
        self
    }

    /// Returns the holder of the name, if the remote lacks its newest recorded upload.
    fn lost_upload<'a>(
        &self,
        cluster: &'a Cluster,
        remote: &Remote,
        listing: &Listing,
    ) -> Option<&'a Instance> {
        let instance = cluster.instances.get(&InstanceName::parse(&self.name).ok()?)?;
        let upload = cluster.offsite.upload(instance.uuid, remote.uuid)?;
        (!listing.backups.iter().any(|it| upload.is_met_by(it))).then_some(instance)
    }
}

/// Returns the newest recorded upload of an instance to a remote, and whether the record has its sequence number.
fn recorded(cluster: &Cluster, instance: &Instance, remote: &Remote) -> Option<(Entry, bool)> {
    let upload = cluster.offsite.upload(instance.uuid, remote.uuid)?;
    let history = cluster.offsite.histories.get(&instance.uuid)?;
    let entry = Entry {
        id: Uuid::nil(),
        owner: Some(instance.uuid),
        name: instance.name.to_string(),
        cluster: cluster.uuid,
        project: Some(instance.project),
        generation: Some(upload.generation),
        created_ms: upload.created_ms,
        sequence: upload.sequence,
        place: Place::Remote(remote.name.clone()),
        state: State::Sound,
        is_superseded: false,
    };
    Some((entry, history.heads.contains_key(&remote.uuid)))
}

impl Label {
    /// Returns its project, if this cluster has it. A project of another cluster is matched by its name.
    pub fn project_in(&self, cluster: &Cluster) -> Option<Uuid> {
        let by_uuid = self.project.and_then(|uuid| cluster.project(uuid));
        let name = self.project_name.as_ref().filter(|_| self.cluster != cluster.uuid);
        by_uuid.or_else(|| cluster.project_named(name?).ok()).map(|it| it.uuid)
    }
}
