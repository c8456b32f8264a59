//! The run of `instance-place.d`, whose scripts rule out candidates (hook rules P4 and P5).

use std::collections::BTreeMap;

use super::PlacingStep;
use crate::{
    engine::{
        CallId, CallStep, DirectoryRun, Engine, ErrorKind, HooksCall, JobError, Level, Now, Outcome,
        PRE_ATTEMPTS_MAX, Stage,
    },
    hooks::{
        Env, Guards, HookPhase, HookPolicy, NodeAnswer, NodeReport, PLACE_DIRECTORY, PLACE_PREFIX, Rules,
        ScriptMode, ScriptResult, fold_pre, limit_output,
    },
    model::{Cluster, Instance},
    names::NodeName,
    ops::{
        OpenRoles, PLACE_CANDIDATES, PLACE_NODES, PlaceSubject, Prepared,
        common::effects::objects::named::NodeLabels, job_env, place_env,
    },
    placement::by_reason,
    text::visible,
};

/// The most characters of a reason that are kept.
const REASON_CHARS_MAX: usize = 200;

/// Reads a script's lines of the form `NODE REASON`. Returns an error for output that cannot be trusted to be complete.
pub(super) fn read_vetoes(
    script: &ScriptResult,
    cluster: &Cluster,
    vetoes: &mut BTreeMap<NodeName, String>,
) -> Result<(), String> {
    let name = format!("{PLACE_DIRECTORY}/{}", script.name);
    if script.stdout.cut() {
        return Err(format!(
            "{name} wrote {} bytes, of which only 64 KiB can be read",
            script.stdout.total_bytes
        ));
    }
    let short = |text: &str| visible(&text.trim().chars().take(REASON_CHARS_MAX).collect::<String>());
    for line in script.stdout.text().lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (word, reason) = line.split_once(char::is_whitespace).unwrap_or((line, "no reason given"));
        let node = NodeName::parse(word.strip_suffix(':').unwrap_or(word)).ok();
        let Some(node) = node.as_ref().and_then(|node| node.meant(&cluster.nodes)) else {
            return Err(format!(
                "{name} wrote \"{}\": expected a node's name and a reason; write other text to stderr",
                short(line)
            ));
        };
        vetoes.entry(node.clone()).or_insert_with(|| format!("was ruled out by {name}: {}", short(reason)));
    }
    Ok(())
}

/// Whether a script's lines rule nodes out (hook rule G1).
pub(super) fn is_enforced(policy: &HookPolicy, script: &ScriptResult) -> bool {
    policy.mode_of(PLACE_DIRECTORY, &script.name) != ScriptMode::Warn
}

/// Returns warnings about the candidates that scripts in the mode `warn` would rule out.
fn unenforced_lines(scripts: &[&ScriptResult], cluster: &Cluster, candidates: &[NodeName]) -> Vec<String> {
    let mut vetoes = BTreeMap::new();
    let errors =
        Vec::from_iter(scripts.iter().filter_map(|script| read_vetoes(script, cluster, &mut vetoes).err()));
    vetoes.retain(|node, _| candidates.contains(node));
    let lines = by_reason(&vetoes.into_iter().map(|(node, why)| (node.to_string(), why)).collect());
    lines.into_iter().chain(errors).map(|line| format!("{line} (not enforced: its mode is warn)")).collect()
}

/// Returns the files that describe the candidates, by their variables.
pub(in crate::engine) fn candidate_files(
    cluster: &Cluster,
    candidates: &[NodeName],
) -> [(String, String); 2] {
    let labels = Vec::from_iter(candidates.iter().filter_map(|node| NodeLabels::of(cluster, node)));
    [
        (PLACE_CANDIDATES.to_owned(), candidates.iter().map(|node| format!("{node}\n")).collect()),
        (PLACE_NODES.to_owned(), serde_json::to_string(&labels).expect("they are plain data") + "\n"),
    ]
}

/// Builds the call that runs the directory on the master's node.
pub(super) fn place_call(
    id: CallId,
    cluster: &Cluster,
    master: &NodeName,
    prepared: &Prepared,
    env: &Env,
    candidates: &[NodeName],
) -> HooksCall {
    let mut files = prepared.files();
    files.extend(candidate_files(cluster, candidates));
    HooksCall {
        id,
        node: master.clone(),
        phase: HookPhase::Pre,
        prefix: PLACE_PREFIX.to_owned(),
        env: env.clone(),
        policy: prepared.policy.of(PLACE_DIRECTORY),
        probe: false,
        global: None,
        files,
    }
}

impl Engine {
    pub(super) fn ask_scripts(
        &mut self,
        id: u64,
        instance: &Instance,
        roles: OpenRoles,
        candidates: Vec<NodeName>,
        now: Now,
    ) {
        let (job, cluster) = (&self.jobs[&id], self.cluster.as_ref().expect("instances need a cluster"));
        let env = place_env(
            job_env(&job.submission.op, Some(cluster), &job.facts()),
            cluster,
            &PlaceSubject::of(cluster, instance),
            roles,
        );
        self.job_mut(id).placement_mut().calls += 1;
        self.enter_unplaced(id, PlacingStep::Scripts { env, candidates });
        self.run_scripts(id, now);
    }

