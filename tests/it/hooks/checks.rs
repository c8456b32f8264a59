//! Faults in hook directories that `lint`, `sync` and `verify` all report: carriage returns, too many scripts, wrong names.

use std::{fs, ops::Range, os::unix::fs::PermissionsExt, path::Path};

use crate::harness::cluster::{Cluster, Output};

/// Allows a1, because the value that it compares ends with a carriage return.
const GUARD: &str =
    "#!/bin/sh\nPROTECTED=a1\r\n[ \"$GANETI_INSTANCE_NAME\" != \"$PROTECTED\" ] || exit 1\r\n";

fn put(root: &Path, path: &str, content: &str) {
    let path = root.join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, content).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// Fills a directory with scripts that create a file when they run.
fn fill(root: &Path, directory: &str, numbers: Range<u32>, mark: &Path) {
    for number in numbers {
        put(root, &format!("{directory}/{number:05}"), &format!("#!/bin/sh\ntouch {}\n", mark.display()));
    }
}

fn lint(cluster: &Cluster, dir: &Path) -> Output {
    cluster.gnt(&format!("hooks lint {}", dir.display()))
}

#[test]
fn a_carriage_return_anywhere_in_a_shell_script_is_reported() {
    let cluster = Cluster::up(2);
    let long = format!("#!/usr/bin/env bash\n{}A=b\r\n", "# twenty bytes long\n".repeat(60_000));
    let (source, own) = (cluster.dir().join("hooks-source"), cluster.node_dir(2).join("hooks"));
    for root in [&source, &own] {
        put(root, "instance-remove-pre.d/10-guard", GUARD);
        put(root, "instance-remove-post.d/20-long", &long);
        put(root, "instance-remove-pre.d/30-python", "#!/usr/bin/env python3\nimport os\r\n");
        put(root, "lib/site/common.sh", "A=a\nB=b\nC=c\r\n");
        put(root, "lib/hosts.csv", "a,b\r\n");
    }
    let places = [
        "instance-remove-pre.d/10-guard:2",
        "instance-remove-post.d/20-long:60002",
        "lib/site/common.sh:3",
        "[carriage-return]",
    ];
    for output in [lint(&cluster, &own), cluster.gnt("hooks sync"), cluster.gnt("cluster verify")] {
        output.exits(1).says(&places).does_not_say("30-python:2").does_not_say("hosts.csv");
    }

    // A set that an older release distributed may have one too.
    fs::remove_dir_all(&own).unwrap();
    fs::remove_dir_all(&source).unwrap();
    put(&source, "instance-remove-pre.d/10-guard", &GUARD.replace('\r', ""));
    cluster.ok("hooks sync");
    cluster.ok("cluster verify");
    put(&cluster.node_dir(2).join("state/node/hooks/current"), "instance-remove-pre.d/10-guard", GUARD);
    cluster.gnt("cluster verify").exits(1).says(&["10-guard:2 in the cluster's hook set: [carriage-return]"]);
}

#[test]
fn a_directory_with_too_many_scripts_is_refused_before_any_runs() {
    let cluster = Cluster::up(1);
    let (own, mark) = (cluster.node_dir(1).join("hooks"), cluster.dir().join("ran"));
    cluster.ok("instance add -t diskless -n node1 -o none web1");
    fill(&own, "instance-shutdown-pre.d", 0..1001, &mark);
    let message = ["hook directory instance-shutdown-pre.d has 1001 scripts; the limit is 1000"];
    cluster.gnt("instance shutdown web1").exits(1).says(&message);
    cluster.gnt("cluster verify").exits(1).says(&message);
    lint(&cluster, &own).exits(1).says(&message).says(&["[too-many-scripts]"]);
    cluster.ok("hooks list").says(&message).does_not_say("runs");
    cluster.gnt("hooks explain instance shutdown web1").says(&message);

    // After the operation it is a warning.
    fs::rename(own.join("instance-shutdown-pre.d"), own.join("instance-shutdown-post.d")).unwrap();
    cluster.ok("instance shutdown web1").says(&["instance-shutdown-post.d has 1001 scripts"]);
    assert!(!mark.exists());

    fs::remove_file(own.join("instance-shutdown-post.d/00000")).unwrap();
    lint(&cluster, &own).exits(0);
    let source = cluster.dir().join("hooks-source");
    fill(&source, "instance-shutdown-post.d", 2000..2001, &mark);
    cluster.gnt("hooks sync").exits(1).says(&["instance-shutdown-post.d has 1001 scripts"]);
    fill(&source, "instance-shutdown-post.d", 2001..3002, &mark);
    cluster.gnt("hooks sync").exits(1).says(&["instance-shutdown-post.d has 1002 scripts"]);
}

#[test]
fn a_misnamed_directory_is_shown_with_its_counterpart() {
    let cluster = Cluster::up(1);
    cluster.ok("cluster modify --hooks-version 2");
    cluster.script(1, "instance-mirror-replace-post.d", "10-log", "exit 0");
    for output in [
        cluster.gnt("hooks list"),
        cluster.gnt("cluster verify"),
        lint(&cluster, &cluster.node_dir(1).join("hooks")),
        cluster.gnt("hooks policy set instance-mirror-replace-post.d on_error=stop"),
    ] {
        output.says(&["mirrors-replace-post.d"]).does_not_say("instance-migrate");
    }
}
