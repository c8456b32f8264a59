//! B1 to B5: post runs that are delivered to a node after its return.

use muster_core::engine::BACKLOG_RUNS_MAX;
use muster_proto::v1;

use super::{POST, cluster_with_web1, lines, modify, open_gate, runs, waiting_script};
use crate::{
    harness::{
        cluster::{Cluster, wait_for},
        retry::Masters,
    },
    web::{metrics::checked_metrics, serve},
};

const START: &str = "instance-start-post.d";

/// A cluster whose node3 notes each post run of two directories in `got`, as `JOB MEMORY DELAY`.
fn cluster_that_redelivers() -> Cluster {
    let cluster = cluster_with_web1();
    note_runs(&cluster);
    cluster
}

fn note_runs(cluster: &Cluster) {
    let dir = cluster.dir().display();
    let body =
        format!("echo $GANETI_JOB_ID ${{GANETI_MEM_SIZE--}} ${{GANETI_HOOKS_DELAY_S+late}} >>{dir}/got");
    for directory in [POST, START] {
        cluster.script(3, directory, "10-note", &body);
        cluster.ok(&format!("hooks policy set {directory} redeliver=on"));
    }
}

fn backlog(cluster: &Cluster) -> (u32, u64) {
    let node = cluster.nodes().into_iter().find(|node| node.name == "node3").unwrap();
    (node.hook_backlog, node.hook_backlog_dropped)
}

#[track_caller]
fn modified(cluster: &Cluster, memory: u64) -> u64 {
    modify(cluster, memory).exits(0);
    cluster.last_job().id
}

#[test]
fn b1_a_missed_run_is_delivered_only_with_the_policy_and_by_any_master() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "2"]);
    cluster.ok("instance add -t diskless -n node3 -m 64M -o none --no-start web1");
    note_runs(&cluster);
    cluster.ok(&format!("hooks policy set {POST} redeliver=off"));
    cluster.devcluster(&["kill", "node3"]).exits(0);
    modified(&cluster, 80);
    cluster.ok(&format!("hooks policy set {POST} redeliver=on"));
    modify(&cluster, 96).exits(0).says(&["queued for redelivery to node3"]);
    let missed = cluster.last_job().id;
    cluster.ok(&format!("job archive {missed}"));
    cluster.gnt_at(2, "cluster master-failover -f").exits(0);
    cluster.devcluster(&["start", "node3"]).exits(0);
    wait_for("the delivery", || backlog(&cluster) == (0, 0));
    assert_eq!(lines(&cluster, "got"), [format!("{missed} 96 late")]);
}

#[test]
fn b1_an_offline_node_gets_its_runs_when_it_is_online_again() {
    let cluster = Cluster::up(4);
    cluster.script(
        3,
        "node-remove-post.d",
        "10-note",
        &format!("echo $GANETI_NODE_NAME >>{}/got", cluster.dir().display()),
    );
    cluster.ok("hooks policy set node-remove-post.d redeliver=on");
    cluster.ok("node modify -f --offline yes node3");
    cluster.ok("node remove node4");
    assert_eq!((backlog(&cluster), lines(&cluster, "got").len()), ((1, 0), 0));
    cluster.ok("node modify --offline no node3");
    wait_for("the delivery", || lines(&cluster, "got") == ["node4"]);
}

#[test]
fn b2_missed_runs_keep_their_order_and_come_before_newer_ones() {
    let cluster = cluster_that_redelivers();
    cluster.script(3, POST, "05-wait", &waiting_script(&cluster, "late"));
    cluster.devcluster(&["kill", "node3"]).exits(0);
    let first = modified(&cluster, 80);
    cluster.ok("instance start --force web1");
    let (second, third) = (cluster.last_job().id, modified(&cluster, 96));
    cluster.devcluster(&["start", "node3"]).exits(0);
    runs(&cluster, "late");
    // The node is back, and this job does not wait for its backlog.
    let newer = modified(&cluster, 112);
    assert_eq!((backlog(&cluster), lines(&cluster, "got").len()), ((4, 0), 0));
    open_gate(&cluster, "late");
    wait_for("the delivery", || backlog(&cluster) == (0, 0));
    let expected = [(first, "80"), (second, "-"), (third, "96"), (newer, "112")];
    assert_eq!(lines(&cluster, "got"), expected.map(|(job, memory)| format!("{job} {memory} late")));
    let timely = modified(&cluster, 128);
    assert_eq!(lines(&cluster, "got")[4..], [format!("{timely} 128")]);
}

