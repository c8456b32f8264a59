//! Debian's unmodified `ganeti-instance-debootstrap`, at the paths where its package installs it.

use std::process::Command;

use super::lab::{self, SLOW_LIMIT};
use crate::harness::cluster::start;

mod long {
    use super::*;

    #[test]
    fn debootstrap_gives_a_guest_that_reaches_its_login_prompt() {
        let Some(files) = lab::guest_files() else { return };
        // It downloads the packages now, because the cluster's network leads nowhere.
        let package = lab::script("debootstrap.sh");
        start(Command::new(&package), "").finish_within(SLOW_LIMIT).exits(0);
        let cluster = lab::cluster(1, Some(&package), &["--ganeti-os"]);
        cluster.ok("os list").says(&["debootstrap"]);
        let files = files.display();
        cluster.ok(&format!("cluster modify --allow-path {files}"));
        let boot =
            format!("-H kernel_path={files}/vmlinuz,initrd_path={files}/initrd.img,root_path=/dev/vda");
        let add = format!(
            "instance add -t file -n node1 -s 2G -m 512M --net 0:link=br0 -o debootstrap+default {boot}"
        );
        cluster.gnt(&format!("{add} -O filesystem=fat vm1")).exits(1).says(&["verify", "filesystem"]);
        lab::slowly(&cluster, &format!("{add} vm1"));
        lab::console_says(&cluster, 1, "vm1", "vm1 login:");
    }
}
