//! Chooses the copy of a disk that has all its writes, if that can be proved.

use super::{Evidence, FoundCopy};
use crate::{
    model::{Cluster, Disk, Instance},
    storage::VolumeUse,
};

/// One instance under comparison.
pub(super) struct Case<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) instance: &'a Instance,
    pub(super) found: &'a Evidence,
    /// The admin's choice: the names of nodes or of volumes.
    pub(super) keep: &'a [String],
}

impl<'a> Case<'a> {
    pub(super) fn is_kept(&self, name: &str) -> bool {
        self.keep.iter().any(|it| it == name)
    }

    pub(super) fn copies(&self, disk: &Disk) -> Vec<&'a FoundCopy> {
        self.found.copies.iter().filter(|it| it.disk == disk.id).collect()
    }

    /// Returns the newest copy of a disk, or `None` if it has none.
    ///
    /// # Errors
    /// Says why only an admin can choose.
    pub(super) fn current(&self, disk: &Disk) -> Result<Option<&'a FoundCopy>, String> {
        let copies = self.copies(disk);
        if copies.is_empty() {
            return Ok(None);
        }
        let chosen = if self.keep.is_empty() { self.proved(disk, &copies) } else { self.kept(disk, &copies) };
        let listed = || Vec::from_iter(copies.iter().map(|it| it.describe())).join(", ");
        chosen.map(Some).map_err(|why| format!("{why}: {}", listed()))
    }

    fn kept(&self, disk: &Disk, copies: &[&'a FoundCopy]) -> Result<&'a FoundCopy, &'static str> {
        let mut kept =
            Vec::from_iter(copies.iter().copied().filter(|it| self.is_kept(it.volume.id().as_str())));
        if kept.is_empty() {
            kept.extend(copies.iter().filter(|it| it.volume.is_shared() || self.is_kept(it.node.as_str())));
        }
        match kept[..] {
            [] => Err("--keep names none of its copies"),
            [only] => Ok(only),
            _ => self.proved(disk, &kept).or(Err("--keep must name one of its volumes")),
        }
    }

    fn proved(&self, disk: &Disk, copies: &[&'a FoundCopy]) -> Result<&'a FoundCopy, &'static str> {
        let (generation, is_real) = (self.instance.generation, self.cluster.hypervisor.writes_to_disks());
        // The configuration has already given up the writes of earlier generations, and the volumes that it deletes.
        let is_dropped =
            |copy: &FoundCopy| self.cluster.cleanups.values().any(|it| it.call.deletes(copy.volume.name));
        let written = copies.iter().copied().filter(|it| it.is_written_since(generation) && !is_dropped(it));
        let configured = copies.iter().copied().find(|it| it.volume.name == disk.volume.name);
        let newest = written.clone().max_by_key(|it| it.generation()).or(configured);
        let newest = newest.ok_or("the primary's copy is missing")?;
        let is_other = |it: &&FoundCopy| it.volume.name != newest.volume.name;
        let is_older = |it: &FoundCopy| {
            it.generation() < newest.generation() && (!is_real || self.found.is_contained(it, newest))
        };
        if !written.filter(is_other).all(is_older) {
            return Err("several copies were written, and each may have writes that the others lack");
        }
        let reached = if newest.is_written_since(generation) {
            newest.generation().max(generation)
        } else {
            generation
        };
        if copies.iter().any(|it| it.generation() > reached) {
            return Err("a later primary has used it, and that copy was not found");
        }
        let is_in_doubt = self.cluster.is_unconfirmed(self.instance) || Some(newest) != configured;
        if is_real
            && is_in_doubt
            && copies.iter().copied().filter(is_other).any(|it| it.last_use == VolumeUse::Unknown)
        {
            return Err("the order of its copies cannot be proved");
        }
        Ok(newest)
    }
}
