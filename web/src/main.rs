//! muster-web: the web console, and Ganeti's remote API for existing tools. It is an ordinary client of the master.

mod answer;
mod certificate;
mod config;
mod console;
mod listener;
mod login;
mod metrics;
mod rapi;
mod site;
mod users;

use std::{io::Write, path::PathBuf, process::ExitCode, time::Duration};

use clap::Parser;
use muster_client::{Connection, Error, Master};
use muster_host::{LogFormat, error_chain, init_logging, return_memory_regularly};
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
    time::sleep,
};

use crate::{config::Config, login::Logins, site::Site, users::Users};

/// Between two looks for a master.
const CONNECT_PAUSE: Duration = Duration::from_secs(1);

/// Web console and Ganeti remote API for a Muster cluster
#[derive(Parser)]
#[command(version = env!("MUSTER_LONG_VERSION"))]
struct Arguments {
    /// Configuration file; default /etc/muster/web.toml
    #[arg(long)]
    config: Option<PathBuf>,
    /// Log format
    #[arg(long, value_name = "text|json", default_value = "text")]
    log_format: LogFormat,
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            writeln!(std::io::stderr(), "muster-web: {}", error_chain(&*error)).ok();
            ExitCode::FAILURE
        }
    }
}

#[tokio::main]
async fn run(arguments: &Arguments) -> Result<(), Box<dyn std::error::Error>> {
    let config = Config::load(arguments.config.as_deref())?;
    init_logging(arguments.log_format, config.log.as_deref())?;
    return_memory_regularly()?;
    let tls = certificate::load(&config.state_dir)?;
    let connection = Connection {
        master: config.master.clone(),
        cert: config.cert.clone(),
        key: config.key.clone(),
        ca: config.ca.clone(),
    };
    let users = Users::new(config.users.clone());
    users.check()?;
    let site = Site::new(connect(connection).await?, Logins::new(users), config.open_reads);
    let listener = TcpListener::bind(config.listen)
        .await
        .map_err(|source| ListenError { address: config.listen.to_string(), source })?;
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    tracing::info!(address = %listener.local_addr()?, "serving");
    tokio::select! {
        () = listener::serve(listener, tls, site) => {}
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    Ok(())
}

/// Waits for a master, as after a start of the whole site.
async fn connect(connection: Connection) -> Result<Master, Error> {
    let mut is_told = false;
    loop {
        match Master::connect(connection.clone()).await {
            Err(error @ Error::Unreachable(_)) if !is_told => {
                tracing::warn!(%error, "waiting for the master");
                is_told = true;
            }
            Err(Error::Unreachable(_)) => {}
            found => return found,
        }
        sleep(CONNECT_PAUSE).await;
    }
}

#[derive(Debug, thiserror::Error)]
#[error("could not listen on {address}")]
struct ListenError {
    address: String,
    #[source]
    source: std::io::Error,
}
