//! Clients that submit all the time, what they were answered, and what the nodes' hook scripts saw of it.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use muster_proto::v1;
use muster_proto::v1::operation::Operation as Op;

use super::group::{Group, NODES};
use crate::harness::{ask, cluster::wait_for, retry::Masters};

pub(super) const CLIENTS: u32 = 8;
/// Of a client between two jobs. Without it all processors would be busy with jobs, and the run with looking at them.
const PAUSE: Duration = Duration::from_millis(500);
/// The scripts of the operation that the clients use.
const DIRECTORIES: [&str; 2] = ["instance-modify-pre.d", "instance-modify-post.d"];
const MEMORY_MIB_MIN: u64 = 64;
const MEMORY_MIB_KINDS: u64 = 1000;

/// A job that a client was told of.
#[derive(Debug, Clone)]
pub(super) struct Answered {
    request: String,
    pub(super) job: u64,
    instance: String,
    memory_mib: u64,
    pub(super) at: Instant,
}

/// What the clients have been answered so far.
#[derive(Debug, Default)]
pub(super) struct Load {
    stop: AtomicBool,
    answered: Mutex<Vec<Answered>>,
}

/// Ends the load also when a test panics: the clients are joined before the panic goes on.
struct StopGuard<'a>(&'a Load);

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        self.0.stop.store(true, Ordering::SeqCst);
    }
}

impl Load {
    /// Runs `during` while the clients submit; then each has its last job's end.
    pub(super) fn run<T>(group: &Group, during: impl FnOnce(&Load) -> T) -> (T, Vec<Answered>) {
        for number in 0..CLIENTS {
            let (instance, node) = (instance(number), number % NODES + 1);
            group
                .gnt(&format!("instance add -t diskless -n node{node} -o none --no-start {instance}"))
                .exits(0);
        }
        install_witness(group);
        let load = Load::default();
        let result = std::thread::scope(|scope| {
            let guard = StopGuard(&load);
            for number in 0..CLIENTS {
                let load = &load;
                scope.spawn(move || load.client(group, number));
            }
            let result = during(&load);
            drop(guard);
            result
        });
        (result, load.answered.into_inner().unwrap())
    }

    pub(super) fn answered(&self) -> Vec<Answered> {
        self.answered.lock().unwrap().clone()
    }

    /// Returns when so many jobs were accepted that one of them is a new one of whoever is the master now: each client may have had
    /// an answer on its way.
    #[track_caller]
    pub(super) fn wait_for_each_client(&self) {
        let count = || self.answered.lock().unwrap().len();
        let before = count();
        wait_for("the load goes on", || count() > before + usize::try_from(CLIENTS).unwrap());
    }

    /// One client: changes its own instance again and again, and waits for each job's end.
    fn client(&self, group: &Group, number: u32) {
        let sockets = group.sockets();
        let first = usize::try_from(number).unwrap() % sockets.len();
        let masters = Masters::new(sockets[first..].iter().chain(&sockets[..first]).cloned());
        for turn in 1.. {
            if self.stop.load(Ordering::SeqCst) {
                return;
            }
            let (instance, request) = (instance(number), format!("client{number}-{turn}"));
            let memory_mib = MEMORY_MIB_MIN + turn % MEMORY_MIB_KINDS;
            let change = v1::InstanceModify {
                instance: instance.clone(),
                memory_mib: Some(memory_mib),
                ..Default::default()
            };
            let job = masters.submit(
                &request,
                &v1::Operation { operation: Some(Op::InstanceModify(change)) },
                false,
            );
            let answered = Answered { request, job, instance, memory_mib, at: Instant::now() };
            self.answered.lock().unwrap().push(answered);
            let end = masters.follow(job);
            assert_eq!(end.status(), v1::JobStatus::Success, "nothing but masters dies: {end:#?}");
            std::thread::sleep(PAUSE);
        }
    }
}

fn instance(client: u32) -> String {
    format!("web{client}")
}

