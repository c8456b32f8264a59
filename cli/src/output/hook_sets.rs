//! Output of `gnt-hooks sync` and `gnt-hooks diff`: the status of each node.

pub(crate) use muster_client::words::short_digest as short;
use muster_proto::v1::{HookSetNode, HookSetRead, NodeHookSet};
use serde_json::{Value as Json, json};

use super::{
    fields::{Field, Value, field},
    grouping::by_cause,
    text::{counted, visible_line},
};

pub(crate) fn read_text(read: &HookSetRead) -> String {
    format!(
        "hook set {}: {}, {}\n",
        short(&read.digest),
        counted(u64::from(read.entries), "file"),
        counted(read.bytes, "byte"),
    )
}

/// Returns whether a sync did not update a node.
pub(crate) fn has_failed(node: &HookSetNode) -> bool {
    node.refused.is_some() || node.not_reached.is_some()
}

/// Lists the nodes that a sync did not update, one line for each cause.
pub(crate) fn failures_text(nodes: &[HookSetNode]) -> String {
    let failed = nodes.iter().filter(|node| has_failed(node));
    by_cause(failed.map(|node| (node.node.clone(), outcome(node))))
        .iter()
        .map(|line| format!("{line}\n"))
        .collect()
}

/// Formats the result of a sync on one node.
pub(crate) fn node_text(node: &HookSetNode) -> String {
    format!("{}: {}\n", node.node, outcome(node))
}

fn outcome(node: &HookSetNode) -> String {
    let sent =
        format!("sent {}, {}", counted(u64::from(node.files_sent), "file"), counted(node.bytes_sent, "byte"));
    match (&node.refused, &node.not_reached, node.switched) {
        (Some(why), _, _) => {
            format!("rejected the hook set and keeps the previous one ({sent}): {}", visible_line(why))
        }
        (None, Some(why), _) => {
            format!("unreachable, will be synced when it is back: {}", visible_line(why))
        }
        (None, None, true) => format!("updated ({sent})"),
        (None, None, false) => "already up to date".to_owned(),
    }
}

/// The same for programs.
pub(crate) fn node_json(node: &HookSetNode) -> Json {
    json!({
        "node": node.node,
        "switched": node.switched,
        "files_sent": node.files_sent,
        "bytes_sent": node.bytes_sent,
        "refused": node.refused,
        "not_reached": node.not_reached,
        "warnings": node.warnings,
    })
}

/// What a node's set is like, in a word.
pub(crate) fn state(node: &NodeHookSet) -> &'static str {
    match (&node.not_reached, &node.wanted, &node.used) {
        (Some(_), _, _) => "not reached",
        (None, None, None) => "none",
        (None, Some(_), None) => "missing",
        (None, wanted, used) if wanted != used => "other",
        (None, _, _) if !node.changed.is_empty() => "changed",
        (None, _, _) => "same",
    }
}

/// Whether a node has what it should, as far as is known.
pub(crate) fn is_right(node: &NodeHookSet) -> bool {
    matches!(state(node), "same" | "none")
}

/// The fields of `gnt-hooks diff` without `-o`.
pub(crate) const DEFAULT: &[&str] = &["node", "state", "wanted", "used", "detail"];

/// All fields of a row.
pub(crate) const FIELDS: &[Field<NodeHookSet>] = &[
    field("node", "Node", |node: &NodeHookSet| Value::text(&node.node)).host_names(),
    field("state", "State", |node: &NodeHookSet| Value::text(state(node))),
    field("wanted", "Wanted", |node: &NodeHookSet| {
        Value::text(&short(node.wanted.as_deref().unwrap_or_default()))
    }),
    field("used", "Used", |node: &NodeHookSet| Value::text(&short(node.used.as_deref().unwrap_or_default()))),
    field("own", "Own", |node: &NodeHookSet| Value::Bool(node.own)),
    field("changed", "Changed", |node: &NodeHookSet| Value::List(node.changed.clone())),
    field("detail", "Detail", |node: &NodeHookSet| Value::text(&detail(node))),
];

fn detail(node: &NodeHookSet) -> String {
    let mut parts: Vec<String> = node.not_reached.iter().map(|why| visible_line(why)).collect();
    parts.extend(node.refused.iter().map(|why| format!("rejected: {}", visible_line(why))));
    parts.extend(node.changed.iter().map(|change| visible_line(change)));
    if node.own {
        parts.push("has its own hook set, from a sync with --node".to_owned());
    }
    parts.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_failed_for_the_same_cause_share_a_line() {
        let node = |name: &str, why: Option<&str>| HookSetNode {
            node: name.to_owned(),
            not_reached: why.map(str::to_owned),
            ..HookSetNode::default()
        };
        let nodes = [node("node1", Some("timeout")), node("node2", None), node("node3", Some("timeout"))];
        assert_eq!(
            failures_text(&nodes),
            "node1, node3: unreachable, will be synced when it is back: timeout\n"
        );
    }

    #[test]
    fn a_line_for_each_node_says_what_travelled() {
        let node = HookSetNode { node: "node2".to_owned(), ..HookSetNode::default() };
        assert_eq!(node_text(&node), "node2: already up to date\n");
        let switched = HookSetNode { switched: true, files_sent: 1, bytes_sent: 18, ..node.clone() };
        assert_eq!(node_text(&switched), "node2: updated (sent 1 file, 18 bytes)\n");
        let refused = HookSetNode { refused: Some("no".to_owned()), ..node.clone() };
        assert_eq!(
            node_text(&refused),
            "node2: rejected the hook set and keeps the previous one (sent 0 files, 0 bytes): no\n"
        );
        let silent = HookSetNode { not_reached: Some("connection refused".to_owned()), ..node };
        assert_eq!(
            node_text(&silent),
            "node2: unreachable, will be synced when it is back: connection refused\n"
        );
    }

    #[test]
    fn a_state_in_a_word() {
        let node = |wanted: Option<&str>, used: Option<&str>| NodeHookSet {
            wanted: wanted.map(str::to_owned),
            used: used.map(str::to_owned),
            ..NodeHookSet::default()
        };
        for (wanted, used, word) in [
            (None, None, "none"),
            (Some("a"), None, "missing"),
            (Some("a"), Some("b"), "other"),
            (None, Some("b"), "other"),
            (Some("a"), Some("a"), "same"),
        ] {
            assert_eq!(state(&node(wanted, used)), word);
        }
        let changed =
            NodeHookSet { changed: vec!["lib/x: missing".to_owned()], ..node(Some("a"), Some("a")) };
        assert_eq!((state(&changed), is_right(&changed)), ("changed", false));
        assert_eq!(detail(&changed), "lib/x: missing");
        assert!(DEFAULT.iter().all(|name| FIELDS.iter().any(|field| field.name == *name)));
    }
}
