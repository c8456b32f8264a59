//! One audit: sends each chunk of cases to the nodes' sandboxes, and judges their answers.
//!
//! It reads one snapshot of the configuration, so it takes no locks. Dropping it ends its scripts.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::{StreamExt, future::join_all, stream};
use muster_core::{
    engine::PresentState,
    hooks::ScriptOutcome,
    model::Cluster,
    names::{InstanceName, NodeName},
    rehearse::{AuditTally, GuardDenial, GuardPlaces, Judgment, Report, TIMEOUTS_MAX},
};
use muster_host::wall_clock_ms;
use muster_proto::v1;
use tokio::task::spawn_blocking;
use tonic::{Code, Status};

use super::cases::{NodeScripts, Subjects};
use crate::{leader::cluster_handle::ClusterHandle, nodes::CallError};

/// Nodes that answer side by side.
const NODES_AT_ONCE_MAX: usize = 16;
/// The attempts to get a sandbox that another rehearsal holds. The node waits 5 s in each.
const BUSY_ATTEMPTS_MAX: u32 = 12;

pub(crate) struct AuditRequest {
    /// For the nodes' logs.
    pub(crate) user: String,
    /// Full names.
    pub(crate) instances: Vec<InstanceName>,
    /// Only this script, as `DIRECTORY/NAME` or `NAME`.
    pub(crate) script: Option<String>,
    /// The hook set to try in place of the cluster's, below `set/`; empty for none.
    pub(crate) set: Vec<v1::SentFile>,
}

pub(crate) struct Audit {
    handle: ClusterHandle,
    subjects: Arc<Subjects>,
    user: String,
    script: Option<String>,
    set: Arc<Vec<v1::SentFile>>,
    /// The nodes that are involved and not marked offline.
    nodes: BTreeMap<NodeName, NodeScripts>,
    /// By node, and by script as `DIRECTORY/NAME`.
    timeouts: BTreeMap<NodeName, BTreeMap<String, u32>>,
    /// The number of instances whose answers are in.
    pub(crate) done: usize,
    pub(crate) tally: AuditTally,
    pub(crate) notes: BTreeSet<String>,
}

/// A script's answer to a case. It has none of the output, which can be large.
struct JudgedAnswer {
    job: u64,
    /// As `DIRECTORY/NAME`.
    script: String,
    judgment: Judgment,
    has_timed_out: bool,
}

/// A node's part of a chunk.
struct NodeAnswers {
    node: NodeName,
    /// The jobs of its cases.
    asked: BTreeSet<u64>,
    answers: Vec<JudgedAnswer>,
    /// The files that its sandbox lacks, in words.
    missing: Vec<String>,
    /// The reason why not all answers have arrived.
    failure: Option<String>,
}

impl Audit {
    /// Finds out which nodes have scripts. A node without any needs no sandbox, and may be unable to make one.
    pub(crate) async fn begin(handle: ClusterHandle, cluster: Arc<Cluster>, request: AuditRequest) -> Self {
        let AuditRequest { user, instances, script, set } = request;
        let mut audit = Audit {
            handle,
            subjects: Arc::new(Subjects::new(Arc::clone(&cluster), instances)),
            user,
            script,
            set: Arc::new(set),
            nodes: BTreeMap::new(),
            timeouts: BTreeMap::new(),
            done: 0,
            tally: AuditTally::default(),
            notes: BTreeSet::new(),
        };
        let mut online = Vec::new();
        for node in audit.subjects.nodes() {
            // Hook rule R6: a job would not run its scripts either.
            if cluster.nodes.get(&node).is_some_and(|known| known.offline) {
                audit.notes.insert(format!("{node} is marked offline and is skipped"));
            } else {
                online.push(node);
            }
        }
        let mut listings = Vec::new();
        for node in &online {
            listings.push(audit.list_scripts(node));
        }
        let listed = join_all(listings).await;
        audit.nodes = online.into_iter().zip(listed).collect();
        audit
    }

    pub(crate) fn instance_count(&self) -> usize {
        self.subjects.count()
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.done == self.instance_count()
    }

    /// Audits the next instances, and returns their denials.
    ///
    /// # Errors
    /// When the daemon is stopping.
    pub(crate) async fn next_chunk(&mut self) -> Result<BTreeMap<GuardDenial, GuardPlaces>, Status> {
        let (subjects, nodes, start) = (Arc::clone(&self.subjects), self.nodes.clone(), self.done);
        let directory = self.only_directory().map(str::to_owned);
        let built =
            spawn_blocking(move || subjects.chunk(start, &nodes, directory.as_deref(), wall_clock_ms()));
        let chunk = built.await.map_err(|error| Status::internal(error.to_string()))?;
        let mut questions = Vec::new();
        for (node, cases) in chunk.cases {
            questions.push(self.ask_node(node, cases));
        }
        let answered: Vec<NodeAnswers> =
            stream::iter(questions).buffer_unordered(NODES_AT_ONCE_MAX).collect().await;
        for answers in answered {
            self.add(answers);
        }
        self.done = chunk.end;
        Ok(self.tally.take_denials())
    }

