//! Reports the jobs that wait for an approval, so that approvers get a notification (hook rule G5).

use muster_core::{
    hooks::timestamp, model::Cluster, names::InstanceName, problems::Owner, verify::VerifyCode,
};

use super::Findings;
use crate::driver::view::View;

pub(super) fn approval_findings(view: &View, cluster: &Cluster, findings: &mut Findings) {
    for job in view.jobs().into_iter().map(|view| view.job) {
        let Some((approval, deferral)) = job.awaited_approval().zip(job.deferral.as_ref()) else { continue };
        let submission = &job.submission;
        // A workflow's check is a dry run, which is not what an approver lets happen.
        let id = submission.parent.filter(|_| submission.dry_run).unwrap_or(job.id());
        let effects = job.prepared().map(|it| it.effects.lines.join("; ")).unwrap_or_default();
        let text = format!(
            "the group {} can decide until {} with `gnt-job approve --effects {} --reason TEXT {id}` or `gnt-job reject`; \
             {} wants to: {effects}; asked by {}",
            approval.groups(),
            timestamp(deferral.deadline_ms),
            approval.digest,
            submission.user,
            deferral.reason
        );
        findings.warning("job", id, VerifyCode::JobApproval, text);
        let project = submission.context.project.as_ref().filter(|_| !submission.context.spans_projects);
        let instance =
            InstanceName::parse(&submission.op.target()).ok().and_then(|name| cluster.instances.get(&name));
        findings.last().owner = project.map(|project| Owner {
            instance: instance.map(|it| it.uuid).unwrap_or_default(),
            project: project.uuid,
            project_name: project.name.to_string(),
        });
    }
}
