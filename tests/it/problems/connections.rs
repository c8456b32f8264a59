//! The master's outgoing connections, as docs/reference/outgoing-connections.md describes them.

use std::{fs, process::Command};

use super::receivers::Receivers;
use crate::harness::{
    cluster::{Cluster, run, wrapped},
    tools::not_run,
};

/// Restarts the master in a mount namespace, after these shell commands.
fn restart_master(cluster: &Cluster, setup: &str) {
    cluster.devcluster(&["kill", "master"]).exits(0);
    let (inner, mut command) = (cluster.devcluster_command(&["start", "master"]), Command::new("unshare"));
    command.args(["--mount", "sh", "-c", &format!("set -e; {setup}; exec \"$@\""), "sh"]);
    run(wrapped(command, &inner)).exits(0);
    cluster.ok("node list --live");
}

#[test]
fn a_servers_own_certificate_is_trusted_and_no_other() {
    let cluster = Cluster::up(1);
    let to = Receivers::start(&cluster);
    let (own, ca) = (to.file("own.pem"), to.file("ca.pem"));
    for (name, kind, flags) in [
        ("hook", "webhook", format!("--url https://{}/hook", to.server("own-https"))),
        (
            "mail",
            "mail",
            format!("--server {} --from m@example.org --to mail@example.org", to.server("own-starttls")),
        ),
    ] {
        let secret =
            if kind == "webhook" { format!("--secret-file {}", to.file("secret")) } else { String::new() };
        cluster.ok(&format!("cluster notify add {kind} {name} {flags} --ca-file {ca} {secret}"));
        cluster.gnt(&format!("cluster notify test {name}")).exits(1).says(&["certificate"]);
        assert!(to.got(name).is_empty());
        cluster.ok(&format!("cluster notify modify {name} --ca-file {own}"));
        cluster.ok(&format!("cluster notify test {name}"));
    }
    cluster.ok("cluster notify modify mail --helo vm.example.org");
    cluster.ok("cluster notify test mail");
    let names = Vec::from_iter(to.got("mail").iter().map(|it| it["helo"].as_str().unwrap().to_owned()));
    assert_eq!(names, [format!("[{}]", cluster.address(1)), "vm.example.org".to_owned()]);
}

#[test]
fn a_proxy_and_its_exceptions_apply_and_a_silent_address_is_skipped() {
    if !rustix::process::geteuid().is_root() {
        return not_run("another /etc/hosts for the master: this needs root");
    }
    let cluster = Cluster::up(1);
    let to = Receivers::start(&cluster);
    // The receivers keep their ports on ::1 silent, and that address is tried first.
    fs::write(to.file("hosts"), "::1 chat.corp.test\n127.0.0.1 chat.corp.test\n").unwrap();
    let (hosts, proxy) = (to.file("hosts"), to.server("http"));
    let variables = format!("HTTPS_PROXY=http://{proxy} NO_PROXY='other.test, corp.test'");
    let setup = "unset http_proxy https_proxy all_proxy no_proxy HTTP_PROXY ALL_PROXY";
    restart_master(&cluster, &format!("mount --bind {hosts} /etc/hosts; {setup}; export {variables}"));
    let named = |mode| to.server(mode).replace("127.0.0.1", "chat.corp.test");
    for (name, host) in
        [("direct", named("http")), ("proxied", "ann%40example.org:a%3Db@far.test".to_owned())]
    {
        cluster.ok(&format!("cluster notify add heartbeat {name} --url http://{host}/{name}"));
        cluster.ok(&format!("cluster notify test {name}"));
    }
    assert_eq!(to.got("direct")[0]["path"], "/direct");
    let proxied = &to.got("proxied")[0];
    assert!(
        proxied["path"] == "http://far.test/proxied" && proxied["login"] == "ann@example.org:a=b",
        "{proxied}"
    );
    let server = named("none");
    cluster.ok(&format!(
        "cluster notify add mail mail --tls none --server {server} --from m@example.org --to mail@example.org"
    ));
    cluster.ok("cluster notify test mail");
    assert_eq!(to.got("mail").len(), 1);
}
