//! An operation under admission, with the one plan that all checks share.

use muster_core::{
    engine::preview_file,
    model::{Cluster, Instance},
    ops::{CheckInput, EffectSummary, JobEffects, Op, Plan, Preview, Refusal, Repair, SubmitContext},
    placement::Hosts,
};
use muster_host::wall_clock_ms;
use muster_proto::transport::unmet;
use tonic::Status;
use uuid::Uuid;

use super::Patience;
use crate::leader::{cluster_handle::ClusterHandle, state::LeaderState};

/// An operation, and what it would do now.
pub(super) struct Subject<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) op: &'a Op,
    /// A refusal is left to the job, which may run on another configuration.
    pub(super) preview: Result<Preview, Refusal>,
    pub(super) patience: Patience,
}

impl<'a> Subject<'a> {
    pub(super) fn new(
        term: &LeaderState,
        cluster: &'a Cluster,
        hosts: &Hosts,
        op: &'a Op,
        patience: Patience,
    ) -> Self {
        Subject {
            cluster,
            op,
            preview: preview(term, cluster, hosts, op, SubmitContext::default()),
            patience,
        }
    }

    pub(super) fn plan(&self) -> Option<&Plan> {
        self.preview.as_ref().ok()?.plan()
    }

    /// Returns the instance that it would commit.
    pub(super) fn instance(&self) -> Option<&Instance> {
        self.preview.as_ref().ok()?.instance()
    }

    /// Whether placement will choose any of its nodes.
    pub(super) fn is_open(&self) -> bool {
        self.op.open_roles(self.cluster).is_some()
    }
}

fn preview(
    term: &LeaderState,
    cluster: &Cluster,
    hosts: &Hosts,
    op: &Op,
    context: SubmitContext,
) -> Result<Preview, Refusal> {
    let context = &SubmitContext {
        seed: Uuid::new_v4(),
        now_ms: wall_clock_ms(),
        repair: repair(&term.handle, op),
        ..context
    };
    let (local, undone) = (term.handle.nodes.local(), term.handle.view.queue_rules().undone);
    Preview::of(op, CheckInput { cluster, context, local: local.name(), undone: &undone, hosts: Some(hosts) })
}

/// The preview of an operation in the present configuration.
pub(crate) struct Forecast {
    pub(crate) summary: EffectSummary,
    /// The data that the trash would keep, and the data that it would not.
    pub(crate) trash: Vec<String>,
    pub(crate) operation_file: String,
}

/// Returns the effects that an operation would have now. It asks no node.
pub(crate) fn effects(term: &LeaderState, op: &Op, purges: bool) -> Result<Forecast, Status> {
    let cluster = term.handle.cluster()?;
    let context = SubmitContext { purges, ..SubmitContext::default() };
    let preview = preview(term, &cluster, &term.hosts(), op, context).map_err(unmet)?;
    let plan = preview
        .plan()
        .ok_or_else(|| Status::unavailable("its effects depend on the nodes that placement chooses"))?;
    Ok(Forecast {
        summary: JobEffects::of(&cluster, plan).summary(),
        trash: plan.trash.lines.clone(),
        operation_file: preview_file(op, &cluster, plan),
    })
}

/// Returns the failed undos of the job that a repair names.
pub(crate) fn repair(handle: &ClusterHandle, op: &Op) -> Option<Repair> {
    let job = handle.view.job(op.properties().repairs?)?.job;
    let calls = job.failed_undos.iter().filter(|undo| !undo.repaired).map(|undo| undo.call.clone());
    let gave_up = job.blocked_call().is_some();
    Some(Repair { locks: job.submission.locks(), calls: calls.collect(), gave_up })
}
