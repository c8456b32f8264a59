//! Support for a master before 0.3.0 during an upgrade: it knows neither workflows nor `DisksReplace.auto`.

use muster_host::is_older_release;
use muster_proto::v1::{
    self, GetClusterRequest, InstanceInfo, ListInstancesRequest, MirrorsSync, SubmitRequest,
    operation::Operation,
};
use tonic::Status;

use crate::{Master, answer, ask};

pub(crate) async fn is_old(master: &Master) -> Result<bool, Status> {
    let get = |master: Master| async move { master.queries().get_cluster(GetClusterRequest {}).await };
    Ok(is_older_release(&ask(master, get).await?.version, "0.3.0"))
}

/// Translates `DisksReplace.auto` for a master that would ignore it, and replace healthy replicas.
pub(crate) async fn adapted(master: &Master, request: SubmitRequest) -> Result<SubmitRequest, Status> {
    let Some(v1::Operation { operation: Some(Operation::DisksReplace(op)) }) = &request.operation else {
        return Ok(request);
    };
    if !op.auto || !is_old(master).await? {
        return Ok(request);
    }
    let wanted = ListInstancesRequest { names: vec![op.instance.clone()], ..Default::default() };
    let instance = answer(master.queries().list_instances(wanted)).await?.instances.pop();
    Ok(repair(request, instance.unwrap_or_default()))
}

fn repair(request: SubmitRequest, instance: InstanceInfo) -> SubmitRequest {
    // After the jobs that it depends on, the replicas may be in another state.
    if instance.admin_up && (instance.degraded || !request.depends.is_empty()) {
        let operation = Some(Operation::MirrorsSync(MirrorsSync { instance: instance.name }));
        return SubmitRequest { operation: Some(v1::Operation { operation }), ..request };
    }
    SubmitRequest { dry_run: request.dry_run || !instance.degraded, ..request }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_master_replaces_only_the_replicas_of_a_stopped_degraded_instance() {
        for (admin_up, degraded, is_resync, is_dry_run) in [
            (true, true, true, false),
            (true, false, false, true),
            (false, true, false, false),
            (false, false, false, true),
        ] {
            let instance = InstanceInfo { admin_up, degraded, ..Default::default() };
            let request = repair(SubmitRequest::default(), instance);
            assert_eq!((request.operation.is_some(), request.dry_run), (is_resync, is_dry_run));
        }
    }
}
