//! Ganeti's remote API, version 2: its resources and their handlers.
//!
//! A feature that Muster lacks is answered as Ganeti answers for a cluster that does not use it. Every parameter is honoured
//! or refused: see `params`.

mod changes;
mod cluster;
mod ganeti_fields;
mod groups;
mod instances;
mod job_filters;
mod jobs;
mod networks;
mod nodes;
mod opcode_fields;
pub(crate) mod opcodes;
mod policy;
mod query;
mod reads;
mod tags;

use http::Method;
use muster_client::{Master, request::params};
use serde_json::Value;
use tokio::time::Instant;

use self::params::Params;
use crate::answer::{Answer, Refusal};

/// All that Ganeti has; `*` is a name. Where a method is missing, it is said that it is not implemented, and not that nothing is there.
pub(crate) const RESOURCES: &[&str] = &[
    "",
    "version",
    "2",
    "2/features",
    "2/filters",
    "2/filters/*",
    "2/groups",
    "2/groups/*",
    "2/groups/*/assign-nodes",
    "2/groups/*/modify",
    "2/groups/*/rename",
    "2/groups/*/tags",
    "2/info",
    "2/instances",
    "2/instances-multi-alloc",
    "2/instances/*",
    "2/instances/*/activate-disks",
    "2/instances/*/console",
    "2/instances/*/deactivate-disks",
    "2/instances/*/disk/*/grow",
    "2/instances/*/export",
    "2/instances/*/failover",
    "2/instances/*/info",
    "2/instances/*/migrate",
    "2/instances/*/modify",
    "2/instances/*/prepare-export",
    "2/instances/*/reboot",
    "2/instances/*/recreate-disks",
    "2/instances/*/reinstall",
    "2/instances/*/rename",
    "2/instances/*/replace-disks",
    "2/instances/*/shutdown",
    "2/instances/*/startup",
    "2/instances/*/tags",
    "2/jobs",
    "2/jobs/*",
    "2/jobs/*/wait",
    "2/modify",
    "2/networks",
    "2/networks/*",
    "2/networks/*/connect",
    "2/networks/*/disconnect",
    "2/networks/*/modify",
    "2/networks/*/rename",
    "2/networks/*/tags",
    "2/nodes",
    "2/nodes/*",
    "2/nodes/*/evacuate",
    "2/nodes/*/migrate",
    "2/nodes/*/modify",
    "2/nodes/*/powercycle",
    "2/nodes/*/role",
    "2/nodes/*/storage",
    "2/nodes/*/storage/modify",
    "2/nodes/*/storage/repair",
    "2/nodes/*/tags",
    "2/os",
    "2/query/*",
    "2/query/*/fields",
    "2/redistribute-config",
    "2/tags",
];

/// An authorized remote API request.
pub(crate) struct ApiRequest {
    /// Asked on that person's behalf.
    pub(crate) master: Master,
    pub(crate) method: Method,
    pub(crate) path: Vec<String>,
    pub(crate) query: Vec<(String, String)>,
    pub(crate) body: Value,
    /// How long a change is waited for.
    pub(crate) until: Instant,
    pub(crate) names: opcodes::Names,
}

/// The parts of a path, decoded.
pub(crate) fn segments(path: &str) -> Result<Vec<String>, Refusal> {
    path.split('/').filter(|part| !part.is_empty()).map(|part| decoded(part, false)).collect()
}

/// What stands behind the question mark, decoded.
pub(crate) fn query(text: &str) -> Result<Vec<(String, String)>, Refusal> {
    let pairs = text.split('&').filter(|pair| !pair.is_empty());
    pairs
        .map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Ok((decoded(name, true)?, decoded(value, true)?))
        })
        .collect()
}

