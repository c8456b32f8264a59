//! Tokens and Unix users, on the master and by way of a standby.

use std::{fs, os::unix::fs::PermissionsExt, process::Command};

use tonic::Code;

use super::{ADD, Member, raw::Port};
use crate::harness::cluster::{Cluster, run};

#[test]
fn every_kind_of_revocation_ends_an_open_stream() {
    let cluster = Cluster::up(1);
    cluster.ok("project add blue");
    let port = Port::of(&cluster);
    for (user, line, code) in [
        ("a", "token remove a ci", Code::Unauthenticated),
        ("b", "user remove -f b", Code::Unauthenticated),
        ("c", "grant remove --user c --project blue", Code::PermissionDenied),
        ("d", "grant add --user d --project blue --role reader", Code::PermissionDenied),
    ] {
        let token = Member::new(&cluster, user, "--project blue --role operator").token;
        let mut changes = port.open(&token, "/muster.v1.QueryService/WatchCluster", Vec::new()).unwrap();
        cluster.ok(line);
        let mut answers = std::iter::from_fn(|| port.next(&mut changes).transpose());
        assert_eq!(answers.find_map(Result::err).unwrap().code(), code, "{line}");
    }
    cluster.ok("cluster queue drain");
    cluster.ok("token remove d ci");
    cluster.ok("cluster queue undrain");
    let token = cluster.ok("token add d short --expires 1s").stdout;
    crate::harness::cluster::wait_for("its expiry", || {
        port.call(token.trim(), "/muster.v1.QueryService/GetCluster", Vec::new())
            .1
            .contains("d/short expired at")
    });
}

#[test]
fn a_token_has_its_own_rights_on_a_standby_and_over_tls() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "3"]);
    let team = Member::team(&cluster, "blue", "");
    cluster.ok(&format!("{ADD} foreign"));
    let ca = cluster.dir().join("ca.pem");
    fs::write(&ca, cluster.info().ca_pem).unwrap();
    let standby = cluster.socket().display().to_string().replace("node1", "node2");
    let candidates = [3, 2, 1].map(|node| format!("{}:1810", cluster.address(node))).join(",");
    for (name, variable, value, address) in
        [("web1", "MUSTER_SOCKET", standby, "node2"), ("web2", "MUSTER_MASTER", candidates, "127.")]
    {
        let gnt = |line: &str| {
            let mut command = team.command(line);
            command.env(variable, &value).env("MUSTER_CA", &ca);
            run(command)
        };
        gnt(&format!("{ADD} {name}")).exits(0);
        let job = cluster.last_job();
        let caller = job.caller.unwrap();
        assert_eq!(
            [job.user, job.project, caller.role, caller.gateway],
            ["token:blue/ci", "blue", "operator", ""]
        );
        assert!(caller.address.starts_with(address), "{}", caller.address);
        gnt("instance list").exits(0).says(&[name]).does_not_say("foreign");
        gnt("token add blue wider").exits(1).says(&["role admin"]);
    }
    run(Member { token: String::new(), ..team }.command("instance list"))
        .exits(2)
        .says(&["MUSTER_TOKEN holds no API token"]);
}

#[test]
fn a_unix_group_has_grants_and_the_kernel_names_the_login_user() {
    if !rustix::process::geteuid().is_root() || !run(with_login_user("true")).stderr.is_empty() {
        return crate::harness::tools::not_run(
            "another login user: this needs root and a kernel with auditing",
        );
    }
    let cluster = Cluster::with(&["--nodes", "2", "--masters", "2"]);
    cluster.ok("project add blue");
    let program = cluster.dir().join("gnt");
    fs::copy(crate::harness::cluster::devcluster_program().with_file_name("gnt"), &program).unwrap();
    for node in [1, 2] {
        let socket = cluster.node_dir(node).join("run/master.sock");
        for (path, mode) in socket.ancestors().zip([0o666, 0o755, 0o755, 0o755]) {
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
        }
        let gnt = |line: &str| {
            let mut command = with_login_user(&format!(
                "setpriv --reuid=65534 --regid=65534 --groups=3 {} {line}",
                program.display()
            ));
            command.env("MUSTER_SOCKET", &socket).env("SUDO_USER", "forged");
            run(command)
        };
        gnt("instance list").exits(1).says(&["user nobody has no role"]);
        cluster.ok("grant add --group local:sys --project blue --role operator");
        gnt(&format!("{ADD} web{node}")).exits(0);
        let caller = cluster.last_job().caller.unwrap();
        assert_eq!(
            [caller.kind, caller.name, caller.login_user, caller.address],
            ["local", "nobody", "daemon", &format!("node{node}")]
        );
        cluster.ok("grant remove --group local:sys --project blue");
    }
}

/// Runs a command as PAM would after a login of the user `daemon`.
fn with_login_user(line: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("printf 1 > /proc/self/loginuid && exec {line}")]);
    command
}
