//! Recorded cases: the inputs that a job gave to a hook directory, and the outcomes of its scripts. A case holds everything that is
//! needed to run the directory again elsewhere.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    engine::Job,
    hooks::{Env, HookPhase, HookPolicy, NodeReport, ScriptOutcome},
    names::NodeName,
    ops::{EffectKind, GLOBAL_PREFIX},
};

/// Cases as exported by `gnt-hooks cases`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RecordedCases {
    /// The newest first.
    pub cases: Vec<HookCase>,
    /// The files that scripts find in `GANETI_DATA_DIR`, as they were when this was printed.
    pub data: BTreeMap<String, String>,
}

/// The recorded run of one hook directory for one job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct HookCase {
    pub job: u64,
    /// For example `INSTANCE_ADD(web1)`.
    pub summary: String,
    /// When the job was submitted, in ms since 1970.
    pub time_ms: u64,
    /// For example `instance-add-pre.d`.
    pub directory: String,
    /// The node of the master daemon then.
    pub master: NodeName,
    /// Complete but for what each node adds.
    pub env: Env,
    /// Files that the node makes for the run: variable and content.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, String>,
    pub policy: HookPolicy,
    /// What the scripts answered, by name, on each node where the directory was run. A node without scripts is there, too: a new
    /// one would have run there.
    pub nodes: BTreeMap<NodeName, BTreeMap<String, ScriptOutcome>>,
}

/// The cases of a job that is over; none for one that ended before any script was asked.
pub fn cases_of(job: &Job) -> Vec<HookCase> {
    let Some(prepared) = job.prepared().filter(|_| job.done()) else { return Vec::new() };
    let master = prepared.env_in(HookPhase::Pre).get("MASTER").and_then(|name| NodeName::parse(name).ok());
    let Some(master) = master else { return Vec::new() };
    let own = prepared.hook_prefix.as_deref();
    let directories = own.into_iter().flat_map(|prefix| {
        [HookPhase::Pre, HookPhase::Post, HookPhase::Failed].map(|phase| phase.directory(prefix))
    });
    // A directory that had no part in the job has no environment.
    let cases = directories.chain(job.master_directories()).filter_map(|directory| {
        let run = job.rerun(&directory, &master).ok()?;
        let reports = match run.phase {
            HookPhase::Pre => [&*job.pre, &[]],
            HookPhase::Post => [&*job.post, &*job.end],
            HookPhase::Failed => [&*job.end, &[]],
        };
        let mut nodes: BTreeMap<_, _> =
            run.nodes.iter().map(|node| (node.clone(), BTreeMap::new())).collect();
        for report in reports.into_iter().flatten() {
            if let Some(answers) = nodes.get_mut(&report.node) {
                answers.extend(answers_in(report, &directory));
            }
        }
        Some(HookCase {
            job: job.id(),
            summary: job.summary(),
            time_ms: job.submission.context.now_ms,
            master: master.clone(),
            env: run.env,
            files: run.files,
            policy: run.policy,
            nodes,
            directory,
        })
    });
    cases.collect()
}

/// Returns the answers of a directory's scripts. In a report, a global or effect directory's name precedes those of its scripts.
fn answers_in(report: &NodeReport, directory: &str) -> BTreeMap<String, ScriptOutcome> {
    let prefix = HookPhase::of_directory(directory).map_or("", |(prefix, _)| prefix);
    let is_global = prefix == GLOBAL_PREFIX || EffectKind::of_prefix(prefix).is_some();
    let answers = report.scripts().iter().filter_map(|script| {
        let name = match script.name.split_once('/') {
            Some((of, name)) => (of == directory).then_some(name),
            None => (!is_global).then_some(script.name.as_str()),
        };
        Some((name?.to_owned(), script.outcome.clone()))
    });
    answers.collect()
}
