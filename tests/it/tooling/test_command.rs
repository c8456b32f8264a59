//! `deploy/test.sh` and `.ci/run` in a checkout of their own, with stand-ins for the groups, Cargo, Git and the clock.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    harness::{
        cluster::{Output, run},
        node_programs::wrapper,
        tools::not_run,
    },
    tidy::files::top,
};

const START_S: u64 = 1_800_000_000;
const COPIED: [&str; 5] = [".ci", "deploy/test.sh", "deploy/build-env.sh", "tests/groups", "tests/cache.sh"];
/// `work NAME MINUTES` logs its start, advances the clock by that time at the machine's speed, and fails on request.
const WORK: &str = r#"
echo "$1 $(date +%s) ${MUSTER_TEST_LONG:+full}" >>$STATE/log
echo $(($(date +%s) + $2 * 60 * $(cat $STATE/slowness))) >$STATE/clock
[ ! -e $STATE/$1.interrupts ] || { kill $(cat $STATE/pid); exit 1; }
[ ! -e $STATE/$1.skips ] || echo "a part of $1" >>$MUSTER_NOT_RUN
[ ! -e $STATE/$1.fails ]"#;
/// It has no nextest, and fails the tests whose names contain "bad".
const CARGO: &str = r#"
[ $1 != nextest ] || exit 1
[ $1 = test ] || exit 0
while [ $1 != --exact ]; do shift; done; shift
echo "$*" >>$STATE/selected
for name; do case $name in *bad*) echo "---- $name stdout ----"; exit 1; esac; done"#;

struct Checkout(tempfile::TempDir);

impl Checkout {
    fn new(table: &str) -> Self {
        let checkout = Checkout(tempfile::tempdir().unwrap());
        let mut copy = Command::new("cp");
        copy.current_dir(top()).args(["-R", "--parents"]).args(COPIED).arg(checkout.0.path());
        run(copy).exits(0);
        let bin = checkout.path("bin");
        wrapper(&bin, "work", WORK);
        wrapper(&bin, "cargo", CARGO);
        wrapper(&bin, "date", "cat $STATE/clock");
        wrapper(&bin, "git", "[ $1 != rev-parse ] || cat $STATE/commit");
        wrapper(&checkout.path("deploy"), "prepare.sh", "");
        wrapper(&checkout.path("tests"), "bare.sh", "work quickstart 15");
        wrapper(&checkout.path("tests/groups"), "list.sh", "cat $STATE/names");
        checkout.write("tests/groups/table.txt", table);
        checkout.write("clock", &START_S.to_string());
        checkout.write("slowness", "1");
        checkout.write("names", "");
        checkout.commit(1);
        checkout
    }

