//! A cluster with the network `lan` on a bridge, and SSH access to its guests.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use crate::harness::{
    cluster::{Cluster, Output, run, start, wait_until},
    guests,
    tools::not_run,
};

/// Under TCG, building the guest or booting it takes a minute on an idle machine.
pub(super) const SLOW_LIMIT: Duration = Duration::from_secs(600);
const BRIDGE: &str =
    "ip link set lo up; ip link add br0 type bridge; ip address add 192.0.2.1/24 dev br0; ip link set br0 up";

pub(super) fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("guest").join(name)
}

/// Returns the directory of the guest's files, which are built if necessary; `None` without root.
pub(super) fn guest_files() -> Option<PathBuf> {
    if !rustix::process::geteuid().is_root() {
        not_run("a full Debian guest: this needs root");
        return None;
    }
    start(Command::new(script("debian.sh")), "").finish_within(SLOW_LIMIT).exits(0);
    Some(Path::new(env!("CARGO_MANIFEST_DIR")).join(".cache/debian"))
}

/// Starts a cluster with the default settings. `wrapper` is a program that its daemons are started through.
pub(super) fn cluster(nodes: u32, wrapper: Option<&Path>, args: &[&str]) -> Cluster {
    let count = nodes.to_string();
    let args = [&["--nodes", &count, "--hypervisor", "qemu"], args].concat();
    let wrap = wrapper.map(|program| format!("; set -- '{}' \"$@\"", program.display())).unwrap_or_default();
    let cluster = Cluster::isolated(&args, &["--mount", "--net"], &format!("{BRIDGE}{wrap}"), |_| {});
    cluster.ok("cluster modify --accel tcg");
    cluster.ok("network add --network 192.0.2.0/24 --gateway 192.0.2.1 --dns 192.0.2.1 lan");
    cluster.ok("network connect -N mode=bridged,link=br0 lan default");
    let mut keygen = Command::new("ssh-keygen");
    keygen.args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(cluster.dir().join("id_ed25519"));
    run(keygen).exits(0);
    cluster
}

/// Runs `gnt` with a command that may take minutes.
#[track_caller]
pub(super) fn slowly(cluster: &Cluster, line: &str) -> Output {
    cluster.begin(line).finish_within(SLOW_LIMIT).exits(0)
}

/// Returns the command that runs a shell line in a guest. It fails if the instance's host key has changed.
pub(super) fn ssh(cluster: &Cluster, instance: &str, line: &str) -> Command {
    ssh_with_key(cluster, "id_ed25519", instance, line)
}

/// Likewise, with the private key of this name in the cluster's directory.
pub(super) fn ssh_with_key(cluster: &Cluster, key: &str, instance: &str, line: &str) -> Command {
    let master = fs::read_to_string(cluster.dir().join("master/masterd.pid")).unwrap();
    let mut command = Command::new("nsenter");
    command
        .args(["--target", master.trim(), "--net", "ssh", "-F", "none", "-i"])
        .arg(cluster.dir().join(key));
    let known_hosts = format!("UserKnownHostsFile={}/known_hosts", cluster.dir().display());
    let info = cluster.instance(instance);
    for option in [
        "BatchMode=yes",
        "IdentitiesOnly=yes",
        "ConnectTimeout=30",
        "StrictHostKeyChecking=accept-new",
        &known_hosts,
        &format!("HostKeyAlias={}", info.uuid),
    ] {
        command.args(["-o", option]);
    }
    command.arg(format!("debian@{}", info.ip.unwrap())).arg(line);
    command
}

/// Runs a shell line in a guest, and returns its output.
#[track_caller]
pub(super) fn in_guest(cluster: &Cluster, instance: &str, line: &str) -> String {
    run(ssh(cluster, instance, line)).exits(0).stdout.trim().to_owned()
}

/// Waits until the guest's present process on a node has written a text to its serial port.
#[track_caller]
pub(super) fn console_says(cluster: &Cluster, node: u32, instance: &str, text: &str) {
    let path = guests::folder(cluster, node, instance).join("console.log");
    let log = || String::from_utf8_lossy(&fs::read(&path).unwrap_or_default()).into_owned();
    assert!(wait_until(SLOW_LIMIT, || log().contains(text)), "{instance} does not say {text:?}: {}", log());
}

/// Waits until cloud-init has finished, and checks that it reports no error.
#[track_caller]
pub(super) fn booted(cluster: &Cluster, node: u32, instance: &str) {
    console_says(cluster, node, instance, "Datasource DataSourceNoCloud");
    let result = in_guest(cluster, instance, "until cat /run/cloud-init/result.json; do sleep 1; done");
    let result: serde_json::Value = serde_json::from_str(&result).unwrap();
    assert_eq!(result["v1"]["errors"], serde_json::json!([]), "{result}");
}
