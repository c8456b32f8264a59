//! Reads the call journals of earlier releases. In 8560023 a call is the file `ID.call`, with its record and below it the
//! answer. In 5759b74 it has up to three files: `ID.call`, `ID.answer` and `ID.process`.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use muster_host::{FileError, JsonFormat, failed, read_if_there};
use serde_json::{Map, Value};

use super::StoreError;
use crate::call_id::CallId;

const FORMAT: JsonFormat = JsonFormat { version: 1 };

/// A call of an earlier release.
pub(super) struct OldCall {
    pub(super) id: CallId,
    pub(super) record: String,
    pub(super) answer: Option<String>,
}

/// Lists the files of old calls, the `.call` files first. Removing them in this order never leaves half a call.
pub(super) fn files(dir: &Path) -> Result<Vec<PathBuf>, FileError> {
    let entries = fs::read_dir(dir).map_err(failed("read", dir))?;
    let paths = entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>();
    let mut paths = paths.map_err(failed("read", dir))?;
    let rank = |path: &PathBuf| {
        ["call", "answer", "process"].into_iter().position(|suffix| path.extension() == Some(suffix.as_ref()))
    };
    paths.retain(|path| rank(path).is_some());
    paths.sort_by_cached_key(|path| (rank(path), path.clone()));
    Ok(paths)
}

/// Reads a `.call` file; `None` for any other. A damaged record is returned as it is, and the journal treats it as lost.
pub(super) fn read(path: &Path) -> Result<Option<OldCall>, StoreError> {
    let name = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".call"));
    let Some(Ok(id)) = name.map(CallId::from_file_name) else { return Ok(None) };
    let bytes = fs::read(path).map_err(failed("read", path))?;
    let text = String::from_utf8_lossy(&bytes);
    let (record, rest) = text.split_once('\n').unwrap_or((&text, ""));
    match FORMAT.check(format_args!("the record of call {id}"), record.as_bytes()) {
        Err(error) if !error.is_damage() => return Err(error.into()),
        Ok(_) | Err(_) => {}
    }
    let (record, answer) = match of_5759b74(record) {
        Some((record, true)) => {
            let answer = read_if_there(&path.with_extension("answer"))?;
            (record, answer.and_then(|answer| String::from_utf8(answer).ok()))
        }
        Some((record, false)) => (record, None),
        // A line without its end does not count.
        None => (record.to_owned(), rest.strip_suffix('\n').map(str::to_owned)),
    };
    Ok(Some(OldCall { id, record, answer: answer.filter(|answer| !answer.contains('\n')) }))
}

/// Converts a record of that release, and returns whether its call was answered.
fn of_5759b74(record: &str) -> Option<(String, bool)> {
    let mut fields: Map<String, Value> = serde_json::from_str(record).ok()?;
    let state = fields.remove("state").filter(|_| !fields.contains_key("is_withdrawn"))?;
    fields.insert("is_withdrawn".to_owned(), (state == "withdrawn").into());
    Some((Value::Object(fields).to_string(), state.get("answered").is_some()))
}