    fn only_directory(&self) -> Option<&str> {
        Some(self.script.as_deref()?.split_once('/')?.0)
    }

    fn only_name(&self) -> Option<&str> {
        self.script.as_deref()?.rsplit('/').next()
    }

    async fn list_scripts(&self, node: &NodeName) -> NodeScripts {
        let listed = match self.handle.nodes.node(node) {
            Ok(client) => client.list_hooks().await,
            Err(error) => Err(error),
        };
        let listed = match listed {
            Ok(listed) => listed,
            Err(error) => return NodeScripts::Unavailable(failure_text(&error)),
        };
        if let Some(failure) = listed.failure {
            return NodeScripts::Unavailable(failure);
        }
        let mut directories = BTreeSet::new();
        let only = self.only_name();
        for directory in listed.directories {
            let has_script =
                directory.scripts.iter().any(|script| only.is_none_or(|only| only == script.name));
            // The node will then report why it cannot read the directory.
            if has_script || directory.failure.is_some() {
                directories.insert(directory.name);
            }
        }
        for file in self.set.iter() {
            directories.extend(file.path.split('/').nth(1).map(str::to_owned));
        }
        NodeScripts::In(directories)
    }

    async fn ask_node(&self, node: NodeName, cases: Vec<v1::HookCase>) -> NodeAnswers {
        let asked = cases.iter().map(|case| case.job_id).collect();
        let (mut answers, mut missing) = (Vec::new(), Vec::new());
        let mut collect = |report: Report| {
            if let Report::Begun { missing: lacking, .. } = report {
                missing = lacking;
            } else {
                answers.extend(self.judge(report));
            }
        };
        let failure = match self.nodes.get(&node) {
            Some(NodeScripts::Unavailable(why)) => Some(why.clone()),
            Some(NodeScripts::In(_)) | None => {
                self.rehearse(&node, cases, &mut collect).await.err().as_ref().map(failure_text)
            }
        };
        NodeAnswers { node, asked, answers, missing, failure }
    }

    async fn rehearse(
        &self,
        node: &NodeName,
        cases: Vec<v1::HookCase>,
        on_report: &mut (dyn FnMut(Report) + Send),
    ) -> Result<(), CallError> {
        let client = self.handle.nodes.node(node)?;
        let begin = v1::RehearseBegin {
            user: self.user.clone(),
            with_set: !self.set.is_empty(),
            script: self.script.clone(),
            given_up: self.given_up(node),
            ..Default::default()
        };
        let mut attempts = 1;
        loop {
            let set = Arc::clone(&self.set);
            match client.rehearse_answers(begin.clone(), set, cases.clone(), &mut *on_report).await {
                Err(CallError::Refused { code: Code::Aborted, .. }) if attempts < BUSY_ATTEMPTS_MAX => {
                    attempts += 1
                }
                // The one script that was asked for is in none of these cases' directories.
                Err(CallError::Refused { code: Code::NotFound, .. }) if self.script.is_some() => {
                    return Ok(());
                }
                ended => return ended,
            }
        }
    }

    fn given_up(&self, node: &NodeName) -> Vec<String> {
        let timeouts = self.timeouts.get(node).into_iter().flatten();
        timeouts.filter(|(_, count)| **count >= TIMEOUTS_MAX).map(|(script, _)| script.clone()).collect()
    }

    fn judge(&self, report: Report) -> Option<JudgedAnswer> {
        let Report::Answer { job, script, is_blind, obstacle } = report else { return None };
        let state = PresentState { cluster: &self.subjects.cluster, instance: self.subjects.of_case(job)? };
        let judgment = if is_blind { Judgment::Unknown(obstacle) } else { Judgment::of(state, &script) };
        let has_timed_out = matches!(script.outcome, ScriptOutcome::TimedOut { .. });
        Some(JudgedAnswer { job, script: script.name, judgment, has_timed_out })
    }

    fn add(&mut self, answered: NodeAnswers) {
        let NodeAnswers { node, asked, answers, missing, failure } = answered;
        for JudgedAnswer { job, script, judgment, has_timed_out } in answers {
            if let Some(instance) = self.subjects.of_case(job) {
                self.tally.add(instance, &node, &script, judgment);
            }
            if has_timed_out {
                *self.timeouts.entry(node.clone()).or_default().entry(script).or_default() += 1;
            }
        }
        for what in missing {
            self.notes.insert(format!("the sandbox on {node} lacks {what}"));
        }
        let Some(why) = failure else { return };
        for job in asked {
            if let Some(instance) = self.subjects.of_case(job) {
                self.tally.add_failed_node(instance, &node, &why);
            }
        }
        // Later chunks do not wait for this node again.
        self.nodes.insert(node, NodeScripts::Unavailable(why));
    }
}

fn failure_text(error: &CallError) -> String {
    match error {
        CallError::NotReached(why) => format!("the node is unreachable: {why}"),
        CallError::Incompatible(_) | CallError::Refused { .. } => error.to_string(),
    }
}
