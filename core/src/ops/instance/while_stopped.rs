//! OP_INSTANCE_WHILE_STOPPED: runs an operation that needs a stopped guest between a shutdown and a start.

use serde::{Deserialize, Serialize};

use crate::{
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::InstanceName,
    ops::{
        CheckInput, FollowUp, InstanceRestore, InstanceShutdown, InstanceStart, KnownName, ObjectKind, Op,
        Operation, OsCapture, Plan, Properties, Refusal, RequiredRole, Row, SnapshotRollback, SubmitContext,
        common::lookup, examples,
    },
};

/// A workflow. A caller who may submit its job may submit it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct InstanceWhileStopped {
    /// A rollback, a restore in place or a capture.
    pub job: Box<Op>,
}

impl InstanceWhileStopped {
    pub fn new(job: impl Into<Op>) -> Self {
        InstanceWhileStopped { job: Box::new(job.into()) }
    }

    fn instance(&self) -> Option<&InstanceName> {
        let (Op::SnapshotRollback(SnapshotRollback { instance, .. })
        | Op::InstanceRestore(InstanceRestore { instance, .. })
        | Op::OsCapture(OsCapture { instance, .. })) = &*self.job
        else {
            return None;
        };
        Some(instance)
    }

    /// Returns its jobs, one to a stage. Dry runs come first, so that a refusal or denial leaves the guest running.
    fn jobs(&self, instance: &Instance) -> Vec<FollowUp> {
        let job = FollowUp::new(Op::clone(&self.job));
        let shutdown = InstanceShutdown {
            instance: instance.name.clone(),
            timeout_s: None,
            fenced: false,
            force: false,
        };
        let start = FollowUp::new(InstanceStart::new(instance.name.clone()));
        let check = |job: &FollowUp| FollowUp {
            dry_run: true,
            assumes: Some(vec![shutdown.clone().into()]),
            ..job.clone()
        };
        let mut jobs = Vec::new();
        if instance.up {
            jobs.extend([check(&job), check(&start), FollowUp::new(shutdown)]);
            let after_shutdown = Some(jobs.len() - 1);
            jobs.extend([job, FollowUp { after: after_shutdown, follows_failure: true, ..start }]);
        } else {
            jobs.push(job);
        }
        let staged = |(job, stage)| FollowUp { stage: Some(stage), object: Some(instance.uuid), ..job };
        jobs.into_iter().zip(0..).map(staged).collect()
    }
}

impl Operation for InstanceWhileStopped {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_WHILE_STOPPED",
        title: "temporary shutdown of",
        action: "temporarily shut down",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["job"]),
        command: "",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Vec<FollowUp>;

    fn target(&self) -> String {
        self.job.target()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        self.job.known_names()
    }

    fn properties(&self) -> Properties {
        Properties { needs_admin: self.job.required_role() == RequiredRole::Admin, ..Properties::default() }
    }

    fn redact(&mut self) {
        *self.job = self.job.redacted();
    }

    fn locks(&self) -> Locks {
        // Earlier jobs decide whether it needs a shutdown.
        self.instance().map(LockName::Instance).into_iter().fold(Locks::within_cluster(), Locks::exclusive)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Self::Checked, Refusal> {
        let refusal = || Refusal::invalid(format!("the {} needs no stopped guest", self.job.title()));
        Ok(self.jobs(lookup::instance(given.cluster, self.instance().ok_or_else(refusal)?)?))
    }

    fn plan(&self, _given: CheckInput<'_>, jobs: &Self::Checked) -> Plan {
        Plan::workflow(jobs.clone())
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let running = examples::with_snapshot(examples::cluster(), "web1");
        let rollback = SnapshotRollback::new(examples::instance_name("web1"), None);
        let (stopped, context, capture) = OsCapture::examples().remove(0);
        vec![(running, examples::context(), Self::new(rollback)), (stopped, context, Self::new(capture))]
    }
}
