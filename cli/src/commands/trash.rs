//! Implementation of `gnt-trash`.

use muster_client::{Master, answer};
use muster_core::{
    model::Part,
    names::InstanceName,
    ops::{Op, TrashPurge, TrashRestore, TrashRevert},
};
use muster_proto::v1::{ListTrashRequest, TrashEntryInfo};
use uuid::Uuid;

use super::operation::{self, OperationBatch};
use crate::{
    args::{ConnectionFlags, trash::TrashVerb},
    exit::Failure,
    output::{fields::select, note, print, trash as render},
};

pub(super) async fn run(connection: &ConnectionFlags, verb: TrashVerb) -> Result<(), Failure> {
    let all =
        answer(Master::connect(connection).await?.queries().list_trash(ListTrashRequest {})).await?.entries;
    let batch = match verb {
        TrashVerb::List { entries, list } => {
            let selection = select(render::FIELDS, render::DEFAULT, &list)?;
            entries.iter().try_for_each(|word| matching(&all, word).map(drop))?;
            let is_listed = |entry: &TrashEntryInfo| {
                entries.is_empty() || entries.iter().any(|word| is_named(entry, word))
            };
            return print(&selection.render(&Vec::from_iter(all.into_iter().filter(is_listed)))?);
        }
        TrashVerb::Restore { entry, name, force, placement, operation } => {
            let mut found = matching(&all, &entry)?;
            // Its other entries need the instance first.
            if found.iter().any(|entry| entry.kind == Part::Instance.as_str()) {
                found.retain(|entry| entry.kind == Part::Instance.as_str());
            }
            let (entry, placement) = (only(&found, &entry)?, placement.into());
            let instance =
                InstanceName::parse(&entry.instance).map_err(|error| Failure::Refused(error.to_string()))?;
            let op: Op = if name.is_some() || entry.kind == Part::Instance.as_str() {
                TrashRestore { placement, ..TrashRestore::new(uuid(entry)?, name.unwrap_or(instance)) }.into()
            } else {
                TrashRevert { placement, ..TrashRevert::new(uuid(entry)?, instance) }.into()
            };
            OperationBatch::one(op, operation)
                .on_terminal_before_loss(format!("This restores {}.", entry.description), force)
        }
        TrashVerb::Purge { entries, all: is_all, force, operation } => {
            let mut chosen = Vec::from_iter(all.iter().filter(|entry| is_all && entry.expires_ms.is_some()));
            for word in &entries {
                let entry = only(&matching(&all, word)?, word)?;
                if !chosen.contains(&entry) {
                    chosen.push(entry);
                }
            }
            if chosen.is_empty() {
                note("the trash has no entries that expire");
                return Ok(());
            }
            let what = Vec::from_iter(chosen.iter().map(|entry| entry.description.as_str())).join(", ");
            let purges: Result<Vec<_>, Failure> =
                chosen.iter().map(|entry| Ok(TrashPurge { entry: uuid(entry)? })).collect();
            OperationBatch::all(purges?, operation).after(format!("This deletes {what} for good."), force)
        }
    };
    operation::carry_out(connection, batch).await
}

fn uuid(entry: &TrashEntryInfo) -> Result<Uuid, Failure> {
    entry
        .uuid
        .parse()
        .map_err(|_| Failure::Refused(format!("the master has listed the invalid UUID {:?}", entry.uuid)))
}

fn is_named(entry: &TrashEntryInfo, word: &str) -> bool {
    [&entry.id, &entry.uuid, &entry.instance].iter().any(|name| name.eq_ignore_ascii_case(word))
}

/// Returns the entries that an ID or a name means. There is at least one.
fn matching<'a>(all: &'a [TrashEntryInfo], word: &str) -> Result<Vec<&'a TrashEntryInfo>, Failure> {
    let found = Vec::from_iter(all.iter().filter(|entry| is_named(entry, word)));
    if found.is_empty() {
        return Err(Failure::Refused(format!(
            "the trash has nothing under the ID or full name {word}: see gnt-trash list"
        )));
    }
    Ok(found)
}

fn only<'a>(found: &[&'a TrashEntryInfo], word: &str) -> Result<&'a TrashEntryInfo, Failure> {
    if let [only] = found {
        return Ok(only);
    }
    let lines = Vec::from_iter(
        found.iter().map(|entry| format!("  {}  {}, from job {}", entry.id, entry.description, entry.job)),
    );
    Err(Failure::Refused(format!(
        "the trash has several entries of {word}: specify an ID\n{}",
        lines.join("\n")
    )))
}