    /// Has the three groups of every landing, and `g0`, `g1` and so on with these minutes.
    fn with_groups(minutes: &[u64]) -> Self {
        let fixed = [("quick", 5), ("lint", 2), ("safety", 8)].map(|(name, it)| (name.to_owned(), it));
        let others = minutes.iter().enumerate().map(|(index, it)| (format!("g{index}"), *it));
        let row = |(name, minutes)| format!("group {name} {minutes} Subject\n  run work {name} {minutes}\n");
        Self::new(&fixed.into_iter().chain(others).map(row).collect::<String>())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    /// Reads a file, and removes it.
    fn take(&self, name: &str) -> String {
        let text = fs::read_to_string(self.path(name)).unwrap_or_default();
        fs::remove_file(self.path(name)).ok();
        text
    }

    fn commit(&self, number: u64) {
        self.write("commit", &format!("{number:07x}{}", "a".repeat(33)));
    }

    fn now(&self) -> u64 {
        fs::read_to_string(self.path("clock")).unwrap().trim().parse().unwrap()
    }

    fn sh(&self, line: &str) -> Output {
        let mut command = Command::new("sh");
        command.current_dir(&self.0).args(["-c", &format!("echo $$ >pid; exec {line}")]).env_clear();
        command.env("STATE", self.0.path()).env("HOME", self.path("home"));
        command.env("PATH", format!("{}:/usr/bin:/bin", self.path("bin").display()));
        run(command)
    }

    /// Returns the names of the work since the last call.
    fn worked(&self) -> Vec<String> {
        self.take("log").lines().map(|line| line.split(' ').next().unwrap().to_owned()).collect()
    }

    /// Runs CI for a commit, checks its deadline, and returns the work after the fixed part.
    #[track_caller]
    fn land(&self, commit: u64) -> Vec<String> {
        self.commit(commit);
        let began = self.now();
        self.sh(".ci/run").exits(0);
        assert!(self.now() - began <= 65 * 60, "CI took {} s", self.now() - began);
        let mut worked = self.worked();
        assert_eq!(Vec::from_iter(worked.drain(..4)), ["quickstart", "quick", "lint", "safety"]);
        worked
    }
}

#[test]
fn the_rotation_reaches_every_group_and_keeps_its_deadline() {
    let minutes = [10, 3, 30, 10, 10, 7, 10, 10, 1, 10];
    let checkout = Checkout::with_groups(&minutes);
    // A landing has 35 of the 101 minutes, so a round takes three or four.
    let landings = Vec::from_iter((1..=7).map(|commit| checkout.land(commit)));
    for round in landings.windows(4) {
        assert_eq!(BTreeSet::from_iter(round.iter().flatten()).len(), minutes.len(), "{landings:?}");
    }
}

#[test]
fn a_slow_machine_starts_fewer_groups() {
    let checkout = Checkout::with_groups(&[2, 2, 2, 2]);
    checkout.write("slowness", "2");
    assert_eq!(checkout.land(1).len(), 1);
}

#[test]
fn without_a_record_the_commit_picks_where_to_begin() {
    let checkout = Checkout::with_groups(&[30, 30, 30]);
    let on_a_new_machine = |commit| {
        fs::remove_dir_all(checkout.path("home")).ok();
        checkout.land(commit)
    };
    assert_eq!(Vec::from_iter((1..=3).flat_map(on_a_new_machine)), ["g2", "g1", "g0"]);
}

#[test]
fn a_failure_fails_ci_and_its_group_goes_first_next_time() {
    let checkout = Checkout::with_groups(&[10, 10, 10, 10, 10, 10]);
    checkout.write("g5.fails", "");
    checkout.sh(".ci/run").exits(1).says(&["MUSTER_SEED=1 deploy/test.sh g5  # work g5 10"]);
    assert_eq!(checkout.worked()[4..], ["g5", "g0", "g1"]);
    checkout.take("g5.fails");
    assert_eq!(checkout.land(2), ["g5", "g4", "g2"]);
}

#[test]
fn a_preparation_counts_and_may_take_a_landing_of_its_own() {
    let checkout = Checkout::with_groups(&[]);
    let table = "need image 30 -- [ -e built ] || { work image 30; touch built; }\n\
                 group guests 20 Subject\n  needs image\n  run work guests 20\n";
    checkout.write("tests/groups/table.txt", &(checkout.take("tests/groups/table.txt") + table));
    assert_eq!([checkout.land(1), checkout.land(2)], [["image"], ["guests"]]);
}

#[test]
fn long_goes_on_after_a_failure_and_resumes_after_an_interruption() {
    let checkout = Checkout::with_groups(&[10, 10, 10]);
    checkout.commit(6);
    checkout.sh("deploy/test.sh g2").exits(0);
    checkout.take("log");
    checkout.write("lint.fails", "");
    checkout.write("g1.interrupts", "");
    checkout.sh("deploy/test.sh --long").exits(1);
    assert_eq!(checkout.worked(), ["quick", "lint", "safety", "g0", "g1"]);

    checkout.take("g1.interrupts");
    checkout.write("g1.skips", "");
    let output = checkout.sh("deploy/test.sh --long").exits(1);
    assert!(fs::read_to_string(checkout.path("log")).unwrap().lines().all(|line| line.ends_with(" full")));
    assert_eq!(checkout.worked(), ["lint", "g1", "g2"]);
    let table = output.stdout.lines().skip_while(|line| !line.starts_with("GROUP")).skip(1).take(6);
    let table = table.map(|line| Vec::from_iter(line.split_whitespace().take(3)).join(" "));
    let results = ["quick passed", "lint failed", "safety passed", "g0 passed", "g1 incomplete", "g2 passed"];
    assert_eq!(Vec::from_iter(table), results.map(|it| format!("{it} 0000006a")));
    output.says(&["could not run:\n- a part of g1", "MUSTER_SEED=6 deploy/test.sh --full-counts lint"]);

    // A pass on an earlier commit is repeated, but last.
    checkout.take("lint.fails");
    checkout.commit(12);
    checkout.sh("deploy/test.sh --long").exits(0);
    assert_eq!(checkout.worked(), ["lint", "quick", "safety", "g0", "g1", "g2"]);
}

const TABLE: &str = "\
need image 1 -- work image 1
need absent 1 no-such-package
group quick 1 Subject
  tests core/src: disks::
  needs absent
  tests disks::tool
group safety 1 Subject
  one disks::labs::
group disks 1 Real disks
  needs image
  tests disks::labs:: core/src:slow::
group kvm-1 1 Subject
  inside env
  tests hosts::
";

fn with_tests() -> Checkout {
    let checkout = Checkout::new(TABLE);
    let names = "core/src:fast::a\ncore/src:slow::b\ndisks::c\ndisks::labs::bad\ndisks::labs::d\ndisks::tool\nhosts::e\n";
    checkout.write("names", names);
    // As a user who cannot install packages.
    wrapper(&checkout.path("bin"), "id", "echo 1000");
    wrapper(&checkout.path("deploy"), "prepare.sh", "[ $# = 0 ]");
    checkout
}

#[test]
fn a_group_gets_only_its_own_needs_and_names_what_it_left_out() {
    let checkout = with_tests();
    let missing = "1 of the tests in quick: they need the packages no-such-package";
    checkout.sh("deploy/test.sh").exits(0).says(&["incomplete", "disks (3) kvm-1 (1)", missing]);
    assert_eq!((checkout.take("selected"), checkout.worked().len()), ("disks::c fast::a\n".to_owned(), 0));
    checkout.sh("env MUSTER_NOT_RUN=fail deploy/test.sh").exits(1).says(&[missing]);
    checkout.sh("deploy/test.sh --list").exits(0).says(&["Real disks", "needs: image", "failed"]);
    checkout.take("selected");

    checkout.sh("deploy/test.sh --kvm").exits(0);
    checkout.sh("deploy/test.sh --labs").exits(1);
    assert_eq!(checkout.take("selected"), "hosts::e\ndisks::labs::bad disks::labs::d\n");
    assert_eq!(checkout.worked(), ["image"]);
    for (arguments, cause) in
        [("dsks", "no group or option \"dsks\""), ("--due 1h", "not \"1h\""), ("--only zz", "\"zz\"")]
    {
        checkout.sh(&format!("deploy/test.sh {arguments}")).exits(2).says(&[cause]);
    }
}

#[test]
fn the_commit_picks_a_case_and_the_printed_command_replays_it() {
    let checkout = with_tests();
    checkout.sh("deploy/test.sh safety").exits(0);
    checkout.commit(2);
    let failed = checkout.sh("deploy/test.sh safety").exits(1);
    checkout.commit(3);
    checkout.sh(&format!("env {}", failed.stdout.lines().last().unwrap())).exits(1);
    assert_eq!(checkout.take("selected"), "disks::labs::d\ndisks::labs::bad\ndisks::labs::bad\n");
}

#[test]
fn the_plan_marks_a_test_without_a_group_and_a_prefix_without_a_test() {
    let checkout = with_tests();
    checkout.write("names", &checkout.take("names").replace("hosts::e", "new::f"));
    let plan = checkout.sh("awk -v seed=0 -f tests/groups/plan.awk tests/groups/table.txt names").exits(0);
    plan.says(&["-\ttest\t\tnew::f\n", "kvm-1\tunused\t\thosts::\n"]);
}

#[test]
fn commits_share_half_of_their_seeds() {
    let [fixed, moved] = crate::seeds::halves(1, 9);
    assert_eq!((fixed, moved.start, moved.count()), (1..5, 5 + 9 * crate::seeds::of_commit(), 5));
}

/// The real apt simulates the installation, with a package database and a repository of the test's own.
#[test]
fn installing_qemu_keeps_qemu_img_from_backports_available() {
    if !Path::new("/usr/bin/apt-get").exists() {
        return not_run("the installation of packages: this needs apt");
    }
    let checkout = Checkout::new("");
    let package = |name, version, more| {
        format!(
            "Package: {name}\nVersion: {version}\nArchitecture: all\nFilename: {name}.deb\nSize: 1\n{more}\n\n"
        )
    };
    let installed = "Status: install ok installed\nBreaks: qemu-system-common (<< 8)";
    checkout.write("status", &package("qemu-utils", "10", installed));
    let offered = [
        package("qemu-system-x86", "7", "Depends: qemu-system-common"),
        package("qemu-system-common", "7", ""),
        package("qemu-utils", "7", ""),
    ];
    checkout.write("Packages", &offered.concat());
    let dir = checkout.0.path().display();
    for name in ["etc", "lists/partial", "cache"] {
        fs::create_dir_all(checkout.path(name)).unwrap();
    }
    checkout.write("etc/sources.list", &format!("deb [trusted=yes] copy:{dir} ./\n"));
    let settings = format!(
        r#"Dir::Etc "{dir}/etc"; Dir::Cache "{dir}/cache"; Dir::State::lists "{dir}/lists";
           Dir::State::status "{dir}/status"; APT::Get::Simulate "true"; APT::Sandbox::User "root";"#
    );
    checkout.write("apt.conf", &settings);
    wrapper(&checkout.path("bin"), "apt-get", r#"/usr/bin/apt-get "$@" >$STATE/simulated"#);
    wrapper(&checkout.path("bin"), "id", "echo 0");

    let script = top().join("deploy/prepare.sh");
    checkout
        .sh(&format!("env APT_CONFIG={dir}/apt.conf {} install qemu-system-x86", script.display()))
        .exits(0);
    let simulated = checkout.take("simulated");
    assert!(
        simulated.contains("Inst qemu-system-x86") && simulated.contains("Inst qemu-utils [10] (7"),
        "{simulated}"
    );
}
