//! Reruns one hook script of a job, with the recorded environment that the original call would have had.

use std::collections::BTreeMap;

use super::{Job, JobPhase, Outcome, ending::status};
use crate::{
    hooks::{Class, Env, HookPhase, HookPolicy, ScriptOutcome},
    names::NodeName,
    ops::{EffectKind, GLOBAL_PREFIX, Prepared},
};

/// The parameters for rerunning one hook directory of a job.
#[derive(Debug, Clone, PartialEq)]
pub struct HookRerun {
    pub phase: HookPhase,
    pub prefix: String,
    /// Complete but for what the node adds.
    pub env: Env,
    /// Files that the node makes for the run: variable and content.
    pub files: BTreeMap<String, String>,
    /// What held there for the job.
    pub policy: HookPolicy,
    /// The nodes that the job asked, or would have.
    pub nodes: Vec<NodeName>,
}

/// The reason why a directory cannot be rerun for a job.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RerunError {
    /// The job never got so far.
    #[error("job {0} has no hook environment: it is still waiting, or it finished before any hooks ran")]
    NoEnvironment(u64),
    /// Another operation's directory, or none.
    #[error("job {job} ({summary}) does not use {directory}; its directories are {known}{near}")]
    OtherDirectory {
        job: u64,
        summary: String,
        directory: String,
        known: String,
        /// The nearest right name, in words; may be empty.
        near: String,
    },
    /// What scripts after the operation are told is not there yet.
    #[error("job {0} has not finished yet, and the scripts in {1} need its result")]
    NotOver(u64, String),
    /// Scripts that hear of failures have nothing to hear.
    #[error("job {0} did not fail, so no script in {1} was run for it")]
    NotFailed(u64, String),
}

/// What a script's outcome would have meant: its class, and that in words.
pub fn meaning(phase: HookPhase, policy: &HookPolicy, outcome: &ScriptOutcome) -> (Class, String) {
    let class = policy.class(outcome);
    let words = match (phase, class) {
        (HookPhase::Pre, Class::Success) => "it would have allowed the operation",
        (HookPhase::Pre, Class::Warning) => "it would have caused a warning, but allowed the operation",
        (HookPhase::Pre, Class::Deferred) => "it would have deferred the operation",
        (HookPhase::Pre, Class::Error) => "it would have denied the operation",
        (HookPhase::Post | HookPhase::Failed, Class::Success) => "it would have been logged as a success",
        (HookPhase::Post | HookPhase::Failed, Class::Warning | Class::Deferred | Class::Error) => {
            "it would have caused a warning in the job's log, with no other effect"
        }
    };
    let remark = policy.remark(outcome).map(|remark| format!("; {remark}")).unwrap_or_default();
    (class, format!("{words}{remark}"))
}

impl Job {
    /// What a directory of this job is run with; `master` is the node of the master daemon.
    ///
    /// # Errors
    /// Why that is not known.
    pub fn rerun(&self, directory: &str, master: &NodeName) -> Result<HookRerun, RerunError> {
        let id = self.id();
        let prepared = self.prepared().ok_or(RerunError::NoEnvironment(id))?;
        let own = prepared.hook_prefix.as_deref();
        let known = HookPhase::of_directory(directory).filter(|(prefix, phase)| {
            Some(*prefix) == own || self.master_directories().any(|known| known == phase.directory(prefix))
        });
        let Some((prefix, phase)) = known else { return Err(self.other_directory(own, directory)) };
        if phase != HookPhase::Pre && !self.done() {
            return Err(RerunError::NotOver(id, directory.to_owned()));
        }
        let is_global = Some(prefix) != own;
        let (env, mut files) = match (phase, is_global) {
            (HookPhase::Pre, _) => (prepared.env_in(HookPhase::Pre), BTreeMap::new()),
            (HookPhase::Post, false) => {
                let is_told = prepared.policy.version.tells_of_job(HookPhase::Post);
                let (after, files) = if is_told { self.facts_after() } else { Default::default() };
                (prepared.env_in(HookPhase::Post).with(after), files)
            }
            (HookPhase::Post, true) | (HookPhase::Failed, _) => self.at_end(prepared, phase, directory)?,
        };
        files.extend(prepared.files());
        let env = env.set("HOOKS_PHASE", prepared.policy.version.phase(phase));
        let env = if is_global { env.set("HOOKS_PATH", prefix) } else { env };
        let nodes = match (is_global, phase) {
            (true, _) => vec![master.clone()],
            (false, HookPhase::Post) => prepared.nodes.post.clone(),
            (false, HookPhase::Failed) if prepared.nodes.pre.is_empty() => vec![master.clone()],
            (false, HookPhase::Pre | HookPhase::Failed) => prepared.nodes.pre.clone(),
        };
        let policy = prepared.policy.of(directory);
        Ok(HookRerun { phase, prefix: prefix.to_owned(), env, files, policy, nodes })
    }

    /// Iterates over the directories that only the master runs for it.
    pub fn master_directories(&self) -> impl Iterator<Item = String> {
        let pre = self.prepared().into_iter().flat_map(|prepared| prepared.effects.master_prefixes());
        let post = self.done_effects().map(EffectKind::prefix).chain([GLOBAL_PREFIX]);
        pre.map(|it| HookPhase::Pre.directory(it)).chain(post.map(|it| HookPhase::Post.directory(it)))
    }

