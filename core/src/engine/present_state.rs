//! Presents an existing instance to scripts as if it were being created, for `gnt-hooks audit` and `gnt-hooks run --present`.
//!
//! The scripts get the input of a job that puts the instance into the configuration without it. That job has the number 0,
//! and is never submitted. Its cost does not grow with the other instances, because the configuration's maps are shared.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    HookRerun, Job, MASTER_USER, Submission, UsageTotals,
    operation_file::operation_file,
    placing::{candidate_files, vetoes_of},
};
use crate::{
    access::{Caller, ProjectRef, Usage},
    edit::Edit,
    hooks::{Env, HookPhase, HooksVersion, OPERATION_VARIABLE, PLACE_PREFIX, ScriptResult},
    model::{Cluster, Instance},
    names::NodeName,
    ops::{
        CheckInput, EffectKind, EffectSummary, Hooks, InstanceAdd, JobEffects, OpenRoles, PlaceSubject, Plan,
        SubmitContext, job_env, place_env,
    },
};

/// An instance of a configuration.
#[derive(Debug, Clone, Copy)]
pub struct PresentState<'a> {
    pub cluster: &'a Cluster,
    pub instance: &'a Instance,
}

/// The job that would create the instance.
struct Creation {
    job: Job,
    plan: Plan,
    hooks: Hooks,
    effects: EffectSummary,
    /// The variables of every script of the job.
    job_env: Env,
    /// The same, with those of the operation and its effects.
    env: Env,
    files: BTreeMap<String, String>,
}