    pub(super) fn run_scripts(&mut self, id: u64, now: Now) {
        let job = &self.jobs[&id];
        let (prepared, Stage::Placing(PlacingStep::Scripts { env, candidates })) = job.work() else {
            unreachable!("job {id} runs its placement scripts at another stage")
        };
        let attempt = job.placement.as_ref().map_or(1, |it| it.calls);
        let call = place_call(
            CallId { job: id, step: CallStep::Place, attempt },
            self.cluster.as_ref().expect("instances need a cluster"),
            &self.local,
            prepared,
            env,
            candidates,
        );
        self.ask_nodes(id, CallStep::Place, vec![call], now);
    }

    pub(in crate::engine) fn scripts_done(&mut self, id: u64, reports: Vec<NodeReport>, now: Now) {
        let silent = reports.iter().filter(|report| !matches!(report.answer, NodeAnswer::Answered(_)));
        self.job_mut(id).placement_mut().unanswered.extend(silent.map(|report| report.node.clone()));
        let job = &self.jobs[&id];
        let (started_ms, policy) =
            (job.started_ms.unwrap_or(now.wall_ms), job.work().0.policy.of(PLACE_DIRECTORY));
        self.record_run(id, DirectoryRun::new(PLACE_DIRECTORY, started_ms, policy, reports.clone()));
        if self.stop_if_unwanted(id, now) {
            return;
        }
        let calls = &mut self.job_mut(id).placement_mut().calls;
        if reports.iter().any(|it| it.answer == NodeAnswer::Lost) && !calls.is_multiple_of(PRE_ATTEMPTS_MAX) {
            *calls += 1;
            return self.run_scripts(id, now);
        }
        self.apply_vetoes(id, reports, now);
    }

    /// Ends the job, or continues it without the nodes that the scripts have ruled out.
    fn apply_vetoes(&mut self, id: u64, mut reports: Vec<NodeReport>, now: Now) {
        let (job, cluster) = (&self.jobs[&id], self.cluster.as_ref().expect("instances need a cluster"));
        let (prepared, Stage::Placing(PlacingStep::Scripts { candidates, .. })) = job.work() else {
            unreachable!("job {id} ends its placement scripts at another stage")
        };
        let mut vetoes = BTreeMap::new();
        let (enforced, warning): (Vec<_>, Vec<_>) = reports
            .iter()
            .flat_map(NodeReport::scripts)
            .partition(|script| is_enforced(&prepared.policy, script));
        let read = enforced.into_iter().try_for_each(|script| read_vetoes(script, cluster, &mut vetoes));
        vetoes.retain(|node, _| candidates.contains(node));
        let unenforced = unenforced_lines(&warning, cluster, candidates);
        // The master's node must answer only where it must for the operation's own hooks.
        let rules = match job.submission.op.row().prefix_in(prepared.policy.version) {
            Some(_) => Rules::new(&prepared.policy, PLACE_DIRECTORY),
            None => Rules::global_alone(&prepared.policy, PLACE_DIRECTORY),
        };
        let rules = rules.with_submitter(job.submission.submitter()).with_guards(Guards {
            node: self.local.clone(),
            directories: vec![PLACE_DIRECTORY.to_owned()],
            is_exempt: job.submission.is_repair(),
        });
        limit_output(&prepared.policy, &mut reports);
        let verdict = fold_pre(&rules, &self.local, &reports);
        let error = |kind, message| Outcome::Error(JobError::new(kind, message));
        if job.is_deferred_by(&verdict) && self.may_wait(id) {
            return self.defer(id, &verdict, now);
        } else if !verdict.objections.is_empty() {
            let what = format!("denied by {PLACE_DIRECTORY}");
            return self.finish(
                id,
                Outcome::Error(JobError::of_hooks(ErrorKind::Denied, &what, verdict.objections)),
                now,
            );
        } else if let Some(message) = verdict.master_unasked.or(read.err()) {
            return self.finish(id, error(ErrorKind::Failed, message), now);
        }
        let lines = by_reason(&vetoes.iter().map(|(node, why)| (node.to_string(), why.clone())).collect());
        let job = self.job_mut(id);
        verdict
            .warnings
            .into_iter()
            .chain(unenforced)
            .for_each(|text| job.log_once(now.wall_ms, Level::Warning, text));
        if job.open_roles().is_none() && !lines.is_empty() {
            return self.finish(id, error(ErrorKind::Denied, lines.join("; ")), now);
        }
        lines.into_iter().for_each(|text| job.log_once(now.wall_ms, Level::Info, text));
        job.placement_mut().vetoes = vetoes;
        if job.open_roles().is_some() {
            self.choose_or_refuse(id, now);
        } else if let Err(refusal) = self.prepare(id).and_then(|prepared| self.start_round(id, prepared, now))
        {
            self.refuse(id, &refusal, now);
        }
    }
}
