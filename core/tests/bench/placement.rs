//! Measures the balancer beside `hbal`, and the allocator: `cargo bench -p muster-core`. It needs `python3`, and Ganeti's
//! `hbal` and `hcheck` in `PATH`. `docs/reference/performance.md` has the results.

#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a benchmark prints, and stops at the first error"
)]

use std::{collections::BTreeMap, fs, process::Command, sync::Arc, time::Instant};

use muster_core::{
    disk_template::DiskTemplate,
    facts::NodeFacts,
    model::Node,
    names::{InstanceName, NodeName},
    ops::{CheckInput, InstanceAdd, Op, Survey, examples},
    params::ParamChange,
    placement::{BalanceOptions, Host, Hosts, Model, balance, text},
};
use serde_json::Value;

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/placement");

fn run(line: &str) -> String {
    let output =
        Command::new("sh").args(["-c", line]).current_dir(env!("CARGO_TARGET_TMPDIR")).output().unwrap();
    assert!(!output.stdout.is_empty(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Balances a generated cluster, and returns the score, the GiB to copy and the seconds.
fn ours(cluster: &str) -> [f64; 3] {
    let start = run(&format!("python3 {SCRIPTS}/clusters.py {cluster}"));
    fs::write(concat!(env!("CARGO_TARGET_TMPDIR"), "/start"), &start).unwrap();
    let began = Instant::now();
    let plan = balance(&text::read(&start).unwrap(), &BalanceOptions::default()).unwrap();
    let seconds = began.elapsed().as_secs_f64();
    let gib =
        f64::from(u32::try_from(plan.moves.iter().map(|it| it.copied_mib).sum::<u64>() / 1024).unwrap());
    let (score, steps, left) = (plan.end.score(), plan.moves.len(), plan.end.problems().len());
    println!("{cluster}: score {score:.3}, {gib} GiB, {seconds:.2} s, {steps} steps, {left} violations left");
    [score, gib, seconds]
}

/// The same for `hbal` on the last cluster. Its GiB are the least that its end state needs.
fn theirs() -> [f64; 3] {
    let began = Instant::now();
    run("hbal -t start --ignore-dynu -S hbal");
    let seconds = began.elapsed().as_secs_f64();
    let verdict = run(&format!("python3 {SCRIPTS}/judge.py start hbal.balanced --no-capacity"));
    let verdict: Value = serde_json::from_str(&verdict).unwrap();
    let [score, disk, memory] = [&verdict["end"]["score"], &verdict["disk_gib"], &verdict["memory_gib"]]
        .map(|it| it.as_f64().unwrap());
    println!("  hbal: score {score:.3}, {} GiB, {seconds:.2} s", disk + memory);
    [score, disk + memory, seconds]
}

fn compare(size: &str, seeds: std::ops::RangeInclusive<u32>) {
    let runs = Vec::from_iter(seeds.map(|seed| (ours(&format!("{size} {seed}")), theirs())));
    let ratio = |figure: usize| {
        runs.iter().map(|(ours, _)| ours[figure]).sum::<f64>()
            / runs.iter().map(|(_, theirs)| theirs[figure]).sum::<f64>()
    };
    let no_worse = runs.iter().filter(|(ours, theirs)| ours[0] <= theirs[0]).count();
    let (score, gib, speed) = (ratio(0), ratio(1), 1.0 / ratio(2));
    println!(
        "== {size}: no worse than hbal in {no_worse} of {}; {score:.2} of its score, {gib:.2} of its GiB, {speed:.0} times its speed",
        runs.len()
    );
}

/// Adds 20 instances per node as a job does, and prints the mean time of the last 100 choices.
fn allocate(count: u32, template: DiskTemplate) {
    let mut cluster = examples::new_cluster();
    let first = cluster.nodes[&cluster.master].clone();
    let name = |index| NodeName::parse(&format!("node{index}")).unwrap();
    cluster.nodes.extend((2..=count).map(|index| (name(index), Node { name: name(index), ..first.clone() })));
    let facts = NodeFacts { memory_mib: Some(128 << 10), cpus: Some(32), ..examples::node_facts() };
    let host = Arc::new(Host { facts, disk_mib: Some(1 << 20), ..Host::default() });
    let known = cluster.nodes.keys().map(|name| (name.clone(), host.clone())).collect();
    let (mut model, context) =
        (Model::of(&cluster, &Hosts { known, ..Hosts::default() }), examples::context());
    let given =
        CheckInput { cluster: &cluster, context: &context, local: &cluster.master, undone: &[], hosts: None };
    let mut began = Instant::now();
    for left in (0..count * 20).rev() {
        let name = InstanceName::parse(&format!("i{left}")).unwrap();
        let be = ParamChange::parse(&format!("memory={}G", 1 << (left % 4))).unwrap();
        let op = Op::InstanceAdd(InstanceAdd {
            name,
            be,
            primary: None,
            ..examples::instance_add(template, None)
        });
        let survey = Survey::of(&op, op.open_roles(&cluster).unwrap(), given, &BTreeMap::new()).unwrap();
        let choice = model.choose(&survey.request, 1).unwrap();
        model.put(survey.request.guest, &choice.nodes);
        began = if left == 100 { Instant::now() } else { began };
    }
    println!("== one allocation, {count} nodes, {}: {:.2?}", template.as_str(), began.elapsed() / 100);
}

fn main() {
    for count in [100, 1000] {
        allocate(count, DiskTemplate::Mirror);
        allocate(count, DiskTemplate::SharedFile);
    }
    compare("10 100 mirror", 11..=30);
    compare("20 250 mirror", 1..=1);
    compare("10 100 shared", 11..=20);
    for size in ["40 600", "100 2000", "1000 20000"] {
        ours(&format!("{size} mirror 1"));
        ours(&format!("{size} shared 1"));
    }
}
