//! Installations, renames and the verification of parameters.

use std::{
    fs, thread,
    time::{Duration, Instant},
};

use muster_core::{
    hypervisor::HypervisorKind,
    names::InstanceName,
    params::{Overrides, REDACTED, SecretOsParams},
};
use muster_host::error_chain;

use super::Bench;
use crate::cancel::{Cancel, ENDED};

fn rename(bench: &Bench) -> Vec<String> {
    let old = InstanceName::parse("old1").unwrap();
    bench.oses.rename(&bench.guest, &bench.context, &old, &bench.disks, &Cancel::default()).unwrap()
}

fn verify(bench: &Bench) -> Result<Vec<String>, String> {
    let verified =
        bench.oses.verify(&bench.guest.os, &bench.guest.os_params, &bench.context, &Cancel::default());
    verified.map_err(|error| error_chain(&error))
}

fn set_secret(bench: &mut Bench, name: &str, value: &str) {
    bench.context.secret = SecretOsParams(Overrides::from_pairs([(name, value)]).unwrap());
}

/// Cancels an installation once its script has created the file `ready`.
fn cancel_when_ready(bench: &Bench) {
    let (cancel, begun) = (Cancel::default(), Instant::now());
    thread::scope(|scope| {
        let creating = scope.spawn(|| bench.create_until(&cancel));
        while !bench.path("os/os1/ready").exists() && begun.elapsed() < Duration::from_secs(60) {
            thread::sleep(Duration::from_millis(10));
        }
        cancel.cancel();
        assert_eq!(creating.join().unwrap().unwrap_err(), ENDED);
    });
}

#[test]
fn a_script_works_on_the_disks_in_its_own_directory() {
    let bench = Bench::new();
    bench.scripts("os1", "printf \"$INSTANCE_NAME $OLD_INSTANCE_NAME $(cat word) $#\" 1<>$DISK_0_PATH");
    bench.write("os1/word", "hello");
    assert_eq!(bench.create(), Ok(Vec::new()));
    assert_eq!(bench.disk(), "web1  hello 0");
    rename(&bench);
    assert_eq!(bench.disk(), "web1 old1 hello 0");
    assert_eq!(fs::read_dir(bench.path("work")).unwrap().count(), 0);
}

#[test]
fn a_failure_quotes_the_output() {
    let bench = Bench::new();
    bench.scripts("os1", "kill -9 $$");
    assert!(bench.create().unwrap_err().ends_with("was killed by signal 9"));
    bench.scripts("os1", "echo one; echo no mirror found >&2; exit 3");
    let expected = "create of OS definition os1 failed with exit status 3; output: one\nno mirror found";
    assert_eq!(bench.create().unwrap_err(), expected);
    assert_eq!(fs::read_to_string(bench.path("work/failed.log")).unwrap(), "one\nno mirror found\n");
    assert_eq!(fs::read_dir(bench.path("work")).unwrap().count(), 1);
}

#[test]
fn verify_runs_before_create_from_version_20() {
    let bench = Bench::new();
    assert!(verify(&bench).unwrap()[0].starts_with("the OS parameters were not verified: this node has no"));
    bench.scripts("os1", "touch created");
    assert_eq!(verify(&bench), Ok(Vec::new()));
    bench.write("os1/verify", "#!/bin/sh\necho \"$1 of $OS_NAME are wrong\"; exit 1\n");
    let expected =
        "verify of OS definition os1 failed with exit status 1; output: parameters of os1 are wrong";
    assert_eq!(bench.create().unwrap_err(), expected);
    assert_eq!(verify(&bench).unwrap_err(), expected);
    assert!(!bench.path("os/os1/created").exists());
    bench.write("os1/ganeti_api_version", "15\n");
    bench.create().unwrap();
    assert!(bench.path("os/os1/created").exists());
}

#[test]
fn secrets_reach_neither_a_file_nor_an_error() {
    let mut bench = Bench::new();
    set_secret(&mut bench, "key", "hunter2");
    bench.context.private = Overrides::from_pairs([("password", "swordfish")]).unwrap();
    // The quoted end of the output would start within the first value.
    let body = "printf \"$OSP_KEY%01980d$OSP_PASSWORD\" 0; grep -rl $OSP_KEY ../..; exit 1";
    bench.scripts("os1", body);
    bench.write("os1/parameters.list", "key\npassword\n");
    let expected = format!("{REDACTED}{}{REDACTED}", "0".repeat(1980));
    assert_eq!(bench.create().unwrap_err().split_once("output: ").unwrap().1, expected);
    assert_eq!(fs::read_to_string(bench.path("work/failed.log")).unwrap(), expected);
    bench.scripts("os1", "printf \"$OSP_KEY%01997d\" 0; exit 1");
    assert!(bench.create().unwrap_err().contains("output: ed>000"));
}

