//! The reports of one hook phase as a job holds them.
//!
//! A job is copied and written at each of its steps. The reports are therefore shared between copies, and in a large phase
//! the nodes that had no scripts are stored as a list of names.

use std::{ops::Deref, sync::Arc};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{HookResult, NodeAnswer, NodeReport};
use crate::names::NodeName;

/// Up to this many reports are stored as a plain list, as all releases do.
const PLAIN_MAX: usize = 16;

/// The nodes' reports of one phase, sorted by node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reports(Arc<Vec<NodeReport>>);

impl Reports {
    /// Whether a node was unreachable in this phase.
    pub fn is_unreached(&self, node: &NodeName) -> bool {
        let first = self.partition_point(|report| report.node < *node);
        let mut of_node = self[first..].iter().take_while(|report| report.node == *node);
        of_node.any(|report| matches!(report.answer, NodeAnswer::NotReached { .. }))
    }
}

impl From<Vec<NodeReport>> for Reports {
    fn from(mut reports: Vec<NodeReport>) -> Self {
        reports.sort_by(|a, b| a.node.cmp(&b.node));
        Reports(Arc::new(reports))
    }
}

impl Deref for Reports {
    type Target = [NodeReport];

    fn deref(&self) -> &[NodeReport] {
        &self.0
    }
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Stored<N, R> {
    Plain(Vec<R>),
    Packed {
        /// The nodes with an empty result, and the duration of each call.
        idle: Vec<(N, u64)>,
        others: Vec<R>,
    },
}

fn empty_answer() -> NodeAnswer {
    NodeAnswer::Answered(HookResult::default())
}

impl Serialize for Reports {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.len() <= PLAIN_MAX {
            return self.0.serialize(serializer);
        }
        let empty = empty_answer();
        let (idle, others): (Vec<_>, Vec<_>) = self.iter().partition(|report| report.answer == empty);
        let idle = idle.iter().map(|report| (&report.node, report.duration_ms)).collect();
        Stored::Packed { idle, others }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Reports {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(match Stored::<NodeName, NodeReport>::deserialize(deserializer)? {
            Stored::Plain(reports) => reports.into(),
            Stored::Packed { idle, others } => {
                let report = |(node, duration_ms)| NodeReport { node, answer: empty_answer(), duration_ms };
                idle.into_iter().map(report).chain(others).collect::<Vec<_>>().into()
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reports(count: u64) -> Reports {
        let report = |number: u64| NodeReport {
            node: NodeName::parse(&format!("node{number}")).unwrap(),
            answer: if number == 7 { NodeAnswer::Lost } else { empty_answer() },
            duration_ms: number % 10,
        };
        (1..=count).map(report).collect::<Vec<_>>().into()
    }

    #[test]
    fn a_node_without_scripts_costs_little_more_than_its_name() {
        for count in [0, 16, 17, 1000] {
            let json = serde_json::to_string(&reports(count)).unwrap();
            assert_eq!(serde_json::from_str::<Reports>(&json).unwrap(), reports(count));
            assert_eq!(json.starts_with('['), count <= 16, "{count}");
            assert!(json.len() < 15_000, "{}", json.len());
        }
    }
}