    /// What is told at the job's end.
    fn at_end(
        &self,
        prepared: &Prepared,
        phase: HookPhase,
        directory: &str,
    ) -> Result<(Env, BTreeMap<String, String>), RerunError> {
        let not_over = || RerunError::NotOver(self.id(), directory.to_owned());
        let JobPhase::Done { outcome, .. } = &self.phase else { return Err(not_over()) };
        let (after, mut files) = self.facts_after();
        match outcome {
            Outcome::Error(error) => drop(files.insert("ERROR_MESSAGE_PATH".to_owned(), error.text())),
            Outcome::Success | Outcome::Canceled if phase == HookPhase::Failed => {
                return Err(RerunError::NotFailed(self.id(), directory.to_owned()));
            }
            Outcome::Success | Outcome::Canceled => {}
        }
        Ok((self.env_at_end(prepared).with(after).set("POST_STATUS", status(outcome)), files))
    }

    fn other_directory(&self, own: Option<&str>, directory: &str) -> RerunError {
        let all = [HookPhase::Pre, HookPhase::Post, HookPhase::Failed];
        let own = own.into_iter().flat_map(|prefix| all.map(|phase| phase.directory(prefix)));
        let known: Vec<String> = own.chain(self.master_directories()).collect();
        let near = crate::names::nearest(directory, known.iter().map(String::as_str));
        RerunError::OtherDirectory {
            job: self.id(),
            summary: self.summary(),
            directory: directory.to_owned(),
            near: near.map(|near| format!("; did you mean {near}?")).unwrap_or_default(),
            known: known.join(", "),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        engine::{Effect, Engine, Input, Now, Submission},
        hooks::{ExitCodes, HookResult, NodeAnswer, NodeReport},
        names::InstanceName,
        ops::{InstanceStart, Op, examples},
    };

    fn name(text: &str) -> NodeName {
        NodeName::parse(text).unwrap()
    }

    fn start(instance: &str) -> Submission {
        let instance = InstanceName::parse(instance).unwrap();
        Submission {
            reason: "ticket-7".to_owned(),
            ..Submission::example(4, Op::InstanceStart(InstanceStart::new(instance)))
        }
    }

    /// A denied start: the job as it is over, and what each directory was really run with, by node.
    fn denied() -> (Job, Vec<super::super::HooksCall>) {
        let cluster = examples::cluster();
        let mut engine = Engine::new(cluster.master.clone(), Some(cluster));
        let now = Now { wall_ms: 1_900_000_000_000, mono_ms: 1 };
        let mut effects = engine.handle(Input::Submit(Box::new(start("db1"))), now).effects;
        let mut calls = Vec::new();
        while let Some(effect) = effects.pop() {
            let Effect::RunHooks(call) = effect else { continue };
            let failure = (call.phase == HookPhase::Pre).then(|| "no room".to_owned());
            let answer = NodeAnswer::Answered(HookResult { failure, ..HookResult::default() });
            let report = NodeReport { node: call.node.clone(), answer, duration_ms: 1 };
            effects.extend(engine.handle(Input::HooksAnswered(call.id, report), now).effects);
            calls.push(*call);
        }
        (engine.job(4).unwrap().clone(), calls)
    }

    #[test]
    fn what_a_directory_is_run_with_again_is_what_its_own_call_had() {
        let (job, calls) = denied();
        assert!(job.done(), "{:?}", job.phase);
        let master = name("node1");
        let mut compared = 0;
        for call in &calls {
            if !call.prefix.is_empty() {
                let directory = call.phase.directory(&call.prefix);
                let again = job.rerun(&directory, &master).unwrap();
                assert_eq!((&again.env, &again.files), (&call.env, &call.files), "{directory}");
                assert_eq!(again.policy, call.policy, "{directory}");
                assert!(again.nodes.contains(&call.node), "{directory}");
                compared += 1;
            }
            if let Some(global) = &call.global {
                let directory = global.phase.directory(GLOBAL_PREFIX);
                let again = job.rerun(&directory, &master).unwrap();
                assert_eq!(again.env, call.env.clone().with(global.env.clone()), "{directory}");
                assert_eq!(again.nodes, std::slice::from_ref(&call.node));
                compared += 1;
            }
        }
        assert!(compared >= 5, "{compared} runs of {calls:?}");
    }

    #[test]
    fn what_is_not_known_is_told() {
        let (job, _) = denied();
        let master = name("node1");
        let why = |directory: &str| job.rerun(directory, &master).unwrap_err().to_string();
        let other = why("instance-strat-pre.d");
        assert!(other.contains("did you mean instance-start-pre.d?"), "{other}");
        assert!(other.contains("its directories are instance-start-pre.d, instance-start-post.d"), "{other}");
        assert!(why("config-update-post.d").contains("does not use"));
        assert!(why("global-failed.d").contains("does not use"));
        let waiting = Job::new(start("db1"));
        let why = waiting.rerun("instance-start-pre.d", &master).unwrap_err();
        assert_eq!(why, RerunError::NoEnvironment(4));
    }

    #[test]
    fn a_result_means_what_it_would_have_meant() {
        let graded = HookPolicy { exit_codes: ExitCodes::Graded, ..HookPolicy::default() };
        let strict = HookPolicy::default();
        let failed = |code| ScriptOutcome::Failed { code };
        for (phase, policy, outcome, class, word) in [
            (HookPhase::Pre, &strict, ScriptOutcome::Passed, Class::Success, "allowed"),
            (HookPhase::Pre, &strict, failed(40), Class::Error, "denied the operation"),
            (HookPhase::Pre, &graded, failed(40), Class::Warning, "warning, but allowed the operation"),
            (HookPhase::Pre, &graded, failed(90), Class::Error, "is reserved"),
            (HookPhase::Post, &strict, failed(1), Class::Error, "with no other effect"),
            (HookPhase::Failed, &strict, ScriptOutcome::Passed, Class::Success, "logged"),
        ] {
            let (found, words) = meaning(phase, policy, &outcome);
            assert_eq!(found, class, "{words}");
            assert!(words.contains(word), "{words}");
        }
    }
}