/// `%41` is A; in a query a plus is a blank.
fn decoded(text: &str, is_query: bool) -> Result<String, Refusal> {
    let wrong = || Refusal::bad(format!("{text:?} is not a valid URL component"));
    // The library would pass an incomplete escape through.
    let has_two_digits = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(has_two_digits) {
        return Err(wrong());
    }
    let spaced = if is_query { text.replace('+', " ") } else { text.to_owned() };
    let text = percent_encoding::percent_decode_str(&spaced).decode_utf8().map_err(|_| wrong())?.into_owned();
    // Lists of fields come with blanks of all kinds.
    let is_wrong = |character: char| character.is_control() && !(is_query && character.is_whitespace());
    if text.chars().any(is_wrong) { Err(wrong()) } else { Ok(text) }
}

/// Whether a request changes nothing.
pub(crate) fn is_read(method: &Method, path: &[String]) -> bool {
    let is_query = || matches!(path, [version, kind, _] if version == "2" && kind == "query");
    method == Method::GET || method == Method::PUT && is_query()
}

/// Whether a resource says nothing about the cluster.
pub(crate) fn is_constant(path: &[String]) -> bool {
    let path: Vec<&str> = path.iter().map(String::as_str).collect();
    matches!(path[..], [] | ["version" | "2"] | ["2", "features"])
}

/// What Ganeti does not show without a password either.
pub(crate) fn needs_login(path: &[String]) -> bool {
    let path: Vec<&str> = path.iter().map(String::as_str).collect();
    matches!(
        path[..],
        ["2", "jobs", _, "wait"]
            | ["2", "instances", _, "console"]
            | ["2", "nodes", _, "storage"]
            | ["2", "query", _]
    )
}

impl ApiRequest {
    /// Whether the answer may take long by design.
    pub(crate) fn waits(&self) -> bool {
        self.path.last().is_some_and(|last| last == "wait")
    }

    fn not_implemented(&self) -> Refusal {
        Refusal::not_here(format!("Muster does not implement {} /{}", self.method, self.path.join("/")))
    }
}

pub(crate) async fn answer(ask: &ApiRequest) -> Answer {
    let path: Vec<&str> = ask.path.iter().map(String::as_str).collect();
    if !RESOURCES.iter().any(|known| is_at(known, &path)) {
        return Err(Refusal::not_found());
    }
    let params = Params::new(&ask.query, &ask.body);
    match (ask.method.as_str(), &path[..]) {
        _ if is_read(&ask.method, &ask.path) => reads::answer(ask, &path, params).await,
        ("DELETE", ["2", "jobs", id]) => jobs::cancel(ask, id, params).await,
        ("POST", ["2", "filters"]) => job_filters::put(ask, None, params).await,
        ("PUT", ["2", "filters", uuid]) => job_filters::put(ask, Some(uuid), params).await,
        ("DELETE", ["2", "filters", uuid]) => job_filters::delete(ask, uuid, params).await,
        _ => changes::answer(ask, &path, params).await,
    }
}

/// Whether a path matches a pattern, in which `*` is any name.
pub(crate) fn is_at(known: &str, path: &[&str]) -> bool {
    let known: Vec<&str> = known.split('/').filter(|part| !part.is_empty()).collect();
    known.len() == path.len() && known.iter().zip(path).all(|(known, part)| *known == "*" || known == part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_decoded_once() {
        assert_eq!(segments("/2/instances/web1/").unwrap(), ["2", "instances", "web1"]);
        assert_eq!(segments("/2/groups/a%2Fb+c%2541").unwrap(), ["2", "groups", "a/b+c%41"]);
        let read = query("tag=a&tag=b%20c+d&bulk").unwrap();
        let pairs: Vec<(&str, &str)> =
            read.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        assert_eq!(pairs, [("tag", "a"), ("tag", "b c d"), ("bulk", "")]);
        for wrong in ["%", "%4", "%+1", "%zz", "%00", "%ff", "a%0Ab"] {
            assert!(segments(wrong).is_err(), "{wrong}");
        }
    }
}
