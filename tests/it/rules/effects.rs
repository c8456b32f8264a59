//! R12 to R14 and A4: the directories of effects, and everything else that shows a job's effects.

use std::{fs, net::TcpListener};

use serde_json::Value;

use super::{cluster_with_web1, lines};
use crate::{
    commands::first_steps::answering,
    harness::cluster::{Cluster, wait_for},
};

const DESTROY: &str = "effect-destroy-data-pre.d";

/// Adds a script that logs its directory and the job's effects.
fn log_runs(cluster: &Cluster, node: u32, directory: &str) {
    let log = cluster.dir().join("runs");
    cluster.script(
        node,
        directory,
        "10-log",
        &format!("echo \"node{node} {directory} $GANETI_EFFECTS\" >> {}", log.display()),
    );
}

/// Adds a script that keeps the operation file, and returns a reader of the last one.
fn keep_file(cluster: &Cluster, directory: &str) -> impl Fn() -> Value {
    let path = cluster.dir().join(format!("{directory}.json"));
    cluster.script(1, directory, "10-keep", &format!("cp \"$GANETI_OPERATION_PATH\" {}", path.display()));
    move || serde_json::from_slice(&fs::read(&path).unwrap()).unwrap()
}

#[test]
fn r12_r13_effect_directories_run_once_on_the_master_in_both_versions() {
    for version in [1, 2] {
        let cluster = Cluster::up(2);
        cluster.ok(&format!("cluster modify --hooks-version {version}"));
        cluster.ok("instance add -t file -n node2 -s 1M -o none --no-start web1");
        for prefix in ["global", "effect-remove", "effect-destroy-data", "effect-create"] {
            for (node, phase) in [(1, "pre"), (1, "post"), (2, "pre"), (2, "post")] {
                log_runs(&cluster, node, &format!("{prefix}-{phase}.d"));
            }
        }
        log_runs(&cluster, 1, "instance-remove-pre.d");
        cluster.script(1, DESTROY, "20-no", "echo it is needed; false");
        cluster
            .gnt("instance remove -f web1")
            .exits(1)
            .says(&["effect-destroy-data-pre.d/20-no", "it is needed"]);
        wait_for("the job's end is told", || {
            lines(&cluster, "runs").iter().any(|it| it.contains("global-post.d"))
        });
        assert!(!lines(&cluster, "runs").iter().any(|it| it.contains("effect-remove-post.d")));

        fs::remove_file(cluster.dir().join("runs")).unwrap();
        cluster.unscript(1, DESTROY, "20-no");
        cluster.script(1, "effect-remove-post.d", "20-fails", "false");
        cluster.ok("instance remove -f web1");
        let order = [
            "global-pre",
            "effect-remove-pre",
            "effect-destroy-data-pre",
            "instance-remove-pre",
            "effect-remove-post",
            "effect-destroy-data-post",
            "global-post",
        ];
        wait_for("the job's end is told", || lines(&cluster, "runs").len() >= order.len());
        assert_eq!(lines(&cluster, "runs"), order.map(|it| format!("node1 {it}.d remove destroy-data")));
    }
}

#[test]
fn r14_guards_that_cannot_run_refuse_a_user_s_job() {
    let cluster = cluster_with_web1();
    cluster.ok("backup export -n node2 web1");
    cluster.script(1, DESTROY, "10-allow", "true");
    cluster.devcluster(&["kill", "node1"]).exits(0);
    let remove = "backup remove -f --all web1";
    cluster.gnt(remove).exits(1).says(&["effect-destroy-data-pre.d has scripts that must run"]);
    // No script waits for this job's effects.
    cluster.ok("instance add-tags web1 a");

    cluster.script(1, "global-pre.d", "10-allow", "true");
    cluster
        .gnt("instance add-tags web1 b")
        .exits(1)
        .says(&["gnt-hooks policy set global-pre.d unreachable=allow"]);
    cluster.ok("hooks policy set global-pre.d unreachable=allow");
    cluster.ok("instance add-tags web1 b");
    cluster.gnt(remove).exits(1).says(&["gnt-hooks policy set effect-destroy-data-pre.d unreachable=allow"]);
    cluster.ok("hooks policy set effect-destroy-data-pre.d unreachable=allow");
    cluster.ok(remove);
}