#[test]
fn lost_and_unlisted_secrets_are_refused() {
    let mut bench = Bench::new();
    bench.scripts("os1", "touch created");
    bench.write("os1/parameters.list", "key\n");
    for (name, value, expected) in
        [("key", REDACTED, "was lost"), ("kye", "x", "unknown secret parameter kye")]
    {
        set_secret(&mut bench, name, value);
        for error in [bench.create().unwrap_err(), verify(&bench).unwrap_err()] {
            assert!(error.contains(expected), "{error}");
        }
    }
    assert!(!bench.path("os/os1/created").exists());
    set_secret(&mut bench, "key", "x");
    bench.context.private = Overrides::from_pairs([("old", "y")]).unwrap();
    assert_eq!(bench.create().unwrap(), ["OS definition os1: it does not list parameter old"]);
}

#[test]
fn cancellation_ends_background_processes() {
    let bench = Bench::new();
    bench.scripts("os1", "sleep 1000 & echo $! >pid; mv pid ready; wait");
    cancel_when_ready(&bench);
    let pid = fs::read_to_string(bench.path("os/os1/ready")).unwrap();
    let stat = fs::read_to_string(format!("/proc/{}/stat", pid.trim()));
    assert!(stat.is_err() || stat.unwrap().contains(") Z "), "it still runs");
}

#[test]
fn a_canceled_script_cleans_up_after_its_children() {
    let bench = Bench::new();
    bench.scripts("os1", "");
    bench.write("os1/child", "#!/bin/sh\ntrap 'sleep 0.2; echo child >>ended; exit 1' TERM\n: >ready\nwhile :; do sleep 0.1; done\n");
    // The trap takes longer than the grace of other programs.
    bench.write(
        "os1/create",
        "#!/bin/bash\ntrap 'echo trap >>ended; sleep 2.5; echo done >>ended' EXIT\n./child\nexit 0\n",
    );
    cancel_when_ready(&bench);
    assert_eq!(fs::read_to_string(bench.path("os/os1/ended")).unwrap(), "child\ntrap\ndone\n");
}

#[test]
fn scripts_run_beside_a_kernel_but_not_beside_an_image() {
    let mut bench = Bench::new();
    bench.guest.hypervisor = HypervisorKind::Qemu;
    bench.scripts("os1", "printf script 1<>$DISK_0_PATH");
    let warnings = bench.create().unwrap();
    assert!(warnings.len() == 1 && warnings[0].contains("kernel_path"), "{warnings:?}");
    bench.write("os1/vmlinuz", "x");
    bench.write("os1/disk.raw", "image");
    bench.write("os1/os.toml", "kernel = 'vmlinuz'\nimage = 'disk.raw'");
    let skipped = ["OS definition os1: its scripts are not run, because os.toml names an image"];
    assert_eq!(bench.create().unwrap(), skipped);
    fs::remove_file(bench.path("os/os1/disk.raw")).unwrap();
    assert_eq!(rename(&bench), skipped);
    assert_eq!(bench.disk(), "image");
    bench.write("os1/os.toml", "kernel = 'vmlinuz'");
    assert_eq!(bench.create(), Ok(Vec::new()));
    assert_eq!(bench.disk(), "script");
    assert!(bench.oses.boot(&bench.guest.os, false).unwrap().is_some());
    fs::remove_file(bench.path("os/os1/ganeti_api_version")).unwrap();
    assert!(bench.create().unwrap()[0].ends_with("not run, because it has no file ganeti_api_version"));
}

#[test]
fn an_image_must_fit_the_first_disk() {
    let mut bench = Bench::new();
    bench.write("os1/os.toml", "image = 'disk.raw'");
    bench.write("os1/disk.raw", vec![b'x'; 2 * 1024 * 1024 + 1]);
    let error = bench.create().unwrap_err();
    assert!(
        error.starts_with("could not install the image of OS definition os1") && error.contains("fit"),
        "{error}"
    );
    bench.write("os1/disk.raw", "system");
    bench.create().unwrap();
    assert_eq!(bench.disk(), "system");
    bench.guest.disks.clear();
    let error = bench.create().unwrap_err();
    assert!(error.contains("no disk"), "{error}");
}

#[test]
fn the_percentage_of_an_installation_matches_its_amount() {
    let bench = Bench::new();
    bench.write("os1/os.toml", "image = 'disk.qcow2'");
    bench.write("os1/disk.raw", vec![7; 2 << 20]);
    let convert = std::process::Command::new("qemu-img")
        .args(["convert", "-O", "qcow2", "disk.raw", "disk.qcow2"])
        .current_dir(bench.path("os/os1"))
        .status();
    assert!(convert.unwrap().success());
    let copies = std::sync::Mutex::new(Vec::new());
    let record = |it: crate::progress::Progress| copies.lock().unwrap().extend(it.percent.zip(it.copy));
    let _context = bench.runtime.enter();
    bench
        .oses
        .create(&bench.guest, &bench.context, false, &bench.disks, &record, &Cancel::default())
        .unwrap();
    let (percent, copy) = copies.into_inner().unwrap()[0];
    assert!(
        percent < 100 && u64::from(percent) == copy.done_bytes * 100 / copy.total_bytes,
        "{percent}, {copy:?}"
    );
}
