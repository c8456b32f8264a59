//! The units under a real systemd, which is PID 1 of a lab host.

use std::{fs, path::Path, process::Command};

use super::lab;
use crate::harness::cluster::run;

mod labs {
    use super::*;

    #[test]
    fn guests_survive_the_daemon_and_shut_down_before_the_system() {
        run(Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("guest/build.sh"))).exits(0);
        let dir = lab::run("host_shutdown/systemd.sh");
        let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
        // A unit that stops right after the network has saved these.
        assert!(read("guest-console").contains("GUEST DOWN"), "{}", read("guest-console"));
        assert_eq!(read("guest-processes"), "0\n");
        assert!(read("guests-journal").contains("web1: shut down"), "{}", read("guests-journal"));
    }
}
