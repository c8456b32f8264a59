//! The example hooks that depend on the caller.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::json;

use super::{EMPTY_LOG, Holder, certificate};
use crate::harness::cluster::{Cluster, run, wait_for};

fn example(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/examples/hooks").join(name)
}

fn install(cluster: &Cluster, directory: &str, name: &str) {
    cluster.script(1, directory, name, &fs::read_to_string(example(name)).unwrap());
}

#[test]
fn a_certificate_named_root_does_not_pass_for_root() {
    let cluster = Cluster::up(1);
    install(&cluster, "instance-console-pre.d", "40-console-users");
    install(&cluster, "global-post.d", "90-audit-log");
    let (root, hooks) = (certificate(&cluster, "root", ""), cluster.node_dir(1).join("hooks"));
    cluster.ok(&format!("instance add -t diskless -o none web1 {root}"));
    let log = fs::read_to_string(hooks.join("audit.log")).unwrap();
    assert!(
        log.contains("by=root caller=certificate:root from=127.") && log.contains("project=default"),
        "{log}"
    );
    cluster.gnt(&format!("instance console web1 {root}")).exits(1).says(&["certificate:root is not listed"]);
    cluster.gnt(&format!("instance console --log web1 {root}")).says(EMPTY_LOG);
    fs::write(hooks.join("console-users"), "\u{feff} oidc:ann # on call\r\n#oidc:bob\r\noidc:carol").unwrap();
    for (kind, name, code) in [
        ("local", "root", 0),
        ("oidc", "ann", 0),
        ("local", "ann", 1),
        ("oidc", "bob", 1),
        ("oidc", "carol", 0),
        ("oidc", "car", 1),
    ] {
        let mut script = Command::new(hooks.join("instance-console-pre.d/40-console-users"));
        script.env("GANETI_HOOKS_VERSION", "2").env("GANETI_CONSOLE_KIND", "screen");
        script.env("GANETI_CALLER_KIND", kind).env("GANETI_CALLER_NAME", name);
        run(script).exits(code);
    }
}

#[test]
fn sudo_and_tokens_do_not_make_a_second_person() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let caller = |(kind, name, login)| json!({"kind": kind, "name": name, "login_user": login});
    for (submitter, approver, code) in [
        (("local", "root", "alice"), ("local", "root", "bob"), 0),
        (("local", "alice", "alice"), ("local", "root", "alice"), 75),
        (("local", "root", ""), ("certificate", "root", ""), 75),
        (("password", "alice", ""), ("token", "alice/ci", ""), 75),
        (("password", "alice", ""), ("token", "bob/ci", ""), 0),
    ] {
        let (job, deferral) =
            (json!({"caller": caller(submitter)}), json!({"retry_callers": [caller(approver)]}));
        fs::write(&file, json!({"version": 1, "job": job, "deferral": deferral}).to_string()).unwrap();
        let mut script = Command::new(example("30-second-person"));
        script.envs(["HOOKS_VERSION", "JOB_USER", "JOB_ID"].map(|name| (format!("GANETI_{name}"), "1")));
        script.env("GANETI_OPERATION_PATH", file.path());
        assert_eq!(run(script).status.code(), Some(code), "{submitter:?}, {approver:?}");
    }
}

#[test]
fn a_teammate_approves_and_another_token_of_the_submitter_does_not() {
    let cluster = Cluster::up(1);
    let alice = Holder::alice(&cluster);
    cluster.ok("user add bob --groups dev --no-password");
    install(&cluster, "instance-add-pre.d", "30-second-person");
    cluster.ok("hooks policy set instance-add-pre.d defer=on defer_interval=1h");
    let id = alice.ok("instance add -t diskless -o none --submit web1").job();
    let retry_ms =
        || Some(cluster.job(id)).filter(|job| job.phase == "deferred")?.deferral.map(|it| it.retry_ms);
    wait_for("the deferral", || retry_ms().is_some());
    let first = retry_ms();
    Holder::new(&cluster, "alice other").ok(&format!("job retry {id}"));
    wait_for("the next deferral", || retry_ms() > first);
    Holder::new(&cluster, "bob ci").ok(&format!("job retry {id}"));
    alice.ok(&format!("job wait {id}"));
    let id = alice.ok("instance add -t diskless -o none --submit web2").job();
    alice.ok(&format!("job cancel {id}"));
}
