//! OP_INSTANCE_REBUILD: shuts an instance down, reinstalls it and starts it, with one job for each.

use serde::{Deserialize, Serialize};

use crate::{
    locks::Locks,
    model::{Cluster, Instance},
    ops::{
        CheckInput, FollowUp, InstanceReinstall, InstanceShutdown, InstanceStart, KnownName, ObjectKind,
        Operation, OsNodes, OsUse, Plan, Refusal, RequiredRole, Row, SubmitContext, common::lookup, examples,
    },
};

/// The workflow of the remote API's `reinstall`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceRebuild {
    pub reinstall: InstanceReinstall,
    /// Starts the instance afterwards.
    pub start: bool,
}

impl InstanceRebuild {
    /// Returns its jobs, one to a stage. Dry runs come first, so that a refusal leaves the guest running.
    pub fn jobs(&self, is_up: bool) -> Vec<FollowUp> {
        let instance = || self.reinstall.instance.clone();
        let install =
            |after_shutdown| FollowUp::new(InstanceReinstall { after_shutdown, ..self.reinstall.clone() });
        let shutdown =
            InstanceShutdown { instance: instance(), timeout_s: None, fenced: false, force: false };
        let shutdown = is_up.then(|| FollowUp::new(shutdown));
        let start = self.start.then(|| FollowUp::new(InstanceStart::new(instance())));
        let checks = [install(is_up)].into_iter().chain(start.clone());
        let checks = checks.map(|job| FollowUp { dry_run: true, ..job });
        let jobs = checks.chain(shutdown).chain([install(false)]).chain(start);
        jobs.zip(0..).map(|(job, stage)| FollowUp { stage: Some(stage), ..job }).collect()
    }
}

impl Operation for InstanceRebuild {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_REBUILD",
        title: "rebuild of",
        action: "rebuild",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["reinstall", "start"]),
        command: "",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Vec<FollowUp>;

    fn target(&self) -> String {
        self.reinstall.target()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        self.reinstall.known_names()
    }

    fn redact(&mut self) {
        self.reinstall.redact();
    }

    fn os_use(&self, cluster: &Cluster, after: Option<&Instance>) -> Option<(OsNodes, OsUse)> {
        self.reinstall.os_use(cluster, after)
    }

    fn locks(&self) -> Locks {
        // Earlier jobs decide whether it needs a shutdown.
        self.reinstall.locks()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Self::Checked, Refusal> {
        Ok(self.jobs(lookup::instance(given.cluster, &self.reinstall.instance)?.up))
    }

    fn plan(&self, _given: CheckInput<'_>, jobs: &Self::Checked) -> Plan {
        Plan::workflow(jobs.clone())
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let (cluster, context, reinstall) = InstanceReinstall::examples().remove(0);
        let reinstall = InstanceReinstall { instance: examples::instance_name("web1"), ..reinstall };
        vec![(cluster, context, InstanceRebuild { reinstall, start: true })]
    }
}
