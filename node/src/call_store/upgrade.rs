//! Migration of the call journal of release 5759b74, where a call had up to three files: `ID.call`, `ID.answer` and `ID.process`.

use std::path::Path;

use muster_host::{FileError, MODE_PRIVATE, read_if_there, remove_file, write_whole};
use serde_json::{Map, Value};

/// Rewrites the call's file if `record` is in the old layout, and returns whether it did.
///
/// Like other records, the result is not flushed. A call whose record a power failure takes counts as lost.
pub(super) fn upgrade(path: &Path, record: &str) -> Result<bool, FileError> {
    // Cheap, because every start asks this of thousands of records.
    if !record.contains(r#""state":"#) {
        return Ok(false);
    }
    let Ok(mut fields) = serde_json::from_str::<Map<String, Value>>(record) else { return Ok(false) };
    let state = fields.remove("state").filter(|_| fields.get("version") == Some(&1.into()));
    let Some(state) = state.filter(|_| !fields.contains_key("is_withdrawn")) else { return Ok(false) };
    fields.insert("is_withdrawn".to_owned(), (state == "withdrawn").into());
    let mut text = format!("{}\n", Value::Object(fields)).into_bytes();
    if state.get("answered").is_some()
        && let Some(answer) = read_if_there(&path.with_extension("answer"))?
    {
        text.extend(answer);
        text.push(b'\n');
    }
    write_whole(path, &text, MODE_PRIVATE)?;
    Ok(true)
}

/// Removes the other files of old calls. Every call must have been upgraded.
pub(super) fn remove_leftovers<'a>(paths: impl Iterator<Item = &'a Path>) -> Result<(), FileError> {
    let is_old =
        |path: &&Path| path.extension().is_some_and(|suffix| suffix == "answer" || suffix == "process");
    paths.filter(is_old).try_for_each(remove_file)
}
