//! The policies for freezes, approvals and destinations.

use std::net::TcpListener;

use super::site::{Site, VERSIONS};
use crate::{harness::cluster::wait_for, offsite::vault::has_fuse};

const WEBHOOK: &str = "cluster notify add webhook --secret-file $DIR/secret --url";

/// Returns a port that nobody answers on, and its origin.
fn receiver() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let origin = format!("http://{}", listener.local_addr().unwrap());
    (listener, origin)
}

#[test]
fn a_freeze_stops_all_but_repairs_and_checks() {
    for version in VERSIONS {
        let site = Site::new(2, version);
        let (listener, origin) = receiver();
        site.install("15-freeze");
        site.ok("os add gold $DIR/disk.raw");
        site.add("db", "");
        site.ok("backup export -n node2 --incremental db");
        site.ok("instance add -t diskless -n node2 -o none -B on_failure=restart web");
        site.ok("cluster silence add --code ENODEN1 --for 1d");
        site.ok(&format!("{WEBHOOK} {origin}/ --severity error old"));
        site.write("node1/hooks/freeze", "until Monday\n");
        site.ok("cluster verify").does_not_say("ENODEHOOKS");

        let reason = "Changes are frozen: until Monday";
        site.denies("instance modify -m 256M db", reason);
        site.denies("backup restore -f db", reason);
        site.denies("backup drill db", reason);
        site.denies(&format!("{WEBHOOK} {origin}/ new"), reason);
        site.denies("cluster notify modify --severity warning old", reason);
        site.denies("cluster notify test old", reason);
        site.denies("cluster notify remove old", reason);
        site.denies("cluster silence add --code ENODEREACH --for 365d", reason);
        site.denies("cluster silence remove 1", reason);
        assert!(listener.accept().is_err());

        site.crash("web");
        wait_for("the restart", || site.list("job list", "summary,status").contains("START(web):success"));

        site.cluster.devcluster(&["kill", "node1"]).exits(0);
        let reason = "global-pre.d has scripts that must run";
        site.denies("instance reinstall -f -o gold db", reason);
        site.denies("backup remove -f --all db", reason);
        site.denies("cluster silence add --code ENODEREACH --for 365d", reason);
    }
}

#[test]
fn no_data_is_lost_without_a_second_person() {
    for version in VERSIONS {
        let site = Site::new(2, version);
        site.ok("os add gold $DIR/disk.raw");
        let (ann, token) = (site.operator("ann", ""), site.operator("bob", ""));
        site.add("db", "");
        site.ok("instance modify --disk add:size=1M db");
        site.ok("instance snapshot create db first");
        site.ok("backup export -n node2 --incremental db");
        site.install("30-second-person");
        site.ok("hooks policy set effect-destroy-data-pre.d defer=on defer_interval=1h");
        site.ok("instance modify -m 256M db");

        let before = site.state();
        for line in [
            "instance remove -f db",
            "instance modify -f --disk 1:remove db",
            "instance reinstall -f -o gold db",
            "instance snapshot rollback -f db first",
            "instance snapshot remove -f db first",
            "backup restore -f db",
            "backup remove -f --all db",
            "backup export -n node2 --incremental --keep 1 db",
        ] {
            let id = site.cluster.submit(line);
            let retry_ms = site.deferred(id, 0);
            site.ok(&format!("job retry {id}"));
            let retry_ms = site.deferred(id, retry_ms);
            // The submitter has made this token.
            site.ok_with_token(&token, &format!("job retry {id}"));
            site.deferred(id, retry_ms);
            site.ok_with_token(&token, &format!("job cancel {id}"));
            site.cluster.job_end(id);
            assert_eq!(site.state(), before, "{line}");
        }
        let id = site.submit(&ann, "instance remove -f db");
        site.deferred(id, 0);
        site.ok_with_token(&token, &format!("job retry {id}"));
        site.ok(&format!("job wait {id}"));
        assert_eq!(site.list("instance list", "name"), "");
    }
}

#[test]
fn only_approved_destinations_get_data() {
    if !has_fuse() {
        return;
    }
    for version in VERSIONS {
        let site = Site::new(2, version);
        let (_approved_listener, approved) = receiver();
        let (listener, other) = receiver();
        site.ok(&format!("{WEBHOOK} {other}/ old"));
        site.install("62-approved-destinations");
        site.write("node1/hooks/destinations", &format!("$DIR/vault\r\n {approved} \n#{other}\n"));
        site.add_vault();
        site.ok(&format!("{WEBHOOK} {approved}/muster tickets"));

        let reason = "is not an approved destination";
        site.denies(&format!("{WEBHOOK} {other}/ new"), reason);
        site.denies(&format!("cluster notify add heartbeat --url {other}/ new"), reason);
        site.denies(&format!("cluster notify modify --url {other}/ tickets"), reason);
        site.denies("cluster notify test old", reason);
        let server = listener.local_addr().unwrap();
        let mail = "cluster notify add mail --tls none --from a@example.org --to b@example.org";
        site.denies(&format!("{mail} --server {server} new"), reason);
        assert!(listener.accept().is_err());
        site.denies("backup remote add --new-key $DIR/vault.key second $DIR/vault2", reason);
        site.denies("backup remote modify --location $DIR/vault2 vault", reason);
        assert!(!site.exists("vault2"));
    }
}

#[test]
fn approved_destinations_let_the_caller_read_files() {
    let site = Site::new(2, "2");
    site.add("web1", "");
    site.ok("backup export -n node2 --incremental web1");
    site.install("62-approved-destinations");
    site.write("node1/hooks/destinations", "https://tickets.example.org\n");
    // It ends the request before a reader boots.
    site.cluster.script(1, "effect-send-offsite-pre.d", "99-stop", "exit 1");
    site.gnt("backup list-files web1").exits(1).says(&["99-stop"]).does_not_say("62-approved-destinations");
}
