//! The format of the tables. A section is a request, `METHOD PATH [BODY]`, followed by indented rows that vary it:
//!
//! | row | meaning |
//! |---|---|
//! | `refused A=JSON ...` | each setting alone gets a 400 that names it |
//! | `same A=JSON ...` | each setting alone leads to the same operation, or the same answer |
//! | `with A=JSON ... => CHECK ...` | the request with all these settings succeeds and has this effect |
//! | `gnt ARGUMENTS`, `lose INSTANCE DISK` | prepares the cluster: runs a command, deletes a disk's file |
//!
//! `?A=TEXT` is a setting of the query string, and `nics.0.ip` a nested one. Leading `gnt` rows run before any request of the section.
//!
//! | check | holds if |
//! |---|---|
//! | `PATH#POINTER=JSON` | a GET of the path has this value afterwards; without a path, the answer has it |
//! | `PATH#POINTER!`, `PATH#POINTER?` | the value has changed; has not changed |
//! | `NAME=TEXT` | the job's hooks have this variable, with the prefix `GANETI_` |
//! | `replica.INSTANCE=STATE` | the instance's first replica has this state |

use serde_json::{Value, json};

use crate::web::request;

pub(super) struct Section {
    pub(super) method: &'static str,
    pub(super) path: &'static str,
    pub(super) body: Value,
    /// The first word of each row, and the rest.
    pub(super) rows: Vec<(&'static str, &'static str)>,
}

pub(super) fn parse(text: &'static str) -> Vec<Section> {
    let mut sections: Vec<Section> = Vec::new();
    for line in text.lines().filter(|line| !line.trim().is_empty() && !line.trim().starts_with('#')) {
        let (first, rest) = line.trim().split_once(' ').unwrap();
        if line.starts_with(' ') {
            sections.last_mut().unwrap().rows.push((first, rest));
        } else {
            let (path, body) = rest.split_once(' ').unwrap_or((rest, "null"));
            sections.push(Section {
                method: first,
                path,
                body: serde_json::from_str(body).unwrap(),
                rows: Vec::new(),
            });
        }
    }
    sections
}

/// Returns the name of a setting as Ganeti's list has it: without `?` and indices.
pub(super) fn name_of(setting: &str) -> String {
    let name = setting.split_once('=').unwrap().0.trim_start_matches('?');
    name.split('.').filter(|part| part.parse::<usize>().is_err()).collect::<Vec<_>>().join(".")
}

impl Section {
    /// Returns the names of the parameters that the rows set, and of the objects that they are in.
    pub(super) fn parameters(&self) -> Vec<String> {
        let rows = self.rows.iter().filter(|(kind, _)| ["refused", "same", "with"].contains(kind));
        let names = rows.flat_map(|(_, row)| row.split(" => ").next().unwrap().split(' ')).map(name_of);
        names.flat_map(|name| [name.split('.').next().unwrap().to_owned(), name]).collect()
    }

    /// Returns the section's request with more settings. Where the body is no object, all are in the query string.
    pub(super) fn request<S: AsRef<str>>(&self, settings: &[S]) -> Value {
        let (mut path, mut body) = (self.path.to_owned(), self.body.clone());
        for setting in settings.iter().map(AsRef::as_ref) {
            if setting.starts_with('?') || body.is_string() {
                path.push(if path.contains('?') { '&' } else { '?' });
                path.push_str(&setting.trim_start_matches('?').replace('"', ""));
                continue;
            }
            let (name, value) = setting.split_once('=').unwrap();
            let place = name.split('.').fold(&mut body, |place, part| match part.parse::<usize>() {
                Ok(index) => &mut place[index],
                Err(_) => &mut place[part],
            });
            *place = serde_json::from_str(value).unwrap_or_else(|error| panic!("{setting}: {error}"));
        }
        request(self.method, &path, &body)
    }
}

/// A `with` row's expectation of one value.
pub(super) struct Check {
    /// Empty for the answer.
    pub(super) path: &'static str,
    pointer: &'static str,
    /// `=JSON`, `!` or `?`.
    expected: &'static str,
}

impl Check {
    pub(super) fn parse(text: &'static str) -> Option<Self> {
        let (path, rest) = text.split_once('#')?;
        let (pointer, expected) = rest.split_at(rest.find(['=', '!', '?']).unwrap());
        Some(Self { path, pointer, expected })
    }

    pub(super) fn value(&self, (status, text): &(u16, String)) -> Value {
        match serde_json::from_str::<Value>(text) {
            Ok(all) if *status == 200 => all.pointer(self.pointer).cloned().unwrap_or_default(),
            Ok(_) | Err(_) => json!(status),
        }
    }

    pub(super) fn holds(&self, before: &Value, after: &Value) -> bool {
        match self.expected.strip_prefix('=') {
            Some(json) => *after == serde_json::from_str::<Value>(json).unwrap(),
            None => (before == after) == (self.expected == "?"),
        }
    }
}
