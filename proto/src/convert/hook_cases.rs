//! Converts recorded hook cases between protobuf and core types.

use std::collections::BTreeMap;

use muster_core::{
    hooks::{Env, ScriptOutcome},
    names::NodeName,
    rehearse::HookCase,
};

use super::{
    fields::{self, WireError},
    hooks::HookWireError,
};
use crate::v1;

/// An invalid hook case in a protobuf message.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CaseError {
    #[error(transparent)]
    Name(#[from] WireError),
    #[error(transparent)]
    Hooks(#[from] HookWireError),
}

impl From<HookCase> for v1::HookCase {
    fn from(case: HookCase) -> Self {
        let node = |(node, answers): (NodeName, BTreeMap<String, ScriptOutcome>)| v1::HookCaseNode {
            node: node.into(),
            answers: answers.into_iter().map(|(script, outcome)| (script, outcome.into())).collect(),
        };
        v1::HookCase {
            job_id: case.job,
            job_summary: case.summary,
            time_ms: case.time_ms,
            directory: case.directory,
            master: case.master.into(),
            env: case.env.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            files: case.files.into_iter().collect(),
            policy: Some(case.policy.into()),
            nodes: case.nodes.into_iter().map(node).collect(),
        }
    }
}

impl TryFrom<v1::HookCase> for HookCase {
    type Error = CaseError;

    fn try_from(wire: v1::HookCase) -> Result<Self, CaseError> {
        let node = |wire: v1::HookCaseNode| {
            let answers = wire.answers.into_iter().map(|(script, outcome)| Ok((script, outcome.try_into()?)));
            Ok((fields::node("node", &wire.node)?, answers.collect::<Result<_, HookWireError>>()?))
        };
        Ok(HookCase {
            job: wire.job_id,
            summary: wire.job_summary,
            time_ms: wire.time_ms,
            directory: wire.directory,
            master: fields::node("master", &wire.master)?,
            env: wire.env.into_iter().fold(Env::new(), |env, (name, value)| env.set(&name, value)),
            files: wire.files.into_iter().collect(),
            policy: wire.policy.ok_or(HookWireError::Missing("policy"))?.try_into()?,
            nodes: wire.nodes.into_iter().map(node).collect::<Result<_, CaseError>>()?,
        })
    }
}
