//! `gnt-hooks rehearse` and `gnt-hooks cases`: scripts are tried on what earlier jobs gave to others.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use serde_json::Value;

use crate::{
    harness::{
        cluster::{Cluster, Output, run, start, wait_for},
        tools::not_run,
    },
    hooks::corpus,
};

/// Scripts are tried at the lowest priority: beside other tests they get next to nothing.
const REHEARSAL_LIMIT: Duration = Duration::from_secs(900);

const WHY: &str = "scripts are rehearsed as the node daemon runs them: this needs root";

/// A cluster, and scripts that are to be tried.
struct Site {
    cluster: Cluster,
    set: PathBuf,
}

impl Site {
    /// `None` where this machine can't try scripts as root would.
    fn new(version: u32) -> Option<Self> {
        if !rustix::process::geteuid().is_root() {
            not_run(WHY);
            return None;
        }
        let cluster = Cluster::up(2);
        cluster.ok(&format!("cluster modify --hooks-version {version}"));
        // What a sync would distribute.
        let set = cluster.dir().join("hooks-source");
        fs::create_dir(&set).unwrap();
        Some(Site { cluster, set })
    }

    fn script(&self, path: &str, body: &str) {
        use std::os::unix::fs::PermissionsExt;
        let path = self.set.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, format!("#!/bin/sh\n{body}\n")).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn rehearse(&self, more: &[&str]) -> Output {
        let set = self.set.display().to_string();
        let command =
            self.cluster.gnt_command(&[&["hooks", "rehearse", "--set", set.as_str()], more].concat());
        start(command, "").finish_within(REHEARSAL_LIMIT)
    }

    /// The cases of all jobs, in a file.
    fn cases(&self) -> PathBuf {
        let file = self.cluster.dir().join("cases.json");
        fs::write(&file, &self.cluster.ok("hooks cases").stdout).unwrap();
        file
    }
}

/// What was found, for programs: kind and scripts. Asserts that the text of each finding names its scripts.
fn findings(output: &Output) -> BTreeSet<(String, Vec<String>)> {
    let document: Value =
        serde_json::from_str(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output}"));
    let nodes = document["nodes"].as_array().unwrap().iter();
    let remarks = nodes.flat_map(|node| node["remarks"].as_array().unwrap());
    let remarks = remarks.inspect(|remark| {
        let (text, scripts) = (remark["text"].as_str().unwrap(), remark["scripts"].as_array().unwrap());
        assert!(
            !scripts.is_empty() && scripts.iter().all(|it| text.contains(it.as_str().unwrap())),
            "{remark}"
        );
    });
    let remarks = remarks.filter(|remark| remark["grade"] != "note");
    let names = |scripts: &Value| {
        scripts.as_array().unwrap().iter().map(|name| name.as_str().unwrap().to_owned()).collect()
    };
    remarks.map(|remark| (remark["kind"].as_str().unwrap().to_owned(), names(&remark["scripts"]))).collect()
}

fn finding(kind: &str, scripts: &[&str]) -> (String, Vec<String>) {
    (kind.to_owned(), scripts.iter().map(|script| (*script).to_owned()).collect())
}

/// Asserts that stderr has the stages in order, and that stdout has no progress.
#[track_caller]
fn assert_progress(output: &Output) {
    let stages = [
        "progress: preparing the sandbox",
        "progress: stage 1 of 3 (outcomes): 0 of ",
        "; further checks follow the summary",
        "progress: stage 2 of 3 (idempotency, crashes): ",
        "progress: stage 3 of 3 (order, races): ",
    ];
    let positions = stages.map(|stage| output.stderr.find(stage));
    assert!(positions.iter().all(Option::is_some) && positions.is_sorted(), "{output}");
    assert!(!output.stdout.contains("progress:") && !output.stderr.contains('\r'), "{output}");
}

