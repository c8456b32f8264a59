//! A pause whose flush takes longer than a monitor command may. `tests/guest/slow_flush.c` delays it.

use std::{fs, process::Command, thread, time::Duration};

use super::{
    guest::Guest,
    site::{MIRRORED, Site, Variant},
};
use crate::{
    backups::settle,
    cluster::{run, wait_for},
    node_programs::{prefer, restart_node, wrapper},
    python::tests_dir,
    tools::not_run,
};

#[test]
fn a_migration_waits_for_a_slow_flush() {
    if !rustix::process::geteuid().is_root() {
        return not_run("a disk that flushes slowly: this needs root");
    }
    let site = Site::new(Variant::Plain);
    let (cluster, dir) = (&site.cluster, site.cluster.dir());
    let (marker, library, bin) = (dir.join("slow"), dir.join("slow_flush.so"), dir.join("wrappers"));
    let mut compile = Command::new("cc");
    compile.args(["-shared", "-fPIC", &format!("-DMARKER={marker:?}"), "-o"]).arg(&library);
    compile.arg(tests_dir().join("guest/slow_flush.c"));
    run(compile).exits(0);
    let program = "qemu-system-x86_64";
    wrapper(&bin, program, &format!("LD_PRELOAD={} exec /usr/bin/{program} \"$@\"", library.display()));
    restart_node(cluster, 2, &prefer(&bin));
    cluster.ok("cluster modify -H disk_cache=writeback");
    let mut guest = site.add_guest(MIRRORED);
    guest.write_extents();

    fs::write(&marker, "").unwrap();
    let job = cluster.submit("instance migrate -f web1");
    wait_for("the pause", || cluster.ok(&format!("job info {job}")).stdout.contains("send web1"));
    // The length of the fault: more than two monitor commands may take.
    thread::sleep(Duration::from_secs(25));
    fs::remove_file(&marker).unwrap();
    assert!(settle(cluster, job), "{}", cluster.gnt(&format!("job info {job}")));
    drop(guest);
    site.assert_intact(&mut Guest::connect(cluster, 3, 0));
}
