//! The types with which node calls are journaled.

use muster_core::calls::Output;
use muster_node::CallRegistry;
use muster_proto::v1;
use serde::{Deserialize, Serialize};

/// The progress of a call.
#[derive(Debug, Clone)]
pub(crate) struct NodeProgress(pub(crate) v1::Progress);

/// A call's answer as stored in the journal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "nearly every answer is the large variant")]
pub(crate) enum NodeAnswer {
    /// Done, with what is told of it.
    Done(Output),
    Failed {
        words: String,
    },
}

/// The call registry of the backends.
pub(crate) type NodeCalls = CallRegistry<NodeProgress, NodeAnswer>;
