//! Implementation of `gnt-web start`. The first user of the users file starts the console too.

use std::{
    net::{Ipv4Addr, SocketAddr, TcpListener},
    path::Path,
    process::Stdio,
    time::Duration,
};

use muster_host::{
    MODE_PUBLIC, addresses, error_chain, systemd,
    web::{CONFIG_FILE, WebConfig},
    write_atomic,
};
use tokio::{process::Command, time::timeout};

use crate::{
    exit::Failure,
    output::{note, print},
};

const UNIT: &str = "muster-web.service";
/// Longer than the unit's own limit for a start.
const SYSTEMCTL_LIMIT: Duration = Duration::from_secs(120);

/// Enables and starts the unit. A console that runs already keeps its configuration.
pub(super) async fn run() -> Result<(), Failure> {
    let refused = |why: String| Failure::Refused(format!("cannot start the console: {why}"));
    if !has_unit().await {
        return Err(refused(format!(
            "this host does not run systemd, or has no {UNIT}; install the unit, or run muster-web yourself"
        )));
    }
    let urls = if systemctl(&["is-active"]).await.is_ok() {
        systemctl(&["enable"]).await.map_err(refused)?;
        urls(WebConfig::load(None).map_err(|error| refused(error_chain(&error)))?.listen)
    } else {
        enable().await.map_err(refused)?
    };
    print(&format!("the console is at {}\n", urls.join(" and ")))
}

async fn has_unit() -> bool {
    systemd::is_booted() && systemctl(&["cat"]).await.is_ok()
}

/// Enables and starts the unit, unless it is running or this host has none.
pub(super) async fn start_for_first_user() -> Result<(), Failure> {
    if !has_unit().await || systemctl(&["is-active"]).await.is_ok() {
        return Ok(());
    }
    let urls = enable().await.map_err(|why| {
        Failure::Refused(format!(
            "the user was added, but the console did not start: {why}; then run gnt-web start"
        ))
    })?;
    note(&format!("the console is at {}", urls.join(" and ")));
    Ok(())
}

/// Returns the console's URLs.
async fn enable() -> Result<Vec<String>, String> {
    let mut listen = WebConfig::load(None).map_err(|error| error_chain(&error))?.listen;
    // The daemon's own default stays the loopback address, on which existing installations rely.
    if Path::new(CONFIG_FILE).symlink_metadata().is_err() {
        listen.set_ip(Ipv4Addr::UNSPECIFIED.into());
        let text = format!("listen = \"{listen}\"\n");
        write_atomic(CONFIG_FILE.as_ref(), text.as_bytes(), MODE_PUBLIC)
            .map_err(|error| error_chain(&error))?;
    }
    // Ganeti's remote API has the same port.
    TcpListener::bind(listen)
        .map_err(|error| format!("cannot listen on {listen}: {error}; change `listen` in {CONFIG_FILE}"))?;
    systemctl(&["enable", "--now"])
        .await
        .map_err(|why| format!("{why}; fix the cause that journalctl -u {UNIT} shows"))?;
    Ok(urls(listen))
}

fn urls(listen: SocketAddr) -> Vec<String> {
    let own = addresses::list().unwrap_or_default().into_iter().map(|address| address.ip);
    let own = own.filter(|ip| listen.ip().is_unspecified() && ip.is_ipv4());
    let urls: Vec<String> = own.map(|ip| format!("https://{ip}:{}", listen.port())).collect();
    if urls.is_empty() { vec![format!("https://{listen}")] } else { urls }
}

async fn systemctl(arguments: &[&str]) -> Result<(), String> {
    let mut command = Command::new("systemctl");
    command.args(arguments).arg(UNIT).stdin(Stdio::null()).kill_on_drop(true);
    let shown = format!("systemctl {}", arguments.join(" "));
    match timeout(SYSTEMCTL_LIMIT, command.output()).await {
        Ok(Ok(output)) if output.status.success() => Ok(()),
        Ok(Ok(output)) => {
            let errors = String::from_utf8_lossy(&output.stderr);
            let cause = errors.lines().find(|line| !line.starts_with("Created symlink")).unwrap_or_default();
            Err(format!("{shown} failed: {}", cause.trim_end_matches('.')))
        }
        Ok(Err(error)) => Err(format!("cannot run {shown}: {error}")),
        Err(_) => Err(format!("{shown} did not finish within {} s", SYSTEMCTL_LIMIT.as_secs())),
    }
}
