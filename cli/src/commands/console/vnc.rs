//! `gnt-instance console --vnc`: offers a guest's screen to one VNC viewer on this host.

use std::time::Duration;

use muster_client::{
    Master, answer,
    fields::is_running,
    vnc::{ClosedBy, Listener, Tunnel, VIEWER_TIMEOUT},
};
use muster_proto::v1::{InstanceInfo, ListInstancesRequest};
use serde_json::json;
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{Instant, sleep},
};

use crate::{
    args::{ConnectionFlags, ConsoleArgs},
    exit::Failure,
    output::{note, print, print_json},
};

/// Longest wait for the master to learn why a screen has closed: QEMU exits before the job that stops it commits.
const CAUSE_TIMEOUT: Duration = Duration::from_secs(15);
const CAUSE_POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) async fn run(connection: &ConnectionFlags, args: ConsoleArgs) -> Result<(), Failure> {
    let master = Master::connect(connection).await?;
    let (name, reason) = (args.name.as_str(), args.reason.text());
    // Only a check: the viewer gets a new tunnel, to the node that has the guest by then.
    drop(Tunnel::open(&master, name, &reason).await?);
    let listener = Listener::bind(args.port.unwrap_or(0)).await?;
    let mut interrupt = signal(SignalKind::interrupt())
        .map_err(|error| Failure::Refused(format!("could not listen for signals: {error}")))?;
    let (address, password) = (listener.address(), listener.password().as_str());
    let (host, port) = (address.ip().to_string(), address.port());
    match args.json {
        true => print_json(&json!({ "instance": name, "host": host, "port": port, "password": password }))?,
        false => print(&format!("address: {address}\npassword: {password}"))?,
    }
    note(&format!(
        "waiting {} minutes for a viewer, such as: vncviewer {host}::{port}",
        VIEWER_TIMEOUT.as_secs() / 60
    ));
    tokio::select! {
        ended = session(&master, name, &reason, listener) => ended,
        _ = interrupt.recv() => Ok(()),
    }
}

async fn session(master: &Master, name: &str, reason: &str, listener: Listener) -> Result<(), Failure> {
    let viewer = listener.admit(VIEWER_TIMEOUT, || note("refused a viewer with a wrong password")).await?;
    let opened = async { Ok((Tunnel::open(master, name, reason).await?, fetch(master, name).await?)) };
    let (tunnel, before) = match opened.await {
        Ok(opened) => opened,
        Err::<_, Failure>(failure) => {
            viewer.refuse(&failure.to_string()).await;
            return Err(failure);
        }
    };
    note(&format!("a viewer is connected to the screen of {name}"));
    let ended = tunnel.relay(viewer).await;
    if ended == Ok(ClosedBy::Viewer) {
        note("the viewer has disconnected");
        return Ok(());
    }
    note("the screen has closed");
    if let Some(cause) = cause(master, &before).await {
        note(&cause);
        return Ok(());
    }
    ended?;
    Err(Failure::Refused(format!(
        "lost the screen of {name}: the guest or a daemon was restarted, or another viewer took the screen for \
         itself; run the command again"
    )))
}

async fn fetch(master: &Master, name: &str) -> Result<InstanceInfo, Failure> {
    let request = ListInstancesRequest { names: vec![name.to_owned()], live: false, ask_agents: false };
    let found = answer(master.queries().list_instances(request)).await?.instances.pop();
    found.ok_or_else(|| Failure::Refused(format!("the master did not describe {name}")))
}

/// Waits until the instance has moved or stopped, and says which; `None` if it has not, or the master does not answer.
async fn cause(master: &Master, before: &InstanceInfo) -> Option<String> {
    let (name, deadline) = (&before.name, Instant::now() + CAUSE_TIMEOUT);
    loop {
        let now = fetch(master, name).await.ok()?;
        if now.primary != before.primary {
            return Some(format!("{name} has moved to {}; run the command again", now.primary));
        }
        // Until a migration or a shutdown commits, its guest seems to have failed.
        let is_late = Instant::now() >= deadline;
        if is_running(&now) == Some(false) && (is_late || !now.status.starts_with("ERROR_")) {
            return Some(format!("{name} has stopped ({})", now.status));
        }
        if is_late {
            return None;
        }
        sleep(CAUSE_POLL_INTERVAL).await;
    }
}
