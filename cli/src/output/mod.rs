//! Command output: results go to stdout, everything else to stderr.
//!
//! The submodules are pure functions from messages to text or JSON. Only this module writes.

pub(crate) mod access;
pub(crate) mod audit;
pub(crate) mod backup_files;
pub(crate) mod burnin;
pub(crate) mod cluster;
mod defaults;
mod effects;
pub(crate) mod explain;
pub(crate) mod exports;
pub(crate) mod failed_logins;
pub(crate) mod field_list;
pub(crate) mod fields;
pub(crate) mod filter;
pub(crate) mod firewall;
pub(crate) mod groups;
pub(crate) mod health;
pub(crate) mod hook_audit;
pub(crate) mod hook_policy;
pub(crate) mod hook_posts;
pub(crate) mod hook_runs;
pub(crate) mod hook_sets;
pub(crate) mod hooks;
pub(crate) mod host;
pub(crate) mod import;
pub(crate) mod instance_info;
pub(crate) mod instances;
pub(crate) mod job_filters;
pub(crate) mod job_info;
pub(crate) mod jobs;
pub(crate) mod lint;
pub(crate) mod list;
pub(crate) mod networks;
pub(crate) mod next_steps;
pub(crate) mod node_commands;
pub(crate) mod node_info;
pub(crate) mod nodes;
pub(crate) mod oses;
mod params;
pub(crate) mod placement;
mod policy;
pub(crate) mod pools;
pub(crate) mod progress;
pub(crate) mod projects;
pub(crate) mod rehearse;
pub(crate) mod remotes;
pub(crate) mod schedules;
pub(crate) mod scripts;
pub(crate) mod snapshots;
pub(crate) mod tags;
pub(crate) mod trash;
pub(crate) mod upgrade;
mod value;
pub(crate) mod volumes;
pub(crate) mod watcher;
pub(crate) mod yaml;

use std::io::{self, Write};

pub(crate) use muster_client::words::{self, denial, grouping, text};
use serde_json::Value;

use crate::exit::Failure;

/// Writes a result to stdout; a newline is added where the text ends without.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    let newline: &[u8] = if text.is_empty() || text.ends_with('\n') { b"" } else { b"\n" };
    let written =
        out.write_all(text.as_bytes()).and_then(|()| out.write_all(newline)).and_then(|()| out.flush());
    written.map_err(|error| {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Failure::OutputClosed;
        }
        Failure::Refused(format!("could not write to stdout: {error}"))
    })
}

/// Writes the one JSON document of a command to stdout.
pub(crate) fn print_json(value: &Value) -> Result<(), Failure> {
    print(&terminal_safe_json(&format!("{value:#}")))
}

/// Writes the controls that JSON allows unescaped as `\uXXXX`. A parser gets the same value, and a terminal does not act on them.
pub(crate) fn terminal_safe_json(json: &str) -> String {
    let mut safe = String::with_capacity(json.len());
    for c in json.chars() {
        match ('\u{7f}'..='\u{9f}').contains(&c) || muster_core::text::is_layout_control(c) {
            true => safe.push_str(&format!("\\u{:04x}", u32::from(c))),
            false => safe.push(c),
        }
    }
    safe
}

/// Writes a line to stderr, escaped for display. Nobody there to read it is no reason to stop: the job goes on all the same.
pub(crate) fn note(line: &str) {
    let mut err = io::stderr().lock();
    match err.write_all(text::visible(line).as_bytes()).and_then(|()| err.write_all(b"\n")) {
        Ok(()) | Err(_) => {}
    }
}

/// An array for several things, the thing itself where one was named.
pub(crate) fn one_or_array(mut values: Vec<Value>, named: usize) -> Value {
    if named == 1 && values.len() == 1 { values.remove(0) } else { Value::Array(values) }
}
