//! Compares the configuration with the nodes for the operations that depend on it.

use muster_core::{model::Cluster, names::InstanceName, ops::Op};
use tonic::Status;

use crate::leader::{
    cluster_handle::ClusterHandle,
    comparison::{Scope, Survey, confirm_now},
};

/// Gives a reconciliation its findings.
pub(super) async fn read(handle: &ClusterHandle, op: &mut Op) -> Result<(), Status> {
    if let Op::ClusterReconcile(op) = op {
        let survey = Survey::take(handle, Scope::Named(&op.instances)).await?;
        op.found = Some(Box::new(survey.reconciliation(op)?));
    }
    Ok(())
}

/// Keeps a job from being refused only because the periodic comparison has not reached its instance yet.
pub(super) async fn confirm_first(handle: &ClusterHandle, cluster: &Cluster, op: &Op) -> Result<(), Status> {
    if cluster.unconfirmed.instances.is_empty() {
        return Ok(());
    }
    let instance = InstanceName::parse(&op.target()).ok().and_then(|name| cluster.instances.get(&name));
    if instance.is_some_and(|it| cluster.is_unconfirmed(it))
        || matches!(op, Op::NodeEvacuate(_) | Op::NodeMigrate(_))
    {
        confirm_now(handle).await?;
    }
    Ok(())
}
