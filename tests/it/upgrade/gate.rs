//! The cluster's level: nothing new is accepted while a host runs the previous release, and nothing unknown is ever ignored.

use std::{path::Path, process::Command};

use muster_proto::v1;
use muster_tests::rpc::{self, RpcError};
use prost::Message;
use tonic::{Code, Request, Status, client::Grpc, codegen::http::uri::PathAndQuery};
use tonic_prost::ProstCodec;

use super::previous::{self, master_daemon, socket, upgrade};
use crate::{
    backups::list,
    harness::{
        ask,
        cluster::{Cluster, start, wait_for},
    },
};

/// `SubmitRequest`, `Operation` and `InstanceShutdown`, as a later release might have them.
#[derive(Clone, Message)]
struct SubmitRequest {
    #[prost(message, optional, tag = "1")]
    operation: Option<Operation>,
}

#[derive(Clone, Message)]
struct Operation {
    #[prost(message, optional, tag = "8")]
    instance_shutdown: Option<InstanceShutdown>,
    #[prost(message, optional, tag = "9000")]
    made_up: Option<InstanceShutdown>,
}

#[derive(Clone, Message)]
struct InstanceShutdown {
    #[prost(string, tag = "1")]
    instance: String,
    #[prost(bool, tag = "900")]
    made_up: bool,
}

fn shutdown(instance: &str, made_up: bool) -> Option<InstanceShutdown> {
    Some(InstanceShutdown { instance: instance.to_owned(), made_up })
}

fn call<T: Message + Default + 'static>(
    socket: &Path,
    path: &'static str,
    request: impl Message + 'static,
) -> Result<T, Status> {
    let answer = rpc::ask(socket, |channel| async move {
        let mut client = Grpc::new(channel);
        client.ready().await.unwrap();
        client.unary(Request::new(request), PathAndQuery::from_static(path), ProstCodec::default()).await
    });
    match answer {
        Ok(answer) => Ok(answer.into_inner()),
        Err(RpcError::Status(status)) => Err(*status),
        Err(error) => panic!("{error}"),
    }
}

fn submit(socket: &Path, operation: Operation) -> Result<v1::SubmitResponse, Status> {
    call(socket, "/muster.v1.OperationService/Submit", SubmitRequest { operation: Some(operation) })
}

/// Submits the made-up field and the made-up operation to a node's master daemon, and expects refusals with this text.
#[track_caller]
fn both_are_refused(cluster: &Cluster, node: u32, code: Code, text: &str) {
    let jobs = cluster.jobs().len();
    for (part, operation) in [
        (
            "field 900 of InstanceShutdown",
            Operation { instance_shutdown: shutdown("web1", true), made_up: None },
        ),
        ("operation 9000", Operation { instance_shutdown: None, made_up: shutdown("web1", false) }),
    ] {
        let refusal = submit(&socket(cluster, node), operation).unwrap_err();
        assert_eq!(refusal.code(), code, "{refusal:?}");
        assert!(refusal.message().contains(part) && refusal.message().ends_with(text), "{refusal:?}");
    }
    assert_eq!(cluster.jobs().len(), jobs);
    assert!(cluster.instance("web1").admin_up);
}

#[test]
fn no_daemon_ignores_a_field_that_it_does_not_know() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "3"]);
    cluster.ok("instance add -t file -n node1 -s 1M -o none web1");
    assert_eq!(cluster.info().level, 6);
    for node in [1, 2] {
        both_are_refused(&cluster, node, Code::InvalidArgument, "upgrade its host");
    }
    // Its made-up field is unknown in every message.
    let unknown = InstanceShutdown { instance: String::new(), made_up: true };
    for (socket, path) in [
        (cluster.socket(), "/muster.v1.QueryService/ListInstances"),
        (cluster.socket(), "/muster.v1.MasterService/TakeOver"),
        (cluster.node_dir(2).join("run/node.sock"), "/muster.v1.AgentService/Hello"),
    ] {
        let refusal = call::<()>(&socket, path, unknown.clone()).unwrap_err();
        assert!(refusal.message().contains("does not know field 900 of "), "{path}: {refusal:?}");
    }
    let job =
        submit(&cluster.socket(), Operation { instance_shutdown: shutdown("web1", false), made_up: None });
    assert_eq!(cluster.job_end(job.unwrap().job_id).status(), v1::JobStatus::Success);
    assert!(!cluster.node_dir(1).join(format!("state/master.before-{}", super::VERSION)).exists());
}

mod long {
    use super::*;

    fn old_cluster() -> Cluster {
        let cluster = Cluster::of_build(&previous::programs(), &["--nodes", "5", "--masters", "3"], |_| {});
        previous::gnt(&cluster, "instance add -t file -n node1 -s 1M -o none web1").exits(0);
        cluster
    }

    fn upgrade_candidate(cluster: &Cluster, node: u32) {
        upgrade(cluster, &format!("node{node}"));
        upgrade(cluster, &master_daemon(node));
    }

