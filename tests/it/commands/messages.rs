//! What users are told is true, and no more than they need.

use serde_json::Value;

use crate::harness::{
    ask::warnings,
    cluster::{Cluster, devcluster_program, start, wait_for},
};

/// A script that waits until the test lets it go on.
fn gate(cluster: &Cluster) -> String {
    format!("while [ ! -e '{}/gate' ]; do sleep 0.02; done", cluster.dir().display())
}

fn json(output: &str) -> Value {
    serde_json::from_str(output).unwrap()
}

#[test]
fn a_job_says_what_became_of_it_and_what_it_is_doing() {
    let cluster = Cluster::up(2);
    // A success prints no steps; who wants to hear more reads names, not uuids.
    let added = cluster.ok("instance add -t mirror -n node1:node2 -s 1M -o none --no-start web1");
    assert!(added.stdout.is_empty() && added.stderr.starts_with("web1 is on node1"), "{}", added.stderr);
    cluster
        .ok("instance add -t file -n node2 -s 1M -o none --no-start -v web2")
        .says(&["pre hooks: 0 scripts on 2 nodes, ", "node2: create disk sda of web2 (1M)"]);

    cluster.script(2, "instance-start-pre.d", "10-frozen", "echo 'web1 is frozen, ask Jo'; exit 3");
    cluster.gnt("instance start web1").exits(1).says(&[
        "cannot start web1: denied by hooks on node2; nothing was changed\n  node2: 10-frozen: exit code 3, after ",
        "stdout | web1 is frozen, ask Jo",
    ]);
    let denied = cluster.last_job().id;
    let info = cluster.ok(&format!("job info {denied}")).does_not_say("parent").stdout;
    let lines: Vec<&str> = info.lines().collect();
    assert_eq!(lines[0], format!("Job {denied}: start of web1"));
    assert!(lines[1] == "  error: denied by hooks on node2; nothing was changed", "{info}");

    cluster.script(2, "instance-start-pre.d", "10-frozen", &gate(&cluster));
    let runs = cluster.submit("instance start web1");
    let waits = cluster.submit("instance shutdown web1");
    let info = |job: u64| cluster.ok(&format!("job info {job}")).does_not_say("failed");
    // The other node has nothing to run, and answers at once.
    wait_for("one node is waited for", || info(runs).stdout.contains("  running: pre hooks on node2\n"));
    info(waits).says(&[&format!("  waiting for job {runs}, which holds the lock on instance web1 (gnt-job cancel --kill {runs} kills it)\n")]);
    std::fs::write(cluster.dir().join("gate"), "").unwrap();
    cluster.ok(&format!("job wait {waits}"));
}

#[test]
fn a_short_name_is_written_out() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t diskless -n node1 -o none --no-start web.example.org");
    cluster.ok("instance modify -m 96 web");
    let job = cluster.last_job();
    assert_eq!(
        (job.summary.as_str(), job.title.as_str()),
        ("INSTANCE_MODIFY(web.example.org)", "change of web.example.org")
    );
    assert_eq!(job.env["GANETI_INSTANCE_NAME"], "web.example.org");
    cluster.ok("instance info web").says(&["web.example.org"]);
    // What is asked on a terminal, which `script` provides.
    let mut terminal = std::process::Command::new("script");
    let gnt = devcluster_program().with_file_name("gnt");
    let line = format!("{} instance remove web", gnt.display());
    terminal.args(["-qec", &line, "/dev/null"]).env("MUSTER_SOCKET", cluster.socket());
    start(terminal, "n\n").finish().exits(1).says(&[
        "This removes instance web.example.org and its disks. It will:",
        "remove web.example.org",
        "Continue? [y/N]",
    ]);
    cluster.gnt("instance start we").exits(1).says(&["there is no instance we"]);
    cluster.ok("instance add -t diskless -n node1 -o none --no-start web.example.com");
    let several = "there is no instance web; it may be short for web.example.com or web.example.org";
    for line in ["instance start web", "instance info web", "instance list web"] {
        cluster.gnt(line).exits(1).says(&[several]);
    }
}

#[test]
fn nothing_is_stopped_for_what_can_only_fail() {
    let cluster = Cluster::up(3);
    cluster.ok("instance add -t mirror -n node2:node3 -s 1M -o none web1");
    cluster.devcluster(&["kill", "node3"]).exits(0);
    wait_for("the master knows", || cluster.ok("node list -o name,state").stdout.contains("silent"));
    let jobs = cluster.jobs().len();
    let words =
        ["node3 is needed for this operation, but is unreachable", "gnt-node modify --offline yes node3"];
    for line in
        ["instance failover -f --ignore-consistency web1", "instance add -t file -n node3 -s 1M -o none web2"]
    {
        cluster.gnt(line).exits(1).says(&words);
    }
    cluster.gnt("cluster init other").exits(1).says(&["this host is already the master of cluster dev"]);
    assert_eq!(cluster.jobs().len(), jobs, "no job was made");
    cluster.ok("instance list --no-headers -o name,pnode,status").says(&["web1", "node2", "running"]);
}

#[test]
fn verify_finds_what_an_operator_must_know() {
    let cluster = Cluster::up(3);
    cluster.script(1, "instance-add-pre.d", "10-check.sh", "exit 1");
    cluster.script(2, "instance-add-pre.d", "20-quota", "exit 1");
    let quota = cluster.node_dir(2).join("hooks/instance-add-pre.d/20-quota");
    std::fs::set_permissions(quota, std::os::unix::fs::PermissionsExt::from_mode(0o644)).unwrap();
    std::fs::write(cluster.node_dir(1).join("hooks/instance-add-pre.d/README"), "notes").unwrap();
    cluster.ok("instance add -t file -n node2 -s 1M -m 8T -o none web1");
    cluster.ok("node modify --offline yes node3");
    cluster
        .gnt("cluster verify")
        .exits(1)
        .says(&[
            "error: node node1: ENODEHOOKS: instance-add-pre.d/10-check.sh does not run: its name",
            "error: node node2: ENODEHOOKS: instance-add-pre.d/20-quota does not run: it is not executable: chmod +x",
            "warning: node node3: ENODEOFFLINE: ",
            "error: node node2: ENODEMEM: ",
        ])
        .does_not_say("README");
}

