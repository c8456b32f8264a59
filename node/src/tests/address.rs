//! M8: this host has the master address as long as its master asks for it, and no other one has greeted this node.

use std::{
    fs::OpenOptions,
    io::Write,
    net::{IpAddr, TcpListener},
    time::Duration,
};

use muster_proto::{transport::LEASE_LIMIT, v1};
use tokio::time::{Instant, sleep};
use tonic::Code;

use super::daemon::{Daemon, context, hello, new_ca, wait_for};

/// `lo` is on every host, and these addresses are nobody's there.
const NOT_RUN: &str = "a node daemon that has the master address: this needs root";

fn wanted(epoch: u64, ip: &str) -> v1::HoldAddressRequest {
    let (ip, netdev) = (Some(ip.to_owned()), "lo".to_owned());
    v1::HoldAddressRequest { context: context(epoch, 1), ip, netdev, ..v1::HoldAddressRequest::default() }
}

fn is_there(ip: &str) -> bool {
    let ip: IpAddr = ip.parse().unwrap();
    TcpListener::bind((ip, 0)).is_ok()
}

async fn hold(daemon: &Daemon, request: v1::HoldAddressRequest) -> Option<String> {
    daemon.agent_client().await.hold_address(request).await.unwrap().into_inner().failure
}

/// `None` where this test can't change addresses. That is told as the tests in `tests/it` tell it.
async fn member() -> Option<Daemon> {
    if !rustix::process::geteuid().is_root() {
        if let Some(place) = std::env::var_os("MUSTER_NOT_RUN") {
            assert_ne!(place, "fail", "{NOT_RUN}");
            let mut file = OpenOptions::new().create(true).append(true).open(place).unwrap();
            // One write, because other tests append at the same time.
            file.write_all(format!("{NOT_RUN}\n").as_bytes()).unwrap();
        }
        return None;
    }
    let daemon = Daemon::start().await;
    daemon.make_member(&new_ca()).await;
    Some(daemon)
}

#[tokio::test(flavor = "multi_thread")]
async fn m8_the_master_address_goes_when_its_master_falls_silent() {
    let Some(daemon) = member().await else { return };
    let ip = "198.51.100.81";
    let begun = Instant::now();
    while begun.elapsed() < LEASE_LIMIT + Duration::from_secs(1) {
        assert_eq!(hold(&daemon, wanted(1, ip)).await, None);
        assert!(is_there(ip));
        sleep(Duration::from_millis(200)).await;
    }
    let renewed = Instant::now();
    wait_for(async || (!is_there(ip)).then_some(())).await;
    assert!(renewed.elapsed() > LEASE_LIMIT - Duration::from_secs(1), "{:?}", renewed.elapsed());
    assert_eq!(hold(&daemon, wanted(1, ip)).await, None, "it may come back");
    assert!(is_there(ip));
    assert_eq!(hold(&daemon, v1::HoldAddressRequest { ip: None, ..wanted(1, ip) }).await, None);
    assert!(!is_there(ip));
}

#[tokio::test(flavor = "multi_thread")]
async fn m8_the_master_address_is_gone_when_another_masters_greeting_is_answered() {
    let Some(mut daemon) = member().await else { return };
    let (ip, other) = ("198.51.100.82", "198.51.100.83");
    assert_eq!(hold(&daemon, wanted(1, ip)).await, None);
    let mut client = daemon.agent_client().await;
    client.hello(hello(1, 1, &[])).await.unwrap();
    assert!(is_there(ip), "its own master may greet again");
    client.hello(hello(2, 1, &[])).await.unwrap();
    assert!(!is_there(ip));
    let refused = client.hold_address(wanted(1, ip)).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition, "{refused}");
    assert_eq!(hold(&daemon, wanted(2, ip)).await, None);
    assert_eq!(hold(&daemon, wanted(2, other)).await, None);
    assert!(is_there(other) && !is_there(ip), "it has one at a time");
    daemon.restart().await;
    assert!(!is_there(other));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_that_is_missing_is_named_to_the_master() {
    let Some(daemon) = member().await else { return };
    let missing = v1::HoldAddressRequest { netdev: "nosuch0".to_owned(), ..wanted(1, "198.51.100.84") };
    assert_eq!(hold(&daemon, missing).await.as_deref(), Some("there is no network device nosuch0"));
}
