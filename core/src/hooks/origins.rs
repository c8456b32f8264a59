//! The record of the hosts whose hook scripts the master candidates copy (hook rules C1, C3 and C6).
//!
//! An *origin* is a host that is or has been the master, and has had files that follow the role. The record names its
//! scripts. Their contents are never part of it, because they may hold credentials.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Digest;
use crate::names::NodeName;

/// A host whose scripts are copied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookOrigin {
    /// Drawn by the host's node daemon, so that a reinstalled host of the same name is another origin.
    pub id: Uuid,
    pub name: NodeName,
    /// The newest version of its scripts and data files, or [`HookOrigin::NO_FILES`].
    pub digest: Digest,
    /// As `DIRECTORY/SCRIPT`.
    pub scripts: BTreeSet<String>,
}

impl HookOrigin {
    pub const NO_FILES: Digest = Digest::new([0; 32]);

    pub fn has_files(&self) -> bool {
        self.digest != Self::NO_FILES
    }
}

/// All origins, the most recent master first. One that has lost its files stays, because they may come back.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookOrigins {
    pub origins: Vec<HookOrigin>,
    /// The scripts whose copies an admin has ended, with their origins.
    #[serde(default)]
    forgotten: BTreeSet<(Uuid, String)>,
}

/// Tells whether a node's own directory entry keeps the copy of a script from running (hook rule C2).
pub fn hides_copy(entry: &str, script: &str) -> bool {
    entry.strip_suffix(".disabled").unwrap_or(entry) == script
}

impl HookOrigins {
    /// Records all that the master's host has now.
    pub fn mirror(&mut self, found: HookOrigin) {
        let is_known = self.origins.iter().any(|origin| origin.id == found.id);
        self.remove(&[found.id]);
        if is_known || found.has_files() {
            self.origins.insert(0, found);
        }
    }

    /// Records all that a former master has now, except the scripts that were forgotten.
    pub fn follow(&mut self, found: &HookOrigin) {
        let is_copied = |script: &&String| !self.forgotten.contains(&(found.id, (*script).clone()));
        for origin in self.origins.iter_mut().filter(|origin| origin.id == found.id) {
            origin.digest = found.digest;
            origin.scripts = found.scripts.iter().filter(is_copied).cloned().collect();
        }
    }

    pub fn remove(&mut self, ids: &[Uuid]) {
        self.origins.retain(|origin| !ids.contains(&origin.id));
        self.forgotten.retain(|(id, _)| !ids.contains(id));
    }

    /// Lists the origins of which the candidates keep a copy. Data files serve only scripts.
    pub fn copied(&self) -> Vec<HookOrigin> {
        let has_scripts = self.origins.iter().any(|origin| !origin.scripts.is_empty());
        self.origins.iter().filter(|origin| has_scripts && origin.has_files()).cloned().collect()
    }

    /// Ends the copy of one script, or of everything, from these origins. Returns what has ended.
    pub fn forget(&mut self, ids: &[Uuid], script: Option<&str>) -> BTreeSet<String> {
        let mut ended = BTreeSet::new();
        for origin in self.origins.iter_mut().filter(|origin| ids.contains(&origin.id)) {
            match script {
                Some(script) if origin.scripts.remove(script) => {
                    self.forgotten.insert((origin.id, script.to_owned()));
                    ended.insert(script.to_owned());
                }
                Some(_) => {}
                None if origin.scripts.is_empty() => _ = ended.insert("the data files".to_owned()),
                None => ended.append(&mut origin.scripts),
            }
        }
        if script.is_none() {
            self.remove(ids);
        }
        ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The version 0 has no files.
    fn origin(number: u8, version: u8, scripts: &[&str]) -> HookOrigin {
        HookOrigin {
            id: Uuid::from_u128(number.into()),
            name: NodeName::parse(&format!("node{number}")).unwrap(),
            digest: Digest::new([version; 32]),
            scripts: scripts.iter().map(|script| (*script).to_owned()).collect(),
        }
    }

    #[test]
    fn c3_all_changes_of_a_former_master_follow() {
        let mut record = HookOrigins::default();
        record.mirror(origin(3, 0, &[]));
        record.mirror(origin(1, 1, &["a", "b"]));
        record.mirror(origin(2, 1, &[]));
        record.follow(&origin(1, 2, &["b", "renamed"]));
        assert_eq!(record.origins, [origin(2, 1, &[]), origin(1, 2, &["b", "renamed"])]);
        // A reinstalled host has another ID.
        record.follow(&HookOrigin { id: Uuid::nil(), ..origin(1, 0, &[]) });
        assert_eq!(record.copied(), record.origins);
        record.follow(&origin(1, 0, &[]));
        assert_eq!(record.copied(), []);
        record.follow(&origin(1, 3, &["a"]));
        assert_eq!(record.copied(), [origin(2, 1, &[]), origin(1, 3, &["a"])]);
    }

    #[test]
    fn c6_a_forgotten_script_does_not_come_back() {
        let (found, mut record) = (origin(1, 1, &["a", "b"]), HookOrigins::default());
        record.mirror(found.clone());
        assert!(record.forget(&[found.id], Some("c")).is_empty());
        assert_eq!(Vec::from_iter(record.forget(&[found.id], Some("a"))), ["a"]);
        record.follow(&found);
        assert_eq!(Vec::from_iter(record.forget(&[found.id], None)), ["b"]);
        record.follow(&found);
        assert_eq!(record, HookOrigins::default());
    }
}
