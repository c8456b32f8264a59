//! Chooses the backup that a restore, an import, an upload or a drill takes, and names what it passes over.
//!
//! An ID names one backup. For a name, the choice first settles the owner, and then takes that owner's newest backup against
//! which nothing is known. It refuses where it would have to guess.

use std::collections::BTreeSet;

use uuid::Uuid;

use super::{Catalogue, Entry, Place};
use crate::{
    backup_state::State,
    names::{NodeName, RemoteName},
    refusal::Refusal,
};

/// The most backups that one message names.
const NAMED_MAX: usize = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Overwrites the disks of the instance, so only its own backups will do, and an older one must be named.
    Restore,
    /// Restores an instance whose disks were lost with the site. The best backup that is left overwrites nothing.
    RestoreLost,
    /// Creates an instance, in this project if one is requested.
    Import { project: Option<Uuid> },
    /// Uploads or drills a generation.
    Read,
}

#[derive(Debug, Clone, Copy)]
pub struct Request<'a> {
    pub purpose: Purpose,
    /// By default the backups on nodes.
    pub remote: Option<&'a RemoteName>,
    /// By default any node. It does not apply to a remote.
    pub node: Option<&'a NodeName>,
    pub generation: Option<u32>,
}

impl Request<'_> {
    fn admits(&self, entry: &Entry) -> bool {
        let is_there = match &entry.place {
            Place::Remote(remote) => self.remote == Some(remote),
            Place::Node(node) => self.remote.is_none() && self.node.is_none_or(|it| it == node),
        };
        is_there && (self.generation.is_none() || self.generation == entry.generation)
    }

    fn is_import(&self) -> bool {
        matches!(self.purpose, Purpose::Import { .. })
    }

    fn id_flag(&self) -> &'static str {
        if self.is_import() { "--src-dir" } else { "--id" }
    }
}

/// Narrows the candidates to the preferred ones, if there are any.
fn prefer(candidates: &mut Vec<&Entry>, is_preferred: impl Fn(&Entry) -> bool) {
    if candidates.iter().any(|it| is_preferred(it)) {
        candidates.retain(|it| is_preferred(it));
    }
}

impl Catalogue {
    /// Chooses a backup.
    ///
    /// # Errors
    /// If there is none, or the choice would be a guess.
    pub fn choose(&self, request: &Request<'_>) -> Result<&Entry, Refusal> {
        let mut candidates = Vec::from_iter(self.entries.iter().filter(|it| request.admits(it)));
        if let Ok(id) = Uuid::try_parse(&self.name) {
            candidates.retain(|it| it.id == id);
            prefer(&mut candidates, |it| it.state != State::Missing && it.state != State::Unreadable);
            return candidates.pop().ok_or_else(|| self.none(request)).and_then(usable);
        }
        if let Some(doubt) = self.doubt.filter(|_| request.generation.is_none()) {
            return Err(Refusal::wrong_state(format!("{doubt}: name a generation")));
        }
        candidates.retain(|it| self.is_own(it) || it.name == self.name);
        if request.purpose == Purpose::Read {
            candidates.retain(|it| it.generation.is_some());
        }
        self.settle_owner(request, &mut candidates)?;
        prefer(&mut candidates, |it| !it.is_superseded);
        if let Some(newest) = candidates.last().filter(|it| it.is_superseded && request.generation.is_none())
        {
            return Err(Refusal::invalid(format!(
                "{} is from a cluster that had lost the remote: to take it, specify {}={}",
                newest.describe(),
                request.id_flag(),
                newest.id
            )));
        }
        if request.generation.is_none() {
            let chosen = self.newest(request, &candidates)?;
            return match self.newer_than(chosen) {
                Some(newer) if request.purpose == Purpose::Restore => Err(outdated(chosen, newer)),
                Some(_) | None => Ok(chosen),
            };
        }
        // A recorded upload that the remote does not list has no ID.
        prefer(&mut candidates, |it| !it.id.is_nil());
        if BTreeSet::from_iter(candidates.iter().map(|it| it.id)).len() > 1 {
            return Err(self.ambiguous(request, &candidates));
        }
        candidates.pop().ok_or_else(|| self.none(request)).and_then(usable)
    }

