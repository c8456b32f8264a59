//! Cables are pulled, messages get lost and hosts freeze at random, while clients submit all the time: what was answered is there
//! in the end, and no script ran twice.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use muster_tests::sim::Random;
use rustix::process::Signal;

use super::{
    hosts::{Hosts, others, took},
    witness::{guests, ran_once, runs},
};
use crate::harness::{cluster::wait_for, tools::not_run};

/// Hosts 4 and 5 are no candidates.
const HOSTS: u32 = 5;
/// In milliseconds: from a moment that nobody notices to one after which several elections are over.
const TROUBLE_MS: (u64, u64) = (100, 5000);
const PAUSE_MS_MAX: u64 = 1500;

fn rounds() -> u32 {
    if std::env::var_os("MUSTER_TEST_LONG").is_some() { 50 } else { 3 }
}

/// Ends the clients also when the test fails.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// One trouble, from its begin to its end.
fn trouble(hosts: &Hosts, random: &mut Random) {
    let host = u32::try_from(random.range(1, u64::from(HOSTS))).unwrap();
    let (one, other): (Vec<u32>, Vec<u32>) = (1..=HOSTS).partition(|_| random.below(2) == 0);
    let time = Duration::from_millis(random.range(TROUBLE_MS.0, TROUBLE_MS.1));
    let kind = random.below(5);
    let what = match kind {
        0 => format!("host {host} is unplugged"),
        1 => format!("host {host} is frozen"),
        2 => format!("{one:?} do not reach {other:?}, which reach them"),
        _ => format!("{one:?} and {other:?} are cut off from each other"),
    };
    eprintln!("{what} for {time:?}");
    let end: Box<dyn Fn()> = match kind {
        0 => {
            hosts.network.unplug(host);
            Box::new(move || hosts.network.plug(host))
        }
        1 => {
            hosts.signal(host, Signal::STOP);
            Box::new(move || hosts.signal(host, Signal::CONT))
        }
        2 => {
            hosts.network.lose(&one, &other);
            Box::new(move || hosts.network.heal(&one, &other))
        }
        _ => {
            hosts.network.cut(&one, &other);
            Box::new(move || hosts.network.heal(&one, &other))
        }
    };
    thread::sleep(time);
    end();
}

/// Changes one instance's memory again and again, each time to a value that it never had.
struct Client {
    host: u32,
    asked: u32,
    /// The last value that was answered, and those since then, and some before, of which nobody knows.
    answered: Option<u32>,
    unknown: Vec<u32>,
    reasons: Vec<String>,
}

const MEMORY_FIRST: u32 = 100;

impl Client {
    fn submit(hosts: &Hosts, host: u32, is_over: &AtomicBool) -> Self {
        let mut client = Client { host, asked: 0, answered: None, unknown: Vec::new(), reasons: Vec::new() };
        while !is_over.load(Ordering::SeqCst) {
            let memory = MEMORY_FIRST + client.asked;
            client.asked += 1;
            let reason = format!("client{host}-{memory}");
            let line = format!("instance modify -m {memory}M --reason {reason} web{host}");
            if hosts.gnt(&others(&[]), &line).status.success() {
                client.answered = Some(memory);
                client.reasons.push(reason);
            } else {
                client.unknown.push(memory);
            }
        }
        client
    }

    fn check(&self, hosts: &Hosts) {
        let Client { host, asked, answered, unknown, reasons } = self;
        eprintln!("client {host}: {} of {asked} answered", reasons.len());
        let list = hosts.gnt(&others(&[]), "instance list --no-headers -o name,memory").exits(0).stdout;
        let line = list.lines().find(|line| line.starts_with(&format!("web{host} "))).unwrap();
        let memory = line.split_whitespace().last().unwrap().trim_end_matches('M').parse().unwrap();
        assert!(
            *answered == Some(memory) || unknown.contains(&memory),
            "{line}, but {answered:?} was answered"
        );
        for reason in reasons {
            ran_once(&hosts.cluster, reason);
        }
        for memory in unknown {
            let reason = format!("client{host}-{memory}");
            if !runs(&hosts.cluster, &reason).is_empty() {
                ran_once(&hosts.cluster, &reason);
            }
        }
    }
}

mod labs {
    use super::*;

    #[test]
    fn what_was_answered_outlasts_random_cuts() {
        let Some(hosts) = Hosts::up(HOSTS) else {
            return not_run("random cuts: this needs root, `ip`, network namespaces and bridges");
        };
        let seed = 1 + crate::seeds::of_commit();
        let is_over = AtomicBool::new(false);
        let clients: Vec<Client> = thread::scope(|scope| {
            let clients: Vec<_> = (1..=HOSTS)
                .map(|host| {
                    let (hosts, is_over) = (&hosts, &is_over);
                    scope.spawn(move || Client::submit(hosts, host, is_over))
                })
                .collect();
            let _end = End(&is_over);
            let mut random = Random::new(seed);
            for _ in 0..rounds() {
                trouble(&hosts, &mut random);
                thread::sleep(Duration::from_millis(random.below(PAUSE_MS_MAX)));
            }
            is_over.store(true, Ordering::SeqCst);
            clients.into_iter().map(|client| client.join().unwrap()).collect()
        });
        let since = Instant::now();
        hosts.master(&others(&[]));
        wait_for("all jobs are over", || {
            let list = hosts.gnt(&others(&[]), "job list --no-headers -o status").exits(0).stdout;
            list.lines().all(|status| ["success", "error", "canceled"].contains(&status.trim()))
        });
        took("all agree and all jobs are over", since);
        hosts.settle();
        for client in &clients {
            client.check(&hosts);
        }
        for host in 1..=HOSTS {
            assert_eq!(guests(&hosts.cluster, host), Vec::<String>::new());
        }
    }
}
