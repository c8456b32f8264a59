//! Compares the configuration with the nodes for the operations that depend on it.

use muster_core::ops::Op;
use tonic::Status;

use crate::leader::{
    cluster_handle::ClusterHandle,
    comparison::{Scope, Survey},
};

/// Gives a reconciliation its findings.
pub(super) async fn read(handle: &ClusterHandle, op: &mut Op) -> Result<(), Status> {
    if let Op::ClusterReconcile(op) = op {
        let survey = Survey::take(handle, Scope::Named(&op.instances)).await?;
        op.found = Some(Box::new(survey.reconciliation(&op.keep)?));
    }
    Ok(())
}