    /// Makes a node the master, and waits until it has heard from the others and names these.
    #[track_caller]
    fn leads_and_waits_for(cluster: &Cluster, node: u32, hosts: &[&str]) {
        let name = Some(format!("node{node}"));
        wait_for("the node is the master", || {
            cluster.gnt_at(node, "cluster master-failover -f");
            [1, node].iter().all(|asked| ask::master(&socket(cluster, *asked)) == name)
        });
        wait_for("the master names the hosts", || cluster.info().hosts_to_upgrade == hosts);
    }

    #[test]
    fn a_made_up_field_and_operation_are_refused_while_a_node_has_the_previous_level() {
        let cluster = &old_cluster();
        upgrade_candidate(cluster, 3);
        wait_for("node3 follows", || ask::master(&socket(cluster, 3)).is_some());
        // The old master would ignore the field.
        both_are_refused(cluster, 3, Code::FailedPrecondition, "gnt-node list names the hosts that are left");

        [2, 1].into_iter().for_each(|node| upgrade_candidate(cluster, node));
        leads_and_waits_for(cluster, 1, &["node4", "node5"]);
        both_are_refused(
            cluster,
            1,
            Code::FailedPrecondition,
            "until every host runs Muster 0.5.0: upgrade node4, node5",
        );
        cluster.ok("cluster info").says(&["5 (hosts to upgrade: node4, node5)"]);

        // An unreachable host counts, and an offline one does not.
        upgrade(cluster, "node4");
        cluster.devcluster(&["kill", "node5"]).exits(0);
        leads_and_waits_for(cluster, 1, &["node5"]);
        assert_eq!(cluster.info().level, 5);
        cluster.ok("node modify --offline yes node5");
        wait_for("the level is raised", || {
            cluster.gnt("cluster audit --action RaiseLevel").stdout.contains("level 6")
        });
        assert_eq!(cluster.info().level, 6);
        both_are_refused(cluster, 1, Code::InvalidArgument, "upgrade its host");

        previous::start_old(cluster, &["node5"]);
        cluster.gnt("node modify --offline no node5");
        wait_for("node5 is refused", || list(cluster, "node list node5", "state") == "incompatible");
        cluster.gnt("cluster verify").says(&["ENODEVERSION", "upgrade node5"]).does_not_say("unreachable");
        upgrade(cluster, "node5");
        wait_for("node5 is back", || list(cluster, "node list node5", "state") == "online");
    }

    #[test]
    fn a_host_below_the_level_cannot_join_until_it_is_upgraded() {
        let cluster = Cluster::with(&["--nodes", "2", "--bare"]);
        cluster.ok("cluster init --hypervisor fake dev");
        // 0.4.0 does not know the key that sets the limit.
        let config = cluster.node_dir(2).join("noded.toml");
        let text = std::fs::read_to_string(&config).unwrap();
        std::fs::write(&config, text.replace("trash_limit_percent", "# trash_limit_percent")).unwrap();
        let mut join = Command::new(previous::programs().join("muster-noded"));
        join.args(["join", "--token-file", "-", "--config"]).arg(config);
        let refusal = start(join, &cluster.ok("node token create").stdout).finish().exits(1);
        refusal.says(&["node2", "Muster 0.4.0", "needs 0.5.0"]);
        cluster.join(2);
        cluster.ok("node add node2");
    }

    #[test]
    fn the_level_waits_while_an_offline_candidate_keeps_the_quorum() {
        let cluster = &old_cluster();
        ["node4", "node5"].into_iter().for_each(|node| upgrade(cluster, node));
        [2, 1].into_iter().for_each(|node| upgrade_candidate(cluster, node));
        leads_and_waits_for(cluster, 1, &["node3"]);
        cluster.devcluster(&["kill", "master2"]).exits(0);
        wait_for("the master misses node2", || cluster.gnt("cluster verify").stdout.contains("ENODECOPY"));
        cluster.ok("node modify --offline yes node3");
        wait_for("the master names the voters", || cluster.info().hosts_to_upgrade == ["node2", "node3"]);
        cluster.ok("cluster add-tags committed");
        assert_eq!(cluster.info().level, 5);

        cluster.devcluster(&["start", "master2"]).exits(0);
        wait_for("the level is raised", || cluster.info().level == 6);
        cluster.ok("cluster add-tags raised");
        // The old candidate has not received an entry that it cannot apply, and catches up once it is upgraded.
        cluster.gnt("node modify --offline no node3");
        wait_for("verify names the remedy", || {
            cluster
                .gnt("cluster verify")
                .stdout
                .contains("will not be updated until muster-masterd is upgraded")
        });
        upgrade_candidate(cluster, 3);
        leads_and_waits_for(cluster, 3, &[]);
        assert_eq!(cluster.ok("cluster list-tags").stdout, "committed\nraised\n");
    }
}
