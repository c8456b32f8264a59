//! Setting a cluster up: units, detected addresses, and adding several hosts at once.

use std::{fs, process::Command};

use crate::harness::cluster::{Cluster, Output, devcluster_program, run};

/// Runs a script beside a master and a node daemon that have no configured address, on a host whose interface has `addresses`.
fn on_host(addresses: &str, script: &str) -> Output {
    let dir = tempfile::Builder::new().prefix("muster-").tempdir_in("/tmp").unwrap();
    let keys = ["state", "run", "storage", "os", "export", "hooks"];
    let keys = keys.map(|key| format!("{key}_dir = '{}/{key}'\n", dir.path().display()));
    fs::write(dir.path().join("conf"), keys.concat() + "name = 'node1'").unwrap();
    let script = format!(
        "ip link set lo up
        ip link add eth0 up type veth peer eth1; ip link set eth1 up
        for address in {addresses}; do ip address add $address/24 dev eth0; done
        ip link add idle0 type bridge; ip address add 198.51.100.1/24 dev idle0
        export PATH={}:$PATH MUSTER_SOCKET=$PWD/run/master.sock
        start() {{
            muster-masterd --config conf 2>>log & master=$!
            timeout 50 sh -c 'until [ -S run/node.sock ] && gnt job list; do sleep 0.1; done' >/dev/null 2>&1
        }}
        timeout 50 sh -c 'until ip link show eth0 | grep -q state.UP; do sleep 0.1; done'
        muster-noded --config conf 2>>log &
        start
        {script}",
        devcluster_program().parent().unwrap().display()
    );
    let mut command = Command::new("unshare");
    if !rustix::process::geteuid().is_root() {
        command.arg("--map-root-user");
    }
    command.args(["--net", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-ec", &script]);
    command.current_dir(dir.path());
    run(command).exits(0)
}

#[test]
fn the_only_address_is_detected_and_kept() {
    let script = "gnt cluster init --hypervisor fake prod; gnt node token create
        ip address add 10.0.0.1/24 dev eth0
        kill $master; wait $master; muster-masterd --config conf --accept-loss; start
        gnt node token create; gnt node list --no-headers -o pip
        openssl s_client -connect 192.0.2.1:1810 </dev/null 2>/dev/null | openssl x509 -noout -ext subjectAltName";
    let output = on_host("192.0.2.1", script).says(&["IP Address:192.0.2.1"]).does_not_say("10.0.0.1");
    assert_eq!(output.stdout.matches("muster1:192.0.2.1:1810:").count(), 2, "{output}");
}

#[test]
fn init_asks_for_an_ambiguous_address_and_checks_it() {
    let script = "init='gnt cluster init --hypervisor fake prod'
        for flag in '' --address=192.0.2.9 --address=2001:db8::1; do if $init $flag; then exit 1; fi; done
        cp conf old; sed -i s/node1/renamed/ conf; if $init --address 10.0.0.1; then exit 1; fi
        { cat old; printf '\\nadvertise = \"10.0.0.1\"'; } >conf; if $init; then exit 1; fi; mv old conf
        $init --address 10.0.0.1; gnt node token create";
    on_host("192.0.2.1 10.0.0.1", script).says(&[
        "this host has several addresses: 10.0.0.1 (eth0), 192.0.2.1 (eth0); name the address",
        "cannot use the address 192.0.2.9: this host does not have it",
        "cannot use the IPv6 address 2001:db8::1",
        "this host's name has changed from node1 to renamed; first run systemctl restart",
        "`listen` or `advertise` has changed in conf",
        "muster1:10.0.0.1:1810:",
    ]);
}

#[test]
fn one_command_adds_several_hosts_as_candidates() {
    let cluster = Cluster::with(&["--nodes", "4", "--masters", "4", "--bare"]);
    let other = cluster.gnt("cluster init --hypervisor fake --address 192.0.2.9 prod");
    other.exits(1).says(&["masterd.toml sets", &cluster.address(1)]);
    cluster.ok("cluster init --hypervisor fake prod");
    let token = cluster.ok("node token create");
    let secret = token.stdout.trim_end();
    assert!(secret.starts_with("muster1:") && !secret.contains(char::is_whitespace), "{token}");
    assert!(token.stderr.contains("muster-noded join") && !token.stderr.contains(secret), "{token}");
    (2..=4).for_each(|node| drop(cluster.join(node)));

    cluster.gnt("node add node2 node3 node2").exits(2).says(&["node2 is named twice"]);
    cluster.gnt("node add -s 192.0.2.9 node2 node3").exits(2).says(&["cannot share the address 192.0.2.9"]);
    cluster.ok("node add --dry-run --master-candidate yes node2 node3");
    cluster.script(1, "node-add-pre.d", "deny", r#"[ "$GANETI_NODE_NAME" != node3 ]"#);
    cluster
        .gnt("node add --master-candidate yes node2 node3 node4")
        .exits(1)
        .says(&["node3: denied by hooks"]);
    let nodes = cluster.ok("node list --no-headers --separator=, -o name,master_candidate");
    assert_eq!(nodes.stdout, "node1,Y\nnode2,Y\nnode4,Y\n");
    cluster.ok("node pending").says(&["node3"]);
}

#[test]
fn units_are_written_below_a_new_relative_directory() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(devcluster_program().with_file_name("gnt"));
    command.args(["systemd", "etc"]).current_dir(dir.path());
    run(command).exits(0);
    assert!(dir.path().join("etc/systemd/system/muster-noded.service").is_file());
}