#[test]
fn b3_a_late_run_has_the_original_environment_and_its_delay() {
    let cluster = cluster_that_redelivers();
    let dump = "env | grep -v -e HOST_ -e _PATH=/ -e DATA_DIR | sort; cat $GANETI_OPERATION_PATH";
    for node in [2, 3] {
        cluster.script(node, POST, "20-dump", &format!("({dump}) >{}/env{node}", cluster.dir().display()));
    }
    cluster.devcluster(&["kill", "node3"]).exits(0);
    modified(&cluster, 96);
    cluster.ok("instance rename --no-name-check --no-ip-check web1 web2");
    std::thread::sleep(std::time::Duration::from_secs(1));
    cluster.devcluster(&["start", "node3"]).exits(0);
    wait_for("the delivery", || backlog(&cluster) == (0, 0));
    let mut late = lines(&cluster, "env3");
    let delay = late.remove(late.iter().position(|line| line.starts_with("GANETI_HOOKS_DELAY_S=")).unwrap());
    assert!(delay.split_once('=').unwrap().1.parse::<u64>().unwrap() >= 1, "{delay}");
    assert_eq!(late, lines(&cluster, "env2"));
}

#[test]
fn b4_a_run_that_had_started_before_the_node_was_lost_does_not_run_again() {
    let cluster = cluster_that_redelivers();
    cluster.script(3, POST, "20-wait", &waiting_script(&cluster, "post"));
    let note = format!("[ -n \"${{GANETI_HOOKS_DELAY_S-}}\" ] || touch {}/survived", cluster.dir().display());
    cluster.script(3, POST, "30-note", &note);
    let id = cluster.submit("instance modify -m 96 web1");
    runs(&cluster, "post");
    cluster.devcluster(&["kill", "node3"]).exits(0);
    assert_eq!(cluster.job_end(id).status(), v1::JobStatus::Success);
    assert_eq!(backlog(&cluster), (1, 0));
    cluster.devcluster(&["start", "node3"]).exits(0);
    let newer = modified(&cluster, 112);
    open_gate(&cluster, "post");
    wait_for("the delivery", || backlog(&cluster) == (0, 0));
    assert_eq!(lines(&cluster, "got"), [format!("{id} 96"), format!("{newer} 112 late")]);
    assert!(cluster.dir().join("survived").exists(), "the first run was killed");
}

#[test]
fn b4_a_late_run_that_fails_is_logged_with_its_output_and_not_repeated() {
    let cluster = cluster_that_redelivers();
    cluster.script(3, POST, "20-dns", "echo the name server is down; exit 3");
    cluster.devcluster(&["kill", "node3"]).exits(0);
    modified(&cluster, 96);
    cluster.devcluster(&["start", "node3"]).exits(0);
    wait_for("the delivery", || backlog(&cluster) == (0, 0));
    wait_for("the log line", || cluster.log("master").contains("the name server is down"));
    assert_eq!(lines(&cluster, "got").len(), 1);
}

#[test]
fn b5_turning_the_policy_off_discards_the_backlog() {
    let cluster = cluster_that_redelivers();
    cluster.devcluster(&["kill", "node3"]).exits(0);
    modified(&cluster, 96);
    cluster.gnt("cluster verify").says(&["ENODEHOOKBACKLOG", "1 post hook run waiting"]);
    assert!(checked_metrics(&serve(&cluster, "")).contains("muster_node_hook_backlog{node=\"node3\"} 1\n"));
    cluster.ok(&format!("hooks policy reset {POST}"));
    assert_eq!(backlog(&cluster), (0, 0));
    cluster.gnt("cluster verify").does_not_say("ENODEHOOKBACKLOG");
}

mod long {
    use super::*;

    #[test]
    fn b5_the_backlog_is_bounded_and_verify_and_the_metrics_show_it() {
        let cluster = cluster_that_redelivers();
        cluster.devcluster(&["kill", "node3"]).exits(0);
        let masters = Masters::new([cluster.socket()]);
        let submit = |number: usize| {
            let memory_mib = Some(65 + u64::try_from(number).unwrap());
            let change = v1::InstanceModify { instance: "web1".to_owned(), memory_mib, ..Default::default() };
            let operation =
                v1::Operation { operation: Some(v1::operation::Operation::InstanceModify(change)) };
            let id = masters.submit(&format!("change-{number}"), &operation, false);
            assert_eq!(masters.follow(id).status(), v1::JobStatus::Success);
            id
        };
        let ids: Vec<u64> = (0..BACKLOG_RUNS_MAX + 2).map(submit).collect();
        let dropped = format!("of job {}, was dropped", ids[1]);
        cluster.gnt("cluster verify").says(&[
            "ENODEHOOKBACKLOG",
            "1000 post hook runs waiting",
            "never get 2 post",
            &dropped,
        ]);
        let page = checked_metrics(&serve(&cluster, ""));
        for line in [
            "muster_node_hook_backlog{node=\"node3\"} 1000",
            "muster_node_hook_backlog_dropped_total{node=\"node3\"} 2",
        ] {
            assert!(page.contains(line), "{page}");
        }
        cluster.devcluster(&["start", "node3"]).exits(0);
        // The limit is on progress: on a busy machine, all of them take minutes.
        for left in (100..1000).step_by(100).rev() {
            wait_for("the next hundred deliveries", || backlog(&cluster).0 <= left);
        }
        wait_for("the delivery", || backlog(&cluster) == (0, 2));
        let got: Vec<u64> = lines(&cluster, "got")
            .iter()
            .map(|line| line.split(' ').next().unwrap().parse().unwrap())
            .collect();
        assert_eq!(got, ids[2..]);
    }
}