/// The quick test of the whole feature: two jobs and two scripts, on a node and on this host.
#[test]
fn progress_is_shown_and_findings_name_their_scripts() {
    let Some(site) = Site::new(1) else { return };
    let cluster = &site.cluster;
    site.script("instance-add-pre.d/10-quota", "[ \"$GANETI_MEM_SIZE\" -le 128 ]");
    cluster.ok("hooks sync");
    cluster.ok("instance add -t diskless -n node1 -m 64M -o none --no-start web1");
    cluster
        .gnt("instance add -t diskless -n node1 -m 256M -o none --no-start big")
        .exits(1)
        .says(&["10-quota"]);
    fs::remove_file(site.set.join("instance-add-pre.d/10-quota")).unwrap();
    let counter = cluster.dir().join("counter");
    fs::write(&counter, "0\n").unwrap();
    site.script(
        "instance-add-pre.d/20-count",
        &format!("F={}\nread n <$F; echo $((n + 1)) >$F", counter.display()),
    );

    let sync =
        start(cluster.gnt_command(&["hooks", "sync", "--rehearse"]), "").finish_within(REHEARSAL_LIMIT);
    assert_progress(&sync);
    sync.exits(1).says(&[
        "(idempotency, crashes): 0 of 1 script, 0 runs",
        "instance-add-pre.d/10-quota is missing from the new set: it would no longer deny job ",
        "instance-add-pre.d/20-count, on 2 jobs: no change in outcome",
        "fault: instance-add-pre.d/20-count is not idempotent: ",
    ]);

    let local = site.rehearse(&["--cases", &site.cases().display().to_string(), "--json"]).exits(1);
    assert_progress(&local);
    assert!(findings(&local).contains(&finding("second-run", &["instance-add-pre.d/20-count"])), "{local}");
    assert_eq!(fs::read_to_string(counter).unwrap(), "0\n", "the script ran outside the sandbox");
}

#[test]
fn a_new_guard_is_tried_on_earlier_jobs_and_changes_nothing() {
    let Some(site) = Site::new(1) else { return };
    let cluster = &site.cluster;
    cluster.script(1, "instance-add-pre.d", "30-old", "[ \"$GANETI_MEM_SIZE\" -le 512 ]");
    for (name, node, memory) in [("web1", 1, 64), ("web2", 1, 256), ("web3", 2, 128)] {
        cluster.ok(&format!("instance add -t diskless -n node{node} -m {memory}M -o none --no-start {name}"));
    }
    let denied = cluster.gnt("instance add -t diskless -n node1 -m 1G -o none --no-start web4").exits(1);
    denied.says(&["30-old"]);
    let ran = cluster.dir().join("ran");
    let quota = format!(
        "echo \"$GANETI_INSTANCE_NAME\" >>{}\n[ \"$GANETI_MEM_SIZE\" -le 128 ] || {{ echo too much >&2; exit 1; }}",
        ran.display()
    );
    site.script("instance-add-pre.d/20-quota", &quota);
    tried_where_scripts_run(&site);
    assert!(!ran.exists(), "the script wrote into the machine");
    tried_elsewhere(&site);
    tried_before_a_sync(&site);
    ended_with_whoever_asked(&site);
}

fn tried_where_scripts_run(site: &Site) {
    let expected = [
        "node1: instance-add-pre.d/20-quota, on 4 jobs: would deny 2 that it currently allows",
        "INSTANCE_ADD(web2): exit code 1: too much",
        "node2: instance-add-pre.d/20-quota, on 1 job: no change in outcome",
    ];
    let tried = site.rehearse(&[]).exits(1).says(&expected);
    tried.does_not_say("INSTANCE_ADD(web1)").does_not_say("fault:");
    assert_progress(&site.rehearse(&["--node", "node2"]).exits(0).says(&["nothing found"]));
    // A guard in use, which only one of them has: it does what it did.
    site.cluster.ok("hooks rehearse instance-add-pre.d/30-old").says(&["nothing found"]);
    site.cluster
        .gnt("hooks rehearse instance-add-pre.d/30-odl")
        .exits(2)
        .says(&["instance-add-pre.d/30-odl"]);
    // What is laid over a node comes along.
    let over = site.cluster.dir().join("over");
    fs::create_dir_all(over.join("usr/bin")).unwrap();
    fs::copy("/bin/true", over.join("usr/bin/ask-the-site")).unwrap();
    site.script("instance-add-pre.d/40-ask", "ask-the-site");
    let ask = ["--node", "node2", "instance-add-pre.d/40-ask"];
    site.rehearse(&ask).exits(1).says(&["would deny 1"]);
    site.rehearse(&[&ask[..], &["--over", &over.display().to_string()]].concat()).exits(0);
    fs::remove_file(site.set.join("instance-add-pre.d/40-ask")).unwrap();

    site.cluster.devcluster(&["kill", "node2"]).exits(0);
    let without = ["would deny 2", "node2: could not try the scripts: the node is unreachable"];
    site.rehearse(&[]).exits(1).says(&without);
    site.cluster.devcluster(&["start", "node2"]).exits(0);
}

