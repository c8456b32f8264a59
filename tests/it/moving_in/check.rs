//! `gnt import ganeti check`, which needs no cluster.

use std::{fs, process::Command};

use muster_core::ganeti::sample;

use crate::{
    harness::cluster::{Output, devcluster_program, run},
    storage_lab::sh,
};

pub(super) fn gnt(line: &str) -> Output {
    let mut command = Command::new(devcluster_program().with_file_name("gnt"));
    command.args(line.split(' ')).env("MUSTER_SOCKET", "/nonexistent");
    run(command)
}

#[test]
fn verdicts_ports_and_hook_scripts_are_reported() {
    let temp = tempfile::tempdir().unwrap();
    let (dir, config) = (temp.path().display(), sample::config("/srv").to_string());
    let check = |text: &str| {
        fs::write(format!("{dir}/config.data"), text).unwrap();
        gnt(&format!("import ganeti check --hooks-dir {dir} {dir}/config.data")).does_not_say(sample::SECRET)
    };
    sh(&format!("cd {dir}; mkdir lib instance-add-post.d; echo 'import ganeti.cli' >lib/site.py"));
    fs::write(
        format!("{dir}/instance-add-post.d/dns"),
        "#!/bin/sh\ngnt-instance list\ncat /var/lib/ganeti/config.data\n",
    )
    .unwrap();
    let dependencies =
        ["site.py:1: [needs-ganeti] ganeti.cli", "dns:3: [needs-ganeti] /var/lib/ganeti/config.data"];
    let verdicts =
        ["plain1 on node2: live", "drbd1 on node2: with a reboot", "4 live, 2 with a reboot, 0 refused"];
    check(&config).exits(0).says(&verdicts).says(&["port 1811", "port 5080", "dns:2"]).says(&dependencies);
    gnt(&format!("hooks lint --hooks-version 2 {dir}")).exits(1).says(&dependencies);
    check(&config.replace(r#""dev_type":"rbd""#, r#""dev_type":"gluster""#))
        .exits(1)
        .says(&["rbd1 on node2: refused", "gluster"]);
    check(&config[..2000]).exits(1).says(&["config.data: it is damaged"]);
}