impl PresentState<'_> {
    /// The kinds of effect that an instance can have.
    pub const KINDS: [EffectKind; 3] = [EffectKind::Create, EffectKind::Start, EffectKind::ChangeFirewall];

    /// Lists the directories that could deny the creation, as its dry run would run them. Offline nodes are included.
    ///
    /// `totals` must belong to this configuration.
    pub fn guard_runs(&self, now_ms: u64, totals: &mut UsageTotals) -> Vec<HookRerun> {
        let creation = self.creation(Submission { dry_run: true, ..self.submission(now_ms) }, totals);
        let mut runs = vec![self.place_run(&creation)];
        for prefix in creation.effects.master_prefixes() {
            runs.push(self.run(HookPhase::Pre, prefix, creation.env.clone(), creation.files.clone()));
        }
        if let Some(prefix) = creation.job.submission.op.row().prefix_in(self.cluster.hooks.version) {
            let mut nodes = creation.hooks.nodes.pre;
            nodes.sort();
            nodes.dedup();
            runs.push(HookRerun { nodes, ..self.run(HookPhase::Pre, prefix, creation.env, creation.files) });
        }
        runs
    }

    /// Returns the run of an effect's post directory after a creation that ends now; `None` if it would lack that effect.
    pub fn post_run(&self, kind: EffectKind, now_ms: u64) -> Option<HookRerun> {
        let mut creation = self.creation(self.submission(now_ms), &mut UsageTotals::default());
        if !creation.effects.kinds.contains(&kind) {
            return None;
        }
        creation.job.started_ms = Some(now_ms);
        creation.job.work_ended_ms = Some(now_ms);
        let (job_after, mut files) = creation.job.facts_after();
        files.extend(creation.files);
        let object_after = match self.cluster.hooks.version {
            HooksVersion::V1 => Env::new(),
            HooksVersion::V2 => {
                creation.hooks.env_post(self.cluster, self.instance.name.as_str(), &creation.plan)
            }
        };
        let env = creation.env.with(object_after).with(job_after).set("POST_STATUS", "success");
        Some(self.run(HookPhase::Post, kind.prefix(), env, files))
    }

    /// Returns the objections of a script in `instance-place.d` to the instance's nodes. The script has its bare name.
    pub fn vetoes(&self, script: &ScriptResult) -> Vec<String> {
        vetoes_of(script, self.cluster, &self.nodes())
    }

    /// Lists the primary node and the secondaries.
    pub fn nodes(&self) -> Vec<NodeName> {
        let mut nodes = vec![self.instance.primary.clone()];
        nodes.extend(self.instance.secondaries());
        nodes
    }

    fn submission(&self, now_ms: u64) -> Submission {
        let project = self.cluster.project(self.instance.project);
        let context = SubmitContext {
            now_ms,
            caller: Some(Arc::new(Caller::system(MASTER_USER))),
            project: project.map(|project| ProjectRef { uuid: project.uuid, name: project.name.clone() }),
            ..SubmitContext::default()
        };
        let op = InstanceAdd::of_existing(self.cluster, self.instance);
        Submission { user: MASTER_USER.to_owned(), context, ..Submission::example(0, op.into()) }
    }

    fn creation(&self, submission: Submission, totals: &mut UsageTotals) -> Creation {
        // Only the record goes. A real removal would also change the schedules that name the instance.
        let mut without = self.cluster.clone();
        without.instances.remove(&self.instance.name);
        let plan = Plan::new().edit(Edit::InstancePut { instance: Box::new(self.instance.clone()) });
        let effects = JobEffects::of(&without, &plan).summary();
        let job = Job::new(submission);
        let given = CheckInput {
            cluster: &without,
            context: &job.submission.context,
            local: &without.master,
            undone: &[],
            hosts: None,
        };
        let hooks = InstanceAdd::of_existing(&without, self.instance).hooks_of_existing(given, self.instance);
        let job_env = job_env(&job.submission.op, Some(&without), &job.facts()).flag("PRESENT_STATE", true);
        let env = job_env.clone().with(hooks.env(&without)).with(effects.env());
        let own = Usage::of(self.cluster, self.instance);
        let mut used = |project| totals.get(self.cluster, project).replaced(own, Usage::default());
        let file = operation_file(&job, Some(&without), Some(&plan), &mut used);
        let files = BTreeMap::from([(OPERATION_VARIABLE.to_owned(), file)]);
        Creation { job, plan, hooks, effects, job_env, env, files }
    }

    /// Asks the placement scripts about the nodes that the instance is on.
    fn place_run(&self, creation: &Creation) -> HookRerun {
        let nodes = self.nodes();
        let roles = if nodes.len() > 1 { OpenRoles::Both } else { OpenRoles::Primary };
        let subject = PlaceSubject::of(self.cluster, self.instance);
        let env = place_env(creation.job_env.clone(), self.cluster, &subject, roles);
        let mut files = creation.files.clone();
        files.extend(candidate_files(self.cluster, &nodes));
        self.run(HookPhase::Pre, PLACE_PREFIX, env, files)
    }

    /// Returns the run of a directory on the master's node.
    fn run(&self, phase: HookPhase, prefix: &str, env: Env, files: BTreeMap<String, String>) -> HookRerun {
        let hooks = &self.cluster.hooks;
        HookRerun {
            phase,
            prefix: prefix.to_owned(),
            env: env.set("HOOKS_PATH", prefix).set("HOOKS_PHASE", hooks.version.phase(phase)),
            files,
            policy: hooks.of(&phase.directory(prefix)),
            nodes: vec![self.cluster.master.clone()],
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::{Value, json};

    use super::*;
    use crate::{
        hooks::timestamp,
        ops::{PLACE_CANDIDATES, examples},
        reference::{Presence, Reference},
    };

    const NOW_MS: u64 = 1_900_000_000_000;

    fn state<'a>(cluster: &'a Cluster, name: &str) -> PresentState<'a> {
        PresentState { cluster, instance: &cluster.instances[&examples::instance_name(name)] }
    }

    fn file(run: &HookRerun) -> Value {
        serde_json::from_str(&run.files[OPERATION_VARIABLE]).unwrap()
    }

    /// Lists the runs as `DIRECTORY NODE...`.
    fn directories(state: PresentState<'_>) -> Vec<String> {
        let line = |run: &HookRerun| {
            let nodes = Vec::from_iter(run.nodes.iter().map(NodeName::as_str));
            format!("{} {}", run.phase.directory(&run.prefix), nodes.join(" "))
        };
        state.guard_runs(NOW_MS, &mut UsageTotals::default()).iter().map(line).collect()
    }

    #[test]
    fn an_instance_is_shown_to_the_directories_of_its_creation() {
        let cluster = examples::with_firewall(examples::cluster());
        let stopped = [
            "instance-place.d node1",
            "global-pre.d node1",
            "effect-create-pre.d node1",
            "instance-add-pre.d node1 node3",
        ];
        assert_eq!(directories(state(&cluster, "db1")), stopped);
        let running_in_a_group = [
            "instance-place.d node1",
            "global-pre.d node1",
            "effect-create-pre.d node1",
            "effect-start-pre.d node1",
            "effect-change-firewall-pre.d node1",
            "instance-add-pre.d node1",
        ];
        assert_eq!(directories(state(&cluster, "web1")), running_in_a_group);
        let place = state(&cluster, "db1").guard_runs(NOW_MS, &mut UsageTotals::default()).remove(0);
        assert_eq!(place.files[PLACE_CANDIDATES], "node1\nnode3\n");
        assert_eq!(place.env.get("PLACE_ROLES"), Some("primary secondary"));
    }

    #[test]
    fn the_job_is_a_dry_run_of_the_system_and_no_repair() {
        let cluster = examples::cluster();
        for run in state(&cluster, "web1").guard_runs(NOW_MS, &mut UsageTotals::default()) {
            for (name, value) in [
                ("JOB_ID", "0"),
                ("PRESENT_STATE", "True"),
                ("DRY_RUN", "True"),
                ("REPAIR", "False"),
                ("CALLER_KIND", "system"),
                ("PROJECT", "default"),
                ("INSTANCE_NAME", "web1"),
                ("HOOKS_PATH", run.prefix.as_str()),
            ] {
                assert_eq!(run.env.get(name), Some(value), "{name} in {}", run.prefix);
            }
            let file = file(&run);
            assert_eq!((&file["job"]["id"], &file["job"]["repair"]), (&json!(0), &json!(false)));
        }
    }

    #[test]
    fn the_instance_keeps_its_addresses_groups_and_schedules() {
        let cluster = examples::with_firewall(examples::with_backups());
        let state = state(&cluster, "web1");
        let creation = state.creation(state.submission(NOW_MS), &mut UsageTotals::default());
        let mut without = cluster.clone();
        without.instances.remove(&state.instance.name);
        assert_eq!(JobEffects::of(&without, &creation.plan).after.as_ref(), Some(&cluster));

        let file = file(&state.post_run(EffectKind::Create, NOW_MS).unwrap());
        assert_eq!(file["before"], Value::Null);
        assert_eq!(file["after"]["nics"][0]["ip"], "198.51.100.1");
        assert_eq!(file["after"]["nics"][0]["params"]["security_groups"], "web");
        let effects = file["effects"].as_array().unwrap();
        let kinds = Vec::from_iter(effects.iter().map(|effect| effect["kind"].as_str().unwrap()));
        assert_eq!(kinds, PresentState::KINDS.map(EffectKind::as_str));
        assert_eq!(effects[0]["after"], file["after"]);
        // The group's two rules, and the one that admits its member's address.
        assert_eq!(effects[2]["opens"].as_array().unwrap().len(), 3);
    }

    #[test]
    fn a_post_run_is_real_and_needs_its_effect() {
        let cluster = examples::cluster();
        assert_eq!(state(&cluster, "db1").post_run(EffectKind::Start, NOW_MS), None);
        let run = state(&cluster, "web1").post_run(EffectKind::Start, NOW_MS).unwrap();
        assert_eq!(run.phase.directory(&run.prefix), "effect-start-post.d");
        assert_eq!((run.env.get("DRY_RUN"), run.env.get("POST_STATUS")), (None, Some("success")));
        assert_eq!(run.env.get("JOB_ENDED"), Some(timestamp(NOW_MS).as_str()));
        assert_eq!(file(&run)["job"]["dry_run"], false);
    }

    #[test]
    fn scripts_get_every_variable_that_the_reference_promises() {
        for version in HooksVersion::ALL {
            let mut cluster = examples::cluster();
            cluster.hooks.version = version;
            let (state, reference) = (state(&cluster, "mail1"), Reference::of(version));
            for run in state
                .guard_runs(NOW_MS, &mut UsageTotals::default())
                .into_iter()
                .chain(state.post_run(EffectKind::Create, NOW_MS))
            {
                let directory = run.phase.directory(&run.prefix);
                let promised: Vec<(&str, Presence)> = match reference.of_directory(&directory) {
                    Some((operation, _)) => {
                        operation.own.iter().map(|own| (own.name, own.presence)).collect()
                    }
                    None => {
                        let variables = &reference.point(&directory).unwrap().variables;
                        variables.iter().map(|(name, presence, _)| (*name, *presence)).collect()
                    }
                };
                let env = run.env.clone().on_node("node1", Some("/data")).for_script(1);
                let mut given = BTreeSet::from_iter(env.iter().map(|(name, _)| name));
                given.extend(run.files.keys().map(String::as_str));
                for (name, presence) in promised {
                    let is_missing = presence == Presence::Always && !given.contains(name);
                    assert!(!is_missing, "{name} in {directory}, version {version}");
                }
            }
        }
    }
}
