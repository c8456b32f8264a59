//! The example hooks in `deploy/examples/hooks`, each run as a node daemon runs it, and installed in a cluster.

use std::fs;
use std::path::Path;
use std::process::Command;

use muster_proto::v1::JobStatus;
use serde_json::json;

use crate::{
    harness::cluster::{Cluster, Output, run, wait_for},
    web::{pages, serve},
};

pub(crate) fn install(hooks: &Path) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/examples/hooks/install.sh");
    let mut command = Command::new(script);
    command.arg(hooks);
    run(command).exits(0);
}

/// Runs an installed script with a cleared environment.
fn hook(hooks: &Path, entry: &str, version: &str, more: &[(&str, &str)]) -> Output {
    let mut command = Command::new(hooks.join(entry));
    command.env_clear().env("PATH", "/sbin:/bin:/usr/sbin:/usr/bin").current_dir("/");
    command.env("GANETI_HOOKS_VERSION", version).env("GANETI_HOST_NAME", "node1");
    for (name, value) in more {
        command.env(format!("GANETI_{name}"), value);
    }
    run(command)
}

/// Writes the operation file of a job that creates an instance, and returns its path.
pub(crate) fn creation_file(dir: &Path, instance: &str) -> String {
    let path = dir.join("operation.json");
    let effect = format!(r#"{{"kind":"create","text":"create it","instance":"{instance}"}}"#);
    fs::write(&path, format!(r#"{{"version":1,"effects":[{effect}]}}"#)).unwrap();
    path.display().to_string()
}

#[test]
fn the_allow_list_allows_what_it_names() {
    let dir = tempfile::tempdir().unwrap();
    install(dir.path());
    let entry = "effect-create-pre.d/10-allow-list";
    // List, instance, exit code.
    let table = [
        (None, "db1", 0),
        (Some(""), "db1", 1),
        (Some("web1\ndb1\n"), "db1", 0),
        (Some("web1\ndb1"), "db1", 0),
        (Some("# db1\n\nweb*\n"), "db1", 1),
        (Some("# db1\n\nweb*\n"), "web17", 0),
        (Some("web\n"), "web17", 1),
    ];
    for (list, instance, code) in table {
        let file = dir.path().join("allowed-instances");
        match list {
            Some(text) => fs::write(file, text).unwrap(),
            None => assert!(!file.exists()),
        }
        let output =
            hook(dir.path(), entry, "1", &[("OPERATION_PATH", &creation_file(dir.path(), instance))]);
        assert_eq!(output.status.code(), Some(code), "{list:?} {instance}: {output}");
        assert!(code == 0 || output.stdout.contains(instance), "{output}");
    }
    let path = creation_file(dir.path(), "web");
    for unknown in [fs::read_to_string(&path).unwrap().replace(":1,", ":2,"), String::new()] {
        fs::write(&path, unknown).unwrap();
        hook(dir.path(), entry, "1", &[("OPERATION_PATH", &path)])
            .exits(1)
            .says(&["Cannot find the new name"]);
    }
}

#[test]
fn the_maintenance_window_opens_and_closes() {
    let dir = tempfile::tempdir().unwrap();
    install(dir.path());
    // Windows, exit code whatever the time is.
    let table = [
        (None, 0),
        (Some("# none\n"), 75),
        (Some("1-7 0000-2400\n"), 0),
        (Some("1-3 0000-2400\n4-7 0000-2400"), 0),
        (Some("1-7 0000-0000\n"), 75),
        (Some("1-7 0000-0815\n1-7 0815-2400\n"), 0),
    ];
    for (windows, code) in table {
        let file = dir.path().join("maintenance-windows");
        match windows {
            Some(text) => fs::write(file, text).unwrap(),
            None => assert!(!file.exists()),
        }
        for (version, directory) in [
            ("1", "instance-shutdown"),
            ("1", "instance-failover"),
            ("1", "instance-remove"),
            ("1", "mirror-replace"),
            ("2", "instance-stop"),
            ("2", "instance-failover"),
            ("2", "instance-remove"),
            ("2", "instance-reboot"),
            ("2", "instance-reinstall"),
            ("2", "instance-move"),
            ("2", "mirrors-replace"),
        ] {
            let about = [("OP_ID", "OP_INSTANCE_SHUTDOWN"), ("OP_TARGET", "web1")];
            let output =
                hook(dir.path(), &format!("{directory}-pre.d/20-maintenance-window"), version, &about);
            assert_eq!(output.status.code(), Some(code), "{windows:?}: {output}");
        }
    }
}

#[test]
fn the_maintenance_window_lets_repairs_through() {
    let dir = tempfile::tempdir().unwrap();
    install(dir.path());
    let entry = "instance-failover-pre.d/20-maintenance-window";
    for (windows, code) in [("# none\n", 75), ("invalid\n", 1)] {
        fs::write(dir.path().join("maintenance-windows"), windows).unwrap();
        let about = |repair| [("OP_ID", "OP_INSTANCE_FAILOVER"), ("OP_TARGET", "web1"), ("REPAIR", repair)];
        hook(dir.path(), entry, "1", &about("False")).exits(code);
        hook(dir.path(), entry, "1", &about("True")).exits(0);
    }
    // It does not guess in a version that it does not know.
    hook(dir.path(), entry, "3", &[]).exits(1).says(&["version 3"]);
}

#[test]
fn the_audit_log_is_one_line_for_each_operation() {
    let dir = tempfile::tempdir().unwrap();
    install(dir.path());
    let about = [
        ("JOB_ID", "12"),
        ("OP_ID", "OP_NODE_ADD"),
        ("OP_TARGET", "node4"),
        ("JOB_USER", "root"),
        ("JOB_REASON", "two\nlines"),
        ("JOB_ENDED", "2026-12-01T10:00:00Z"),
        ("POST_STATUS", "error"),
    ];
    for _ in 0..2 {
        hook(dir.path(), "global-post.d/90-audit-log", "1", &about).exits(0);
    }
    let log = fs::read_to_string(dir.path().join("audit.log")).unwrap();
    let lines: Vec<&str> = log.lines().collect();
    assert_eq!(lines.len(), 2, "{log}");
    let end = " job=12 op=OP_NODE_ADD target=node4 status=error by=root reason=\"two lines\"";
    assert!(lines.iter().all(|line| line.ends_with(end)), "{log}");
}

#[test]
fn a_cluster_runs_them() {
    let cluster = Cluster::up(2);
    for node in 1..=2 {
        install(&cluster.node_dir(node).join("hooks"));
    }
    fs::write(cluster.node_dir(1).join("hooks/allowed-instances"), "web*\n").unwrap();
    cluster.gnt("instance add -t diskless -n node2 -o none db1").exits(1).says(&[
        "10-allow-list",
        "db1",
        "node1",
    ]);
    cluster.ok("instance add -t diskless -n node2 -o none --reason first web1");
    let log = || fs::read_to_string(cluster.node_dir(1).join("hooks/audit.log")).unwrap_or_default();
    wait_for("the job is told", || log().contains("target=web1"));
    assert!(log().contains("op=OP_INSTANCE_ADD target=db1 status=error"), "{}", log());
    assert!(log().contains("op=OP_INSTANCE_ADD target=web1 status=success"), "{}", log());
    assert!(!log().contains("dry_run"), "{}", log());
    cluster.ok("instance remove --dry-run --reason check web1");
    assert!(log().ends_with("reason=\"check\" dry_run=yes\n"), "{}", log());
    // Scripts of both versions are there on purpose.
    cluster.ok("cluster verify").does_not_say("ENODEHOOKS");
    cluster.ok("cluster modify --hooks-version 2");
    cluster.ok("cluster verify").does_not_say("ENODEHOOKS");
    cluster.gnt("instance add -t diskless -n node2 -o none db1").exits(1).says(&["10-allow-list", "db1"]);
    fs::write(cluster.node_dir(1).join("hooks/maintenance-windows"), "# none\n").unwrap();
    cluster.gnt("instance stop web1").exits(1).says(&["20-maintenance-window"]);
    let hooks = cluster.ok("hooks list");
    hooks.says(&["10-allow-list", "20-maintenance-window", "90-audit-log", "node2"]);
    // Without the guards of this version those of the other one are missed: one finding, an error.
    for directory in ["instance-stop-pre.d", "mirrors-replace-pre.d"] {
        fs::remove_dir_all(cluster.node_dir(2).join("hooks").join(directory)).unwrap();
    }
    let verified = cluster.gnt("cluster verify").exits(1).says(&[
        "error: node node2: ENODEHOOKS: has scripts that do not run: their directories (instance-shutdown-pre.d, \
         mirror-replace-pre.d) belong to version 1 of the hook interface, and the cluster uses version 2",
        "gnt-cluster modify --hooks-version 1",
    ]);
    assert_eq!(verified.stdout.matches("ENODEHOOKS").count(), 1, "{verified}");
}

#[test]
fn a_job_waits_for_the_maintenance_window_to_open() {
    let cluster = Cluster::up(1);
    install(&cluster.node_dir(1).join("hooks"));
    cluster.ok("instance add -t diskless -n node1 -o none web1");
    let windows = cluster.node_dir(1).join("hooks/maintenance-windows");
    fs::write(&windows, "# none\n").unwrap();
    cluster.ok("hooks policy set instance-shutdown-pre.d defer=on defer_interval=1s defer_deadline=7d");
    let id = cluster.submit("instance shutdown web1");
    wait_for("the deferral", || cluster.job(id).waiting_for.contains("no maintenance window is open"));
    fs::write(&windows, "* 0-24\n").unwrap();
    assert_eq!(cluster.job_end(id).status(), JobStatus::Success);
}

#[test]
fn a_second_person_approves_in_the_console_and_the_submitter_cannot() {
    let cluster = Cluster::up(1);
    let mut copy = Command::new("install");
    copy.args(["-D", "-t"]).arg(cluster.node_dir(1).join("hooks/instance-remove-pre.d"));
    copy.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/examples/hooks/30-second-person"));
    run(copy).exits(0);
    cluster.ok("hooks policy set instance-remove-pre.d defer=on defer_interval=1h defer_deadline=3d");
    cluster.ok("instance add -t diskless -n node1 -o none --no-start web1");
    let id = cluster.submit("instance remove -f web1");
    let retry_ms = || {
        Some(cluster.job(id))
            .filter(|job| job.phase == "deferred")
            .and_then(|job| Some(job.deferral?.retry_ms))
    };
    wait_for("the deferral", || retry_ms().is_some());
    let first = retry_ms();
    cluster.ok(&format!("job retry {id}"));
    wait_for("the next deferral", || retry_ms() > first);

    let web = serve(&cluster, "");
    let (page, retry) =
        (json!([format!("/console/jobs/{id}")]), json!([format!("/console/jobs/{id}/retry"), {"x": "1"}]));
    let of_reader = pages(&web, "reader", &[json!(["/console/jobs"]), page.clone(), retry.clone()]);
    assert!(of_reader[..2].iter().all(|(_, text)| text.contains("needs the approval")), "{of_reader:?}");
    assert!(!of_reader[1].1.contains("Retry now") && of_reader[2].0 == 403, "{of_reader:?}");
    let of_writer = pages(&web, "writer", &[page, retry]);
    assert!(of_writer[0].1.contains("Retry now") && of_writer[1].0 == 303, "{of_writer:?}");
    assert_eq!(cluster.job_end(id).status(), JobStatus::Success);
    cluster.ok(&format!("job info {id}")).says(&["retry requested by writer via"]);
}
