//! A request ID returns its first job only to the same caller, and only for the same request.

use muster_proto::{
    transport::FORWARDED,
    v1::{self, operation::Operation, operation_service_client::OperationServiceClient},
};
use muster_tests::rpc::{self, RpcError};
use tonic::Code;

use crate::harness::cluster::Cluster;

fn modify(memory_mib: u64) -> v1::SubmitRequest {
    let modify = v1::InstanceModify {
        instance: "web1".to_owned(),
        memory_mib: Some(memory_mib),
        ..Default::default()
    };
    v1::SubmitRequest {
        operation: Some(v1::Operation { operation: Some(Operation::InstanceModify(modify)) }),
        request_id: "deploy-42".to_owned(),
        ..Default::default()
    }
}

fn submit(cluster: &Cluster, node: u32, user: Option<&str>, request: v1::SubmitRequest) -> Result<u64, Code> {
    let mut request = tonic::Request::new(request);
    if let Some(user) = user {
        request.metadata_mut().insert(FORWARDED, format!("operator node{node} {user}").parse().unwrap());
    }
    let socket = cluster.node_dir(node).join("run/master.sock");
    match rpc::ask(
        &socket,
        |channel| async move { OperationServiceClient::new(channel).submit(request).await },
    ) {
        Ok(answer) => Ok(answer.into_inner().job_id),
        Err(RpcError::Status(status)) => Err(status.code()),
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn a_reused_request_id_never_returns_an_unrelated_job() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "3"]);
    cluster.ok("instance add -t diskless -n node1 -o none --no-start web1");
    let users = [None, Some("alice"), Some("bob")];
    let first = users.map(|user| submit(&cluster, 1, user, modify(96)).unwrap());
    assert!(first[0] < first[1] && first[1] < first[2], "{first:?}");
    let check = |node| {
        assert_eq!(users.map(|user| submit(&cluster, node, user, modify(96))), first.map(Ok));
        for other in [modify(128), v1::SubmitRequest { dry_run: true, ..modify(96) }] {
            assert_eq!(submit(&cluster, node, None, other), Err(Code::AlreadyExists));
        }
    };
    (1..=2).for_each(check);
    cluster.gnt_at(2, "cluster master-failover -f").exits(0);
    check(2);
    assert_eq!(cluster.instance("web1").memory_mib, 96);
}