    fn is_own(&self, entry: &Entry) -> bool {
        self.holder.is_some_and(|(uuid, _)| entry.owner == Some(uuid))
    }

    /// Leaves the candidates of the instances that the name can safely mean.
    fn settle_owner(&self, request: &Request<'_>, candidates: &mut Vec<&Entry>) -> Result<(), Refusal> {
        // The list of a node shows each generation under the name that it was made with.
        if request.is_import() && request.remote.is_none() && request.generation.is_some() {
            prefer(candidates, |it| it.name == self.name);
            return Ok(());
        }
        if let Purpose::Import { project: Some(project) } = request.purpose {
            prefer(candidates, |it| it.project == Some(project));
        }
        prefer(candidates, |it| self.is_own(it));
        if request.generation.is_some() {
            prefer(candidates, |it| it.name == self.name);
        }
        let Some(&newest) = candidates.last().filter(|it| !self.is_own(it)) else { return Ok(()) };
        let is_in_doubt = match (request.purpose, self.holder) {
            (Purpose::Import { project: Some(project) }, _) if newest.project == Some(project) => false,
            (Purpose::Import { .. }, Some((_, project))) => newest.project.is_some_and(|it| it != project),
            (Purpose::Restore | Purpose::RestoreLost | Purpose::Read, Some(_)) => true,
            (Purpose::Import { .. } | Purpose::Restore | Purpose::RestoreLost | Purpose::Read, None) => false,
        };
        if is_in_doubt {
            return Err(Refusal::invalid(format!(
                "{} belongs to another instance of that name: to take it, specify {}={}",
                newest.describe(),
                request.id_flag(),
                newest.id
            )));
        }
        // An instance that was removed and imported again has several UUIDs, but stays in its cluster and its project.
        let is_stranger = |it: &&Entry| {
            it.cluster != newest.cluster
                || it.project.zip(newest.project).is_some_and(|(one, other)| one != other)
        };
        if candidates.iter().any(is_stranger)
            || (!request.is_import() && candidates.iter().any(|it| it.owner != newest.owner))
        {
            let mut owners = BTreeSet::new();
            let heads = Vec::from_iter(candidates.iter().rev().copied().filter(|it| owners.insert(it.owner)));
            return Err(self.ambiguous(request, &heads));
        }
        Ok(())
    }