#[test]
fn a4_targets_and_silences_ask_the_guards() {
    let cluster = Cluster::up(1);
    let receiver = TcpListener::bind("127.0.0.1:0").unwrap();
    let origin = format!("http://{}", receiver.local_addr().unwrap());
    let secret = cluster.dir().join("secret");
    fs::write(&secret, "x".repeat(32)).unwrap();
    let add =
        format!("cluster notify add webhook w --url {origin}/private --secret-file {}", secret.display());
    let silence = "cluster silence add --code ENODEREACH --for 1d";
    let file = keep_file(&cluster, "effect-send-offsite-pre.d");
    cluster.script(1, "effect-change-cluster-pre.d", "10-freeze", "echo frozen for $GANETI_OP_ID; false");
    cluster.gnt(&add).exits(1).says(&["frozen for OP_NOTIFY_SET"]);
    cluster.gnt(silence).exits(1).says(&["frozen for OP_SILENCE_ADD"]);
    cluster.ok("cluster notify list").does_not_say("webhook");
    cluster.ok("cluster silence list").does_not_say("ENODEREACH");
    assert_eq!(file()["effects"][0]["destination"]["address"], origin);
    assert!(!file().to_string().contains("private") && !file().to_string().contains("xxxx"), "{}", file());

    cluster.unscript(1, "effect-change-cluster-pre.d", "10-freeze");
    cluster.ok(&add);
    cluster.ok(silence);
    cluster.script(1, "global-pre.d", "10-freeze", "echo frozen for $GANETI_OP_ID; false");
    cluster.gnt("cluster notify test w").exits(1).says(&["frozen for OP_NOTIFY_TEST"]);
    cluster.gnt("cluster notify remove w").exits(1).says(&["frozen for OP_NOTIFY_REMOVE"]);
    cluster.gnt("cluster silence remove 1").exits(1).says(&["frozen for OP_SILENCE_REMOVE"]);
}

#[test]
fn a4_targets_and_silences_pass_their_own_reason_to_guards_and_the_audit_trail() {
    let cluster = Cluster::up(1);
    let receiver = TcpListener::bind("127.0.0.1:0").unwrap();
    let file = keep_file(&cluster, "global-pre.d");
    let ticket =
        r#"case $GANETI_JOB_REASON in CHG-*) ;; *) echo "no ticket in '$GANETI_JOB_REASON'"; exit 1; esac"#;
    cluster.script(1, "effect-change-cluster-pre.d", "10-ticket", ticket);
    let add = format!("notify add webhook w --format slack --url http://{}/", receiver.local_addr().unwrap());
    let lines = [
        add.as_str(),
        "notify modify w --severity error",
        "notify remove w",
        "silence add --code ENODEREACH --for 1d",
        "silence remove 1",
    ];
    for (number, line) in lines.into_iter().enumerate() {
        let output = cluster.gnt(&format!("cluster {line}")).exits(1);
        output.says(&["denied by hooks on node1: ", "no ticket in ''"]).does_not_say("not allowed");
        let reason = format!("CHG-{number}");
        cluster.ok(&format!("cluster {line} --reason {reason}"));
        assert_eq!(file()["job"]["reason"], reason, "{line}");
        cluster.ok("cluster audit --result success").says(&[&reason]);
    }
    cluster.ok(&format!("cluster {add} --reason CHG-9"));
    cluster.gnt("cluster notify test w --reason curious").exits(1).says(&["no ticket in 'curious'"]);
    cluster.ok("cluster audit --result refused").says(&["reason: curious"]);
}

#[test]
fn a_job_and_explain_have_the_effects_of_the_operation_file_as_json() {
    let cluster = cluster_with_web1();
    let file = keep_file(&cluster, DESTROY);
    let json = |line: &str| serde_json::from_str::<Value>(&cluster.ok(line).stdout).unwrap();
    let explained = json("hooks explain --json -- instance remove web1");
    cluster.ok("instance remove -f web1");
    let job = json(&format!("job info --json {}", cluster.last_job().id));
    let told = file();
    let effects = told["effects"].as_array().unwrap();
    for shown in [&explained, &job] {
        let details = shown["effect_details"].as_array().unwrap();
        assert_eq!(details.len(), effects.len(), "{shown}");
        for (detail, effect) in details.iter().zip(effects) {
            for key in ["/kind", "/text", "/instance", "/before", "/after", "/source/kind", "/source/node"] {
                assert_eq!(detail.pointer(key), effect.pointer(key), "{key}");
            }
        }
    }
}

