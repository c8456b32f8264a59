//! Connections that pass the record counts at which GnuTLS changes its keys. `tests/guest/rekey.c` makes them come early.

use std::{fs, path::Path, process::Command};

use super::{
    guest::Guest,
    site::{MIRRORED, Site, Variant},
};
use crate::harness::{
    cluster::{Cluster, run},
    guests::folder,
    node_programs::{prefer, restart_node, wrapper},
    python::tests_dir,
    tools::not_run,
};

/// Returns the commands that make a node preload the library into QEMU's programs.
fn preload(cluster: &Cluster) -> String {
    let (library, bin) = (cluster.dir().join("rekey.so"), cluster.dir().join("wrappers"));
    let mut compile = Command::new("cc");
    compile.args(["-shared", "-fPIC", "-o"]).arg(&library).arg(tests_dir().join("guest/rekey.c"));
    run(compile).exits(0);
    for program in ["qemu-system-x86_64", "qemu-storage-daemon"] {
        wrapper(&bin, program, &format!("LD_PRELOAD={} exec /usr/bin/{program} \"$@\"", library.display()));
    }
    prefer(&bin)
}

#[track_caller]
fn assert_passed_points(cluster: &Cluster, node: u32, call: &str) {
    let log = fs::read_to_string(folder(cluster, node, "web1").join("qemu.log")).unwrap();
    assert!(log.matches(&format!("rekey point in {call}")).count() >= 4, "{log}");
}

/// Mirrors and migrates a guest. node2 runs the daemon of a release, if one is given.
pub(super) fn migrate_there_and_back(release: Option<&Path>) {
    if !rustix::process::geteuid().is_root() {
        return not_run("TLS connections with early rekey points: these need root");
    }
    let site = Site::new(if release.is_some() { Variant::Previous } else { Variant::Plain });
    let (cluster, setup) = (&site.cluster, preload(&site.cluster));
    let replace_program =
        |bin: &Path| format!("{setup}; shift; set -- {}/muster-devcluster \"$@\"", bin.display());
    restart_node(cluster, 2, &release.map_or(setup.clone(), replace_program));
    restart_node(cluster, 3, &setup);
    // GnuTLS accepts at most eight key updates in a second.
    cluster.ok("cluster modify -H migration_bandwidth=8");
    let mut guest = site.add_guest(MIRRORED);
    (0..3).for_each(|_| guest.write_extents());
    assert_passed_points(cluster, 2, "send");
    assert!(!guest.monitor.events.iter().any(|event| event == "BLOCK_JOB_ERROR"));

    for node in [3, 2] {
        cluster.ok("instance migrate -f web1");
        assert_passed_points(cluster, node, "recv");
        guest = Guest::connect(cluster, node, guest.records);
        site.assert_intact(&mut guest);
    }
}

#[test]
fn mirrors_and_migrations_survive_several_rekey_points() {
    migrate_there_and_back(None);
}