/// Each script adds its job's number to a file on its node.
fn install_witness(group: &Group) {
    for node in 1..=NODES {
        for directory in DIRECTORIES {
            let seen = group.cluster.node_dir(node).join(directory);
            let body = format!("echo \"$GANETI_JOB_ID\" >> '{}'", seen.display());
            group.cluster.script(node, directory, "10-witness", &body);
        }
    }
}

/// How often a node's scripts ran for each job.
fn seen(group: &Group, node: &str, directory: &str) -> BTreeMap<u64, u32> {
    let text = fs::read_to_string(group.cluster.dir().join(node).join(directory)).unwrap_or_default();
    let mut counts = BTreeMap::new();
    for line in text.lines() {
        *counts.entry(line.parse().unwrap()).or_default() += 1;
    }
    counts
}

/// The jobs that were answered are there, one for each request, and no script ran twice for one. Gives all jobs.
#[track_caller]
pub(super) fn check(group: &Group, master: u32, answered: &[Answered]) -> BTreeMap<u64, v1::Job> {
    let socket = &group.sockets()[usize::try_from(master).unwrap() - 1];
    let jobs: BTreeMap<u64, v1::Job> = ask::jobs(socket).into_iter().map(|job| (job.id, job)).collect();
    for Answered { request, job, .. } in answered {
        assert!(
            jobs.get(job).is_some_and(|job| job.reason == *request),
            "job {job} ({request}) was answered and is lost"
        );
    }
    let mut of_request = BTreeMap::new();
    for job in jobs.values().filter(|job| job.reason.starts_with("client")) {
        let other = of_request.insert(&job.reason, job.id);
        assert_eq!(other, None, "{} made job {}, too", job.reason, job.id);
    }
    for node in (1..=NODES).map(|node| format!("node{node}")) {
        for directory in DIRECTORIES {
            let twice: Vec<_> =
                seen(group, &node, directory).into_iter().filter(|(_, times)| *times > 1).collect();
            assert!(twice.is_empty(), "{directory} on {node} ran more than once for these jobs: {twice:?}");
        }
    }
    jobs
}

/// After the load: every job had its scripts on all of its nodes, once, and the configuration is what the last jobs made it.
#[track_caller]
pub(super) fn check_end(group: &Group, master: u32, answered: &[Answered]) {
    check(group, master, answered);
    let socket = &group.sockets()[usize::try_from(master).unwrap() - 1];
    let mut witness = BTreeMap::new();
    for node in 1..=NODES {
        for directory in DIRECTORIES {
            let name = format!("node{node}");
            witness.insert((name.clone(), directory), seen(group, &name, directory));
        }
    }
    let mut last = BTreeMap::new();
    for Answered { job: id, instance, memory_mib, .. } in answered {
        let job = ask::job(socket, *id);
        assert_eq!(job.status(), v1::JobStatus::Success, "{job:#?}");
        for (nodes, directory) in [(&job.pre_nodes, DIRECTORIES[0]), (&job.post_nodes, DIRECTORIES[1])] {
            assert!(!nodes.is_empty(), "{job:#?}");
            for node in nodes {
                let times = witness[&(node.clone(), directory)].get(id).copied().unwrap_or_default();
                assert_eq!(times, 1, "{directory} on {node}: {job:#?}");
            }
        }
        last.insert(instance, (*id, *memory_mib));
    }
    for (instance, (id, memory_mib)) in last {
        let found =
            ask::instances(socket).into_iter().find(|found| found.name == *instance).expect("it is there");
        assert_eq!(found.memory_mib, memory_mib, "{instance}, last changed by job {id}");
    }
}

/// Prints how a run's times are distributed.
pub(super) fn print(what: &str, mut times: Vec<Duration>) {
    times.sort();
    let at = |permille: usize| times[(times.len() - 1) * permille / 1000];
    eprintln!("{what}: p50 {:?}, p99 {:?}, max {:?} of {}", at(500), at(990), at(1000), times.len());
}