/// With the cases from a file, on this host.
fn tried_elsewhere(site: &Site) {
    let cluster = &site.cluster;
    let cases = site.cases().display().to_string();
    site.rehearse(&["--cases", &cases]).exits(1).says(&["would deny 2 that it currently allows"]);
    let added = cluster.jobs().iter().find(|job| job.summary.contains("web1")).unwrap().id.to_string();
    let job = ["--cases", &cases, "--job", &added];
    site.rehearse(&job).exits(0).says(&["nothing found"]);
    // An older job is found behind newer ones.
    let one: Value = serde_json::from_str(&cluster.ok(&format!("hooks cases --job {added}")).stdout).unwrap();
    let jobs = one["cases"].as_array().unwrap().iter().map(|case| case["job"].to_string());
    assert_eq!(jobs.collect::<BTreeSet<String>>(), BTreeSet::from([added.clone()]));

    // Later scripts deny nothing.
    let tried = |script: &str, body: &str| {
        site.script(script, body);
        let tried = site.rehearse(&[&job[..], &[script]].concat());
        fs::remove_file(site.set.join(script)).unwrap();
        tried
    };
    tried("instance-add-post.d/50-tell", "exit 3")
        .exits(1)
        .says(&["would fail for job", "would fail for 1 that it currently passes"]);
    // The cluster's facts came with the cases.
    tried("instance-add-pre.d/50-facts", "grep -qx node2 \"$GANETI_DATA_DIR/ssconf_node_list\"").exits(0);
    // What the copy does not have may have decided; what waits for it is not tried for ever.
    tried("instance-add-pre.d/50-ask", "exec bash -c 'exec 3<>/dev/tcp/192.0.2.1/80 || exit 1'")
        .exits(1)
        .says(&["cannot be judged on 1", "the network (192.0.2.1:80)"]);
    tried("instance-add-pre.d/60-hang", "# HOOK_KILL_TIMEOUT = 1 s\nsleep 1000")
        .exits(1)
        .says(&["would deny 1", "timed out"]);

    // What was typed wrong is named.
    let wrong = |more: &[&str], words: &[&str]| site.rehearse(more).exits(2).says(words);
    wrong(&["--cases", "/nowhere/cases.json"], &["/nowhere/cases.json"]);
    wrong(&["--cases", &cases, "instance-add-pre.d/20-qouta"], &["instance-add-pre.d/20-qouta"]);
    wrong(&["--cases", &cases, "--over", "/nowhere"], &["/nowhere"]);
    wrong(&["--cases", &cases, "--job", "4711"], &["no recorded job"]);
}

fn tried_before_a_sync(site: &Site) {
    let cluster = &site.cluster;
    // The master resolves the names, so that no spelling of one skips the rehearsal.
    cluster
        .gnt("hooks sync --rehearse --node node9")
        .exits(1)
        .says(&["node9"])
        .does_not_say("nothing was rehearsed");
    cluster.gnt("hooks sync --rehearse").exits(1).says(&["would deny 2", "cannot sync the hook set"]);
    cluster.ok("hooks list").does_not_say("20-quota");
    cluster.ok("hooks sync --rehearse --force").says(&["would deny 2"]);
    cluster.ok("hooks list").says(&["20-quota"]);
    cluster.ok("hooks sync --rehearse").says(&["nothing to try"]);
}

/// Whoever of those that a rehearsal depends on is killed: nothing is left on the node.
fn ended_with_whoever_asked(site: &Site) {
    let number = format!("{}0018", std::process::id());
    site.script("instance-add-pre.d/70-wait", &format!("sleep {number}"));
    let sleeps = || {
        let lines = fs::read_dir("/proc")
            .unwrap()
            .filter_map(|entry| fs::read(entry.ok()?.path().join("cmdline")).ok());
        lines.filter(|line| line.ends_with(format!("\0{number}\0").as_bytes())).count()
    };
    let sent = site.cluster.node_dir(2).join("state/node/rehearsal");
    let set = site.set.display().to_string();
    for killed in ["command", "master", "node2"] {
        let mut command = site.cluster.gnt_command(&["hooks", "rehearse", "--set", &set, "--node", "node2"]);
        let mut command = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        wait_for("the script runs", || sleeps() > 0);
        assert!(sent.join("set/instance-add-pre.d/70-wait").exists());
        if killed == "command" {
            let words = ["another rehearsal is running on the node"];
            site.rehearse(&["--node", "node2"]).exits(4).says(&words);
            command.kill().unwrap();
        } else {
            site.cluster.devcluster(&["kill", killed]).exits(0);
            site.cluster.devcluster(&["start", killed]).exits(0);
        }
        command.wait().unwrap();
        wait_for("all of it ends", || sleeps() == 0 && !sent.exists());
    }
}

/// What it is about, the scripts with their text, and what is found: kind and scripts.
type Case = (
    &'static str,
    &'static [(&'static str, &'static str)],
    &'static [(&'static str, &'static [&'static str])],
);