    /// Returns the newest candidate that is worth restoring, or else the newest.
    fn newest<'a>(&self, request: &Request<'_>, candidates: &[&'a Entry]) -> Result<&'a Entry, Refusal> {
        let found = candidates.iter().rfind(|it| !it.state.is_worthless()).or(candidates.last());
        let newest = *found.ok_or_else(|| self.none(request))?;
        let is_in_doubt = match newest.state {
            // It may be readable again in a minute.
            State::Unreadable => true,
            // It has the newer data of some disks, and an older backup the only data of the others.
            State::PartlyBlank => request.purpose != Purpose::Read,
            State::Sound | State::Blank | State::Damaged | State::Missing => false,
        };
        let sound = candidates.iter().rfind(|it| it.state == State::Sound);
        if is_in_doubt && let Some((sound, fault)) = sound.zip(newest.state.fault()) {
            return Err(Refusal::wrong_state(format!(
                "the newest backup, {}, {fault}: name the one that you want, such as {}={} for {}",
                newest.describe(),
                request.id_flag(),
                sound.id,
                sound.describe()
            )));
        }
        usable(newest)
    }

    /// Returns the newest backup of the same instance, in any place, that has or had newer data than this one.
    fn newer_than(&self, chosen: &Entry) -> Option<&Entry> {
        self.entries.iter().rfind(|it| {
            it.owner == chosen.owner
                && it.rank() > chosen.rank()
                && !it.is_copy_of(chosen)
                // The record of an upload does not say that it is blank.
                && !self.entries.iter().any(|copy| copy.is_copy_of(it) && copy.state == State::Blank)
                && !it.is_superseded
        })
    }

    fn none(&self, request: &Request<'_>) -> Refusal {
        let name = &self.name;
        let what = match request.generation {
            _ if Uuid::try_parse(name).is_ok() => format!("backup {name}"),
            Some(number) => format!("generation {number} of {name}"),
            None if request.purpose == Purpose::Read && request.remote.is_none() => {
                format!("generation of {name}")
            }
            None => format!("backup of {name}"),
        };
        Refusal::invalid(match (request.remote, self.unreadable) {
            (None, _) => format!("there is no {what}: see gnt-backup list"),
            (Some(remote), 0) => format!("it has no {what}; see gnt-backup remote backups {remote}"),
            (Some(_), count) => format!("it lists no {what}, but {count} of its snapshots cannot be read"),
        })
    }

    fn ambiguous(&self, request: &Request<'_>, choices: &[&Entry]) -> Refusal {
        let choice = |it: &&Entry| format!("{}={} for {}", request.id_flag(), it.id, it.describe());
        let choices = Vec::from_iter(choices.iter().take(NAMED_MAX).map(choice));
        Refusal::invalid(format!("the name {} is ambiguous: specify {}", self.name, choices.join(", or ")))
    }

    /// Returns the entry of a backup on a node.
    pub fn local(&self, id: Uuid) -> Option<&Entry> {
        self.entries.iter().find(|it| it.id == id && matches!(it.place, Place::Node(_)))
    }

    /// Lists what someone who takes this backup must know: its faults, and the backups that are newer or could not be read.
    pub fn warnings(&self, chosen: &Entry) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Some(fault) = chosen.state.fault() {
            warnings.push(format!("{} {fault}", chosen.describe()));
        }
        if chosen.is_superseded {
            warnings.push(format!("{} is from a cluster that had lost the remote", chosen.describe()));
        }
        let mut named = Vec::new();
        for entry in self.entries.iter().rev() {
            // Of those that differ only in their age, the newest stands for all.
            let kind = (entry.owner, &entry.place, entry.state, entry.is_superseded);
            if named.len() < NAMED_MAX
                && !named.contains(&kind)
                && let Some(remark) = remark(entry, chosen)
            {
                named.push(kind);
                warnings.push(format!("{} {remark}", entry.describe()));
            }
        }
        if self.unreadable > 0 {
            warnings.push(format!(
                "{} of the remote's snapshots cannot be read, so it may have a newer backup: see gnt-backup remote check",
                self.unreadable
            ));
        }
        warnings
    }
}

/// Refuses to overwrite disks with a backup that is not the newest, and says how to name either.
fn outdated(chosen: &Entry, newer: &Entry) -> Refusal {
    let remark = match (newer.state.fault(), &newer.place) {
        (Some(fault), _) => format!("but {fault}"),
        (None, Place::Remote(remote)) => format!("and --remote {remote} restores it"),
        (None, Place::Node(_)) => format!("and --id={} alone restores it", newer.id),
    };
    Refusal::wrong_state(format!(
        "{} is newer, {remark}; to restore the older {}, specify --id={}",
        newer.describe(),
        chosen.describe(),
        chosen.id
    ))
}

/// Refuses a backup whose record or data a remote does not have. The files of a missing export may be back by now.
fn usable(entry: &Entry) -> Result<&Entry, Refusal> {
    match (&entry.place, entry.state, entry.state.fault()) {
        (Place::Remote(_), State::Missing | State::Unreadable, Some(fault)) => {
            Err(Refusal::wrong_state(format!("{} {fault}: see gnt-backup remote check", entry.describe())))
        }
        _ => Ok(entry),
    }
}

/// Says what sets another backup apart from the chosen one, if that matters.
fn remark(other: &Entry, chosen: &Entry) -> Option<String> {
    let is_same_owner = other.owner == chosen.owner;
    if other.is_copy_of(chosen) || (!is_same_owner && other.name != chosen.name) {
        return None;
    }
    if other.rank() < chosen.rank() {
        let is_misdated = is_same_owner && other.created_ms > chosen.created_ms;
        return is_misdated.then(|| "has a later date, but is older: a clock was wrong".to_owned());
    }
    Some(if other.is_superseded && !chosen.is_superseded {
        format!("is newer, but from a cluster that had lost the remote; its ID is {}", other.id)
    } else if !is_same_owner {
        format!("is newer, but of another instance; its ID is {}", other.id)
    } else if let Some(fault) = other.state.fault() {
        format!("is newer, but {fault}")
    } else {
        "is newer".to_owned()
    })
}