#[test]
fn alarms_can_be_silenced_without_the_node_daemon_if_there_are_no_guards() {
    let cluster = Cluster::up(1);
    cluster.devcluster(&["kill", "node1"]).exits(0);
    cluster.ok("cluster silence add --code ENODEREACH --for 1d");
    cluster.script(1, "global-pre.d", "10-allow", "true");
    cluster.gnt("cluster silence remove 1").exits(1).says(&["global-pre.d has scripts that must run"]);
}

#[test]
fn explain_a_dry_run_the_prompt_and_the_job_show_the_same_effects() {
    let cluster = cluster_with_web1();
    cluster.ok("instance snapshot create web1 old");
    cluster.script(1, DESTROY, "10-allow", "true");
    let effects =
        ["remove web1", "destroy disk sda of web1 on node2", "destroy snapshot old of web1 on node2"];
    cluster.ok("hooks explain -- instance remove web1").says(&effects).says(&[DESTROY, "10-allow"]);
    cluster.ok("instance remove --dry-run web1").says(&effects).says(&["would remove web1"]);
    answering(&cluster, "instance remove web1", "n\n").exits(1).says(&effects);
    cluster.ok("instance remove -f web1");
    cluster.ok(&format!("job info {}", cluster.last_job().id)).says(&effects);
}

#[test]
fn the_file_has_the_effective_state_and_the_owner_of_the_data() {
    let cluster = Cluster::up(2);
    cluster.ok("project add pay");
    cluster.ok("instance add -t file -n node2 -s 1M -m 64M -o none --no-start --project pay --tags pci card");
    cluster.ok("instance add -t file -n node2 -s 1M -m 64M -o none --no-start toy");
    let (started, copied) =
        (keep_file(&cluster, "effect-start-pre.d"), keep_file(&cluster, "effect-copy-data-pre.d"));
    cluster.ok("instance start -B memory=128M card");
    assert_eq!(
        (&started()["before"]["memory_mib"], &started()["after"]["memory_mib"]),
        (&64.into(), &128.into())
    );

    cluster.ok("backup export -n node2 card");
    cluster.ok("instance rename toy toy2");
    cluster.ok(&format!("backup restore -f --id {} toy2", cluster.exports()[0].uuid));
    let file = copied();
    let copy = file["effects"].as_array().unwrap().iter().find(|it| it["kind"] == "copy-data").unwrap();
    let (source, destination) = (&copy["source"], &copy["destination"]);
    assert_eq!(
        (&source["instance"], &source["project"], &source["tags"][0]),
        (&"card".into(), &"pay".into(), &"pci".into())
    );
    assert_eq!((&destination["instance"], &destination["project"]), (&"toy2".into(), &"default".into()));
}

#[test]
fn a_rollback_s_scripts_get_the_resulting_address() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t file -s 1M -o none --no-start --ip 192.0.2.10 web1");
    cluster.ok("instance snapshot create web1 old");
    cluster.ok("instance modify --ip 192.0.2.20 web1");
    let log = cluster.dir().join("address");
    cluster.script(
        1,
        "instance-rollback-post.d",
        "10-dns",
        &format!("echo $GANETI_INSTANCE_IP > {}", log.display()),
    );
    cluster.ok("instance snapshot rollback -f web1 old");
    assert_eq!(lines(&cluster, "address"), ["192.0.2.10"]);
}

#[test]
fn the_instance_policy_holds_for_the_parameters_of_one_start() {
    let cluster = cluster_with_web1();
    cluster.ok("cluster modify --specs-mem-size max=256M");
    cluster.gnt("instance start -B memory=512M web1").exits(1).says(&["instance policy", "--ignore-ipolicy"]);
    cluster.ok("instance start -B memory=512M --ignore-ipolicy web1").says(&["warning", "instance policy"]);
}

#[test]
fn verify_warns_of_a_guard_for_the_other_interface_version() {
    let cluster = Cluster::up(1);
    cluster.script(1, "instance-modify-pre.d", "10-limit", "[ \"${GANETI_INSTANCE_MAXMEM:-0}\" -le 1024 ]");
    cluster.ok("cluster verify").says(&["instance-modify-pre.d/10-limit reads GANETI_INSTANCE_MAXMEM"]);
    cluster.ok("cluster modify --hooks-version 2");
    cluster.ok("cluster verify").does_not_say("10-limit");
}
