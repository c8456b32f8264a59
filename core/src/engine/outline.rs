//! The part of a prepared job to which an approval is bound, read from its stored plan and operation file.
//!
//! The texts of effects are not enough: after the removal of disk 1, "disk 1" is the next one. The whole plan is too much,
//! because it repeats the settings that the job leaves alone.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use crate::ops::{FollowUp, Prepared};

/// A job's effects, with the identities of what they concern.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(super) struct Outline {
    object: ObjectChange,
    /// Each with the changes of its instance and of its other object.
    effects: Vec<(Effect, [ObjectChange; 2])>,
    /// The volumes, backups and images that it copies, overwrites or deletes.
    data: BTreeSet<String>,
    follow_ups: Vec<FollowUp>,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
struct ObjectChange {
    /// `Null` if the job creates the object.
    uuid: Value,
    /// The fields that change, such as `/disks/UUID/size_mib`. Their values are left out: the request determines them, but
    /// for an address that the job draws from a pool.
    fields: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Effect {
    kind: String,
    text: String,
    others: Vec<OtherInstance>,
    source: Option<Location>,
    destination: Option<Location>,
    opens: Vec<Value>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct OtherInstance {
    name: String,
}

/// The fields of a data location that its text does not show.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Location {
    instance_uuid: Option<String>,
    project: Option<String>,
    name: Option<String>,
    address: Option<String>,
}

impl Outline {
    /// Returns `None` for a job that a release without effects has prepared.
    pub(super) fn of(prepared: &Prepared) -> Option<Self> {
        let file: Value = serde_json::from_str(prepared.operation_file.as_deref()?).ok()?;
        let mut effects = Vec::new();
        for effect in file["effects"].as_array()? {
            effects
                .push((Effect::deserialize(effect).ok()?, [effect, &effect["object"]].map(ObjectChange::of)));
        }
        Some(Outline {
            object: ObjectChange::of(&file),
            effects,
            data: prepared.plan.data_identities(),
            follow_ups: prepared.plan.follow_ups.clone(),
        })
    }

    /// Returns the digest by which an approver names these effects.
    pub(super) fn digest(&self) -> String {
        let bytes = serde_json::to_vec(self).expect("its maps have keys that are text");
        let (_, low) = Uuid::new_v5(&Uuid::nil(), &bytes).as_u64_pair();
        format!("{low:016x}")
    }

    pub(super) fn into_texts(self) -> Vec<String> {
        self.effects.into_iter().map(|(effect, _)| effect.text).collect()
    }
}

impl ObjectChange {
    /// Compares the keys `before` and `after` of the file, or of one of its effects.
    fn of(part: &Value) -> Self {
        let uuid = part["before"]["uuid"].clone();
        if part["before"].is_null() || part["after"].is_null() {
            return ObjectChange { uuid, fields: BTreeSet::new() };
        }
        let before = leaves(&part["before"]);
        let after = leaves(&part["after"]);
        let changed = before.keys().chain(after.keys()).filter(|path| before.get(*path) != after.get(*path));
        ObjectChange { uuid, fields: changed.cloned().collect() }
    }
}

/// Flattens an object. An element of a list is named by its UUID, or else by its value, and never by its position.
fn leaves(object: &Value) -> BTreeMap<String, &Value> {
    let mut leaves = BTreeMap::new();
    let mut open = vec![(String::new(), object)];
    while let Some((path, value)) = open.pop() {
        if let Some(fields) = value.as_object() {
            open.extend(fields.iter().map(|(name, field)| (format!("{path}/{name}"), field)));
        } else if let Some(elements) = value.as_array() {
            for element in elements {
                open.push((format!("{path}/{}", element.get("uuid").unwrap_or(element)), element));
            }
        } else {
            leaves.insert(path, value);
        }
    }
    leaves
}
