//! The job record of an automatic master election.

use super::{Job, JobPhase, Level, LogEntry, Now, Stage, Submission, operation_file::operation_file};
use crate::{
    model::Cluster,
    ops::{CheckInput, Op, lost_host_steps},
};

/// The job that records that a node was elected master because the old one is gone: committed, its post scripts still to be
/// run, which a recovered engine does. Pre scripts could not be asked. `cluster` is the configuration before the change.
///
/// # Panics
/// When the submission is not a failover.
pub fn elected(cluster: &Cluster, submission: Submission, now: Now) -> Job {
    let mut job = Job::new(submission);
    let submission = &job.submission;
    let Op::MasterFailover(failover) = &submission.op else {
        unreachable!("an election is recorded as a failover, not as {:?}", submission.op)
    };
    let given = CheckInput {
        cluster,
        context: &submission.context,
        local: &cluster.master,
        undone: &[],
        hosts: None,
    };
    let mut prepared = Box::new(failover.prepare_elected(given, &job.facts()));
    prepared.operation_file = Some(
        operation_file(&job, Some(cluster), Some(&prepared.plan), &mut |project| cluster.usage(project))
            .into(),
    );
    let text = format!(
        "{} was elected master because muster-masterd on {} did not respond",
        failover.new_master, cluster.master
    );
    job.started_ms = Some(now.wall_ms);
    job.work_ended_ms = Some(now.wall_ms);
    job.committed = true;
    job.masters = vec![cluster.master.clone()];
    job.phase = JobPhase::Working { prepared, stage: Stage::PostHooks };
    job.log(now.wall_ms, Level::Warning, LogEntry::Text(text));
    if let Some(steps) = lost_host_steps(cluster, &cluster.master) {
        let text = format!("{}: {steps}", cluster.master);
        job.log(now.wall_ms, Level::Warning, LogEntry::Text(text));
    }
    job
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        engine::{Effect, Engine, LogLine, Stored},
        hooks::HookPhase,
        ops::{MasterFailover, examples},
    };

    #[test]
    fn an_election_is_a_job_whose_post_scripts_run() {
        // Who marked it offline was wrong: it has answered a majority.
        let mut before = examples::candidate("node2");
        let new_master = examples::node_name("node2");
        before.nodes.get_mut(&new_master).unwrap().offline = true;
        let op = Op::MasterFailover(MasterFailover { new_master: new_master.clone() });
        let now = Now { wall_ms: 1_900_000_000_000, mono_ms: 1 };
        let job = elected(&before, Submission::example(7, op), now);
        let (engine, output) = Engine::recover(new_master.clone(), Stored::new(Some(before), vec![job]), now);
        let cluster = engine.cluster().unwrap();
        assert_eq!((&cluster.master, cluster.nodes[&new_master].offline), (&new_master, false));
        let told = output.effects.iter().map(|effect| {
            let Effect::RunHooks(call) = effect else { panic!("{effect:?}") };
            assert_eq!((call.phase, call.prefix.as_str()), (HookPhase::Post, "master-failover"));
            for (name, value) in [("MASTER", "node2"), ("OLD_MASTER", "node1"), ("NEW_MASTER", "node2")] {
                assert_eq!(call.env.get(name), Some(value), "{name}");
            }
            call.node.as_str()
        });
        assert_eq!(told.collect::<Vec<_>>(), ["node1", "node2", "node3"]);
        let job = engine.job(7).unwrap();
        let texts = job.log.iter().map(|LogLine { entry, .. }| {
            let LogEntry::Text(text) = entry else { panic!("{entry:?}") };
            text.as_str()
        });
        let texts: Vec<&str> = texts.collect();
        assert_eq!(texts[0], "node2 was elected master because muster-masterd on node1 did not respond");
        assert!(texts[1].starts_with("node1: it is the primary node of "), "{texts:?}");
        assert!(texts[1].ends_with("gnt-node evacuate -p --fenced node1"), "{texts:?}");
        assert!(job.committed && job.pre.is_empty());
    }
}