/// The cases of the paper that the checks come from, as hook scripts, each found or passed.
const CASES: &[Case] = &[
    (
        "the configuration before its package",
        &[
            ("10-config", "echo mine >$P/apache/site || exit 1"),
            ("10-package", "[ -d $P/apache ] || { mkdir -p $P/apache; echo default >$P/apache/site; }"),
        ],
        &[("order", &["10-config", "10-package"])],
    ),
    (
        "two that both want make and m4",
        &[("10-c", "mkdir -p $P; touch $P/make $P/m4"), ("10-ocaml", "mkdir -p $P; touch $P/m4 $P/make")],
        &[],
    ),
    (
        "copied, and the source deleted",
        &[("10-copy", "cp $G/src $G/dst && rm $G/src")],
        &[("second-run", &["10-copy"])],
    ),
    (
        "a lock that a kill leaves behind",
        &[("10-lock", "mkdir -p $P; mkdir $P/lock || exit 1; date >/dev/null; rmdir $P/lock")],
        &[("killed", &["10-lock"])],
    ),
    (
        "one takes back what the other did",
        &[("10-install", "mkdir -p $P/perl $P/go"), ("20-remove", "rm -rf $P/perl")],
        &[("undone", &["10-install", "20-remove"])],
    ),
    (
        "a key file that one edits and the other overwrites",
        &[("10-edit", "mkdir -p $P; echo mine >>$P/keys"), ("10-write", "mkdir -p $P; echo all >$P/keys")],
        &[("order", &["10-edit", "10-write"])],
    ),
    (
        "a directory removed while the other puts a file in it",
        &[("10-clean", "rm -rf $P/new"), ("10-put", "mkdir -p $P/new; touch $P/new/file")],
        &[("order", &["10-clean", "10-put"])],
    ),
    (
        "a file rewritten for each job without a lock",
        &[(
            "10-hosts",
            "mkdir -p $P; touch $P/h; grep -v \"$GANETI_INSTANCE_NAME\\$\" $P/h >$P/h.new; echo \"$GANETI_INSTANCE_NAME\" >>$P/h.new; mv $P/h.new $P/h",
        )],
        &[("race", &["10-hosts"])],
    ),
];

#[test]
fn scripts_that_get_in_each_others_way_are_found() {
    let Some(site) = Site::new(1) else { return };
    for name in ["web1", "web2"] {
        site.cluster.ok(&format!("instance add -t diskless -n node1 -m 64M -o none --no-start {name}"));
    }
    let cases = site.cases().display().to_string();
    let place = site.cluster.dir().join("place").display().to_string();
    // What is there before.
    let ground = site.cluster.dir().join("ground");
    fs::create_dir(&ground).unwrap();
    fs::write(ground.join("src"), "text\n").unwrap();
    let post = "instance-add-post.d";
    for (what, scripts, expected) in CASES {
        fs::remove_dir_all(&site.set).unwrap();
        for (name, body) in *scripts {
            site.script(&format!("{post}/{name}"), &format!("P={place} G={}\n{body}", ground.display()));
        }
        let found = findings(&site.rehearse(&["--cases", &cases, "--json"]));
        let named = |names: &[&str]| names.iter().map(|name| format!("{post}/{name}")).collect::<Vec<_>>();
        let expected: BTreeSet<_> =
            expected.iter().map(|(kind, names)| ((*kind).to_owned(), named(names))).collect();
        assert!(expected.is_subset(&found), "{what}: {found:?}");
        assert!(!expected.is_empty() || found.is_empty(), "{what}: {found:?}");
        assert!(!Path::new(&place).exists(), "{what}: it was done in earnest");
    }
    // What the site leaves out does not count.
    site.rehearse(&["--cases", &cases, "--ignore", &place]).exits(0).says(&["nothing found"]);
}

#[test]
fn what_sites_have_is_rehearsed() {
    let Some(site) = Site::new(2) else { return };
    for name in ["web1", "web2"] {
        site.cluster.ok(&format!("instance add -t file -s 1M -n node1 -m 64M -o none {name}"));
        site.cluster.ok(&format!("instance stop {name}"));
    }
    let folder = site.cluster.dir().join("site");
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("ebtables.node1"), "-A FORWARD # web1\n-A FORWARD # web2\n").unwrap();
    corpus::write_set(&site.set, &folder);
    let cases = site.cases().display().to_string();
    let found = findings(&site.rehearse(&["--cases", &cases, "--json"]));
    // `mac-filter` loses a rule when two guests stop at once.
    assert_eq!(found, BTreeSet::from([finding("race", &["instance-stop-post.d/20-mac"])]));

    // The examples deny nothing without their lists, and get in nobody's way.
    fs::remove_dir_all(&site.set).unwrap();
    let mut install =
        Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/examples/hooks/install.sh"));
    install.arg(&site.set);
    run(install).exits(0);
    site.rehearse(&["--cases", &cases]).exits(0).says(&["nothing found"]);
}
