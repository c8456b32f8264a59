//! The rules that hold for the plan of every operation.

use super::{instance_policy, object::target_instance, project_rules, standbys};
use crate::{
    model::Cluster,
    ops::{
        BackupRemove, BackupVerify, CheckInput, DisksActivate, DisksDeactivate, InstanceRemove,
        InstanceShutdown, InstanceStart, JobEffects, ObjectKind, Op, Operation, Plan, Properties, Refusal,
        Row, SnapshotRemove, common::protection, firewall::attachments,
    },
};

/// The parts of an operation that the rules read.
pub(crate) struct Subject {
    row: Row,
    target: String,
    properties: Properties,
}

impl Op {
    pub(crate) fn subject(&self) -> Subject {
        Subject { row: *self.row(), target: self.target(), properties: self.properties() }
    }
}

impl Subject {
    pub(crate) fn of<O: Operation>(op: &O) -> Self {
        Subject { row: O::ROW, target: op.target(), properties: op.properties() }
    }

    /// Checks a plan, and adds the warnings of the rules and the steps that protect its instance's data.
    pub(crate) fn complete(
        &self,
        given: CheckInput<'_>,
        plan: &mut Plan,
        effects: &JobEffects,
    ) -> Result<(), Refusal> {
        let warnings = self.check(given, plan, effects)?;
        plan.warnings.extend(warnings);
        let cluster = given.cluster;
        if let Some(before) = target_instance(cluster, &self.row, &self.target) {
            crate::ops::common::survivors::add_checks(plan, cluster, before)?;
            super::unconfirmed::check(plan, cluster, before)?;
        }
        if !self.properties.manages_standbys && !self.properties.adopts_state {
            standbys::add_steps(plan, cluster, effects);
        }
        super::trash::add(plan, given, effects)?;
        crate::ops::os::iso::add_fetches(plan, cluster);
        attachments::add_update(plan, effects);
        Ok(())
    }

    /// Applies the rules, and returns their warnings.
    pub(crate) fn check(
        &self,
        given: CheckInput<'_>,
        plan: &Plan,
        effects: &JobEffects,
    ) -> Result<Vec<String>, Refusal> {
        if !self.properties.manages_standbys && !self.properties.adopts_state {
            standbys::check(effects)?;
        }
        let mut warnings = instance_policy::check(given, effects, self.properties.waives_policy)?;
        protection::check(given.cluster, effects)?;
        if !self.properties.adopts_state {
            attachments::check(given.cluster, effects)?;
            project_rules::check(given, effects)?;
        }
        warnings.extend(project_rules::quota_warnings(given.cluster, effects));
        warnings.extend(attachments::warnings(given.cluster, plan, effects));
        if self.row.object == ObjectKind::Instance {
            self.check_disks(given.cluster, plan)?;
        }
        Ok(warnings)
    }

    /// Checks that an instance stays within the reach of its pools, and that no node works on disks that are in use on the host.
    fn check_disks(&self, cluster: &Cluster, plan: &Plan) -> Result<(), Refusal> {
        let Subject { row, target, .. } = self;
        let before = target_instance(cluster, row, target);
        crate::ops::ganeti::guards::check(cluster, row, before, plan)?;
        let allowed = [
            DisksActivate::ROW,
            DisksDeactivate::ROW,
            InstanceStart::ROW,
            InstanceShutdown::ROW,
            InstanceRemove::ROW,
            BackupRemove::ROW,
            BackupVerify::ROW,
            SnapshotRemove::ROW,
        ];
        let uses_disks = !plan.steps.is_empty() || !plan.cleanups.is_empty();
        if before.is_some_and(|it| it.disks_active)
            && uses_disks
            && allowed.iter().all(|it| it.op_id != row.op_id)
        {
            return Err(Refusal::wrong_state(format!(
                "its disks are active: run gnt-instance deactivate-disks {target} first"
            )));
        }
        match plan.claim().filter(|after| before.is_none_or(|before| before.volumes().ne(after.volumes()))) {
            Some(after) => cluster.check_pools(after).map_err(Refusal::invalid),
            None => Ok(()),
        }
    }
}
