//! Debian's guest agent in a real guest: its addresses, and shutdowns with and without its help.

use muster_proto::v1::{AgentReport, AskAgentsRequest, Guest};
use serde_json::json;

use crate::{
    data_certificates::new_ca,
    hosts::Host,
    program::{context, uuid, wait_within},
    qemu::{BOOT_LIMIT, Bench, guest, reboot, start, stop, with_hv},
};

const LIMIT_MS: u64 = 120_000;

fn diskless(os: &str, generation: u64) -> Guest {
    Guest { disks: Vec::new(), generation, ..guest(os) }
}

async fn ask(bench: &Bench) -> Option<AgentReport> {
    let request = AskAgentsRequest { context: context(), instance_uuids: vec![uuid(1), uuid(9), uuid(1)] };
    let answer = bench.program.node().await.ask_agents(request).await.expect("the node answers");
    let mut reports = answer.into_inner().reports;
    let report = reports.remove(&uuid(1));
    assert!(reports.is_empty(), "an unknown guest has no report: {reports:?}");
    report
}

/// Waits for an answer of the agent, which can miss the limit on a busy machine.
async fn answer(bench: &Bench) -> AgentReport {
    wait_within(BOOT_LIMIT, async || ask(bench).await.filter(|report| report.problem.is_none())).await
}

async fn has_problem(bench: &Bench, problem: &str) {
    let matches = async || ask(bench).await?.problem.filter(|found| found.contains(problem));
    wait_within(BOOT_LIMIT, matches).await;
}

/// Runs a command that starts the agent.
async fn start_agent(bench: &Bench, command: &str) {
    let mut console = bench.console().await.expect("the console is free");
    console.enter(command);
    console.says("AGENT READY").await;
}

#[tokio::test]
async fn the_agent_works_after_a_restart_and_a_migration() {
    let ca = new_ca();
    let (mut one, two) = (Host::start(&ca, 1).await, Host::start(&ca, 2).await);
    assert_eq!(ask(&one.bench).await, None);
    one.bench.call(start(diskless("small", 0))).await.unwrap();
    one.bench.booted(1).await;
    has_problem(&one.bench, "no agent is running").await;
    start_agent(&one.bench, "ip address add 192.0.2.7/24 dev eth0; agent").await;
    let report = answer(&one.bench).await;
    let [eth0] = &report.interfaces[..] else { panic!("{report:?}") };
    assert_eq!((eth0.name.as_str(), eth0.mac.as_str()), ("eth0", "aa:00:00:00:00:01"));
    assert_eq!(eth0.addresses, ["192.0.2.7/24"]);

    one.restart().await;
    assert_eq!(answer(&one.bench).await, report);
    one.bench.qmp("stop", &json!({}));
    has_problem(&one.bench, "paused").await;
    one.bench.qmp("cont", &json!({}));

    let port = two.receive(diskless("small", 1), "node1").await.unwrap();
    one.send(&two, port).await.unwrap();
    one.finish().await.unwrap();
    two.resume().await.unwrap();
    assert_eq!(ask(&one.bench).await, None);
    assert!(one.bench.logs().await.0.contains("AGENT READY"), "the log stays on the source");
    assert_eq!(answer(&two.bench).await, report);

    // From here on, only the agent can shut the guest down.
    let mut console = two.bench.console().await.unwrap();
    console.enter("kill -STOP $(pidof dd); echo deaf$((1+1))");
    console.says("deaf2").await;
    two.bench.call(stop(LIMIT_MS)).await.unwrap();
    let (log, _) = two.bench.logs().await;
    assert!(log.contains("GUEST DOWN BY AGENT"), "{log}");
    two.bench.nothing_is_left().await;
}

#[tokio::test]
async fn a_guest_without_an_agent_port_has_no_report() {
    let bench = Bench::start().await;
    let fake = Guest { hypervisor: "fake".to_owned(), ..diskless("none", 0) };
    for guest in [with_hv(diskless("none", 0), "use_guest_agent=false"), fake] {
        bench.call(start(guest)).await.unwrap();
        assert_eq!(ask(&bench).await, None);
        bench.call(stop(0)).await.unwrap();
    }
    let request = AskAgentsRequest { context: context(), instance_uuids: vec!["web1".to_owned()] };
    let refused = bench.program.node().await.ask_agents(request).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::InvalidArgument, "{refused}");
}

mod long {
    use super::*;

    #[tokio::test]
    async fn a_reboot_uses_the_agent_and_falls_back_to_the_power_button() {
        let bench = Bench::start().await;
        bench.call(start(diskless("small", 0))).await.unwrap();
        bench.booted(1).await;
        let pid = bench.pid().await;
        start_agent(&bench, "kill -STOP $(pidof dd); agent").await;
        bench.call(reboot(LIMIT_MS)).await.unwrap();
        bench.booted(2).await;
        assert_eq!(bench.processes(), [pid]);
        has_problem(&bench, "no agent is running").await;

        // An agent that accepts the command without effect.
        start_agent(&bench, "agent >/said; echo '#!/bin/sh' >/sbin/shutdown; cat /said").await;
        bench.call(reboot(LIMIT_MS)).await.unwrap();
        bench.booted(3).await;

        // An agent that hangs.
        start_agent(&bench, "agent >/said; kill -STOP $(pidof qemu-ga); cat /said").await;
        has_problem(&bench, "did not answer in time").await;
        bench.call(stop(LIMIT_MS)).await.unwrap();
        let (log, _) = bench.logs().await;
        let shutdowns: Vec<_> =
            log.lines().filter_map(|line| Some(line.split_once("GUEST DOWN")?.1.trim())).collect();
        assert_eq!(shutdowns, ["BY AGENT", "", ""], "{log}");
    }
}
