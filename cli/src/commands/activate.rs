//! `gnt-instance activate-disks`, which prints `NODE:disk/N:PATH` for each disk, as Ganeti does.

use muster_client::{Master, answer, words::denial};
use muster_core::{
    calls::disk_path_key,
    names::InstanceName,
    ops::{DisksActivate, Op},
};
use muster_proto::v1::ListInstancesRequest;

use super::operation;
use crate::{
    args::{ConnectionFlags, OperationFlags},
    exit::Failure,
    output::{print, progress::Detail},
};

pub(super) async fn run(
    connection: &ConnectionFlags,
    instance: InstanceName,
    flags: &OperationFlags,
) -> Result<(), Failure> {
    let master = Master::connect(connection).await?;
    let request =
        ListInstancesRequest { names: vec![instance.to_string()], ..ListInstancesRequest::default() };
    let id = operation::submit(&master, Op::from(DisksActivate { instance }).into(), flags).await?;
    let job = operation::follow_or_leave(&master, id, Detail::Brief).await?;
    if !denial::succeeded(&job) {
        return operation::tell_ends(&[job], false, flags);
    }
    let node =
        answer(master.queries().list_instances(request)).await?.instances.pop().unwrap_or_default().primary;
    let lines =
        (0..).map(disk_path_key).map_while(|key| Some(format!("{node}:{key}:{}\n", job.result.get(&key)?)));
    print(&lines.collect::<String>())
}