/// A cut is detected by comparing lengths, so output must be stored raw: its escaped form is longer.
#[test]
fn x4_a_cut_output_is_never_shown_as_whole() {
    let cluster = Cluster::up(1);
    cluster.ok("cluster modify --hooks-version 2");
    // 70,000 bytes, of which one in ten is an escape and one in ten no UTF-8.
    let body = "i=0; while [ $i -lt 7000 ]; do printf '\\033[3m\\377...ab'; i=$((i+1)); done; exit 7";
    cluster.script(1, "cluster-verify-post.d", "10-raid", body);
    let verified = json(&cluster.gnt("cluster verify --json").exits(1).stdout);
    let finding =
        verified["findings"].as_array().unwrap().iter().find(|one| !one["script"].is_null()).unwrap();
    let script = &finding["script"];
    assert_eq!((finding["object"].as_str(), script["name"].as_str()), (Some("node1"), Some("10-raid")));
    assert_eq!(script["outcome"]["code"], 7);
    assert_eq!((&script["stdout"]["total_bytes"], &script["stdout"]["cut"]), (&70_000.into(), &true.into()));
    assert!(script["stdout"]["text"].as_str().unwrap().contains("[cut: 4464 bytes]"));
    assert_eq!(script["stderr"]["total_bytes"], 0);
    // The same from the job's record, read by another master process.
    let job = cluster.last_job().id;
    cluster.devcluster(&["kill", "master"]).exits(0);
    cluster.devcluster(&["start", "master"]).exits(0);
    cluster.ok(&format!("job info -v {job}")).says(&["[cut: 4464 bytes]"]);
}

#[test]
fn x4_a_node_keeps_as_much_output_as_it_is_told_to() {
    let cluster = Cluster::up(1);
    let file = cluster.node_dir(1).join("noded.toml");
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + "hook_output_mib = 1\n").unwrap();
    cluster.devcluster(&["kill", "node1"]).exits(0);
    cluster.devcluster(&["start", "node1"]).exits(0);
    cluster.script(1, "instance-add-pre.d", "10-talk", "yes | head -c 700000");
    for name in ["web1", "web2"] {
        cluster.ok(&format!("instance add -t diskless -n node1 -m 64M -o none --no-start {name}"));
    }
    let runs = cluster.node_dir(1).join("state/node/runs");
    wait_for("the older output is gone", || std::fs::read_dir(&runs).unwrap().count() == 1);
}

#[test]
fn r3_a_silent_node_is_waited_for_once_and_named_once() {
    let cluster = Cluster::up(3);
    cluster.ok("instance add -t mirror -n node2:node3 -s 1M -o none --no-start web1");
    cluster.devcluster(&["pause", "node3"]).exits(0);
    let asked_ms = |memory: u64| {
        let told = cluster.ok(&format!("instance modify -m {memory} web1"));
        let job = cluster.last_job();
        assert_eq!(warnings(&job).len(), 1, "{job:#?}");
        assert_eq!(told.stderr.matches("node3 is unreachable").count(), 1, "{told}");
        let timings = job.timings.unwrap();
        (timings.pre_ms.unwrap(), timings.post_ms.unwrap())
    };
    let (first, _) = asked_ms(96);
    let (second, post) = asked_ms(97);
    // 8 s, and then 1 s for each phase; a busy machine may add to each.
    assert!(second < first && post < first, "{first} ms, then {second} and {post} ms");

    cluster.ok("node list").says(&["node3 silent "]);
    let listed = json(&cluster.ok("node list --json").stdout);
    assert_eq!((&listed[2]["state"], &listed[2]["mfree"]), (&"silent".into(), &Value::Null));
    cluster.gnt("cluster verify").exits(1).says(&["error: node node3: ENODEREACH: "]);
    cluster.devcluster(&["resume", "node3"]).exits(0);
    wait_for("node3 answers again", || cluster.ok("node list").stdout.contains("node3 online"));
}

#[test]
fn what_stays_on_a_silent_node_is_said() {
    let cluster = Cluster::up(3);
    cluster.ok("instance add -t mirror -n node2:node3 -s 1M -o none web1");
    cluster.ok("backup export -n node3 web1");
    cluster.devcluster(&["kill", "node3"]).exits(0);
    wait_for("the master knows", || cluster.ok("node list -o name,state").stdout.contains("silent"));
    cluster.ok("node info node3").says(&["  last report:\n    age: ", "- replica of sda of web1 1M\n"]);
    let again = "the master will retry until it succeeds";
    cluster
        .ok("instance remove -f web1")
        .says(&["warning: could not remove disk sda of web1 on node3: ", again]);
    cluster
        .ok("backup remove --purge web1")
        .says(&["warning: could not remove export of web1 on node3: ", again]);
    cluster.gnt("cluster verify").exits(1).says(&["ECLEANUP: remove disk sda of web1 on node3 (job "]);
    let leave = [
        "warning: could not clear the cluster membership of node3: ",
        "run `muster-noded leave` on that host",
    ];
    cluster.ok("node remove node3").says(&leave);

    cluster.ok("node modify --offline yes node2");
    cluster
        .ok("cluster renew-certs")
        .says(&["warning: skipped nodes that are marked offline: node2; once they are online"]);
}
