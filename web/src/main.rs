//! muster-web: the web console, and Ganeti's remote API for existing tools. It is an ordinary client of the master.

mod answer;
mod auth;
mod certificate;
mod console;
mod deadline;
mod expiry;
mod graphs;
mod listener;
mod login;
mod metrics;
mod rapi;
mod settings;
mod site;
mod users;

use std::{io::Write, path::PathBuf, process::ExitCode, sync::Arc, time::Duration};

use clap::Parser;
use http::StatusCode;
use muster_client::{Connection, Error, Master};
use muster_host::{
    LogFormat, error_chain, init_logging,
    reload::{self, Reloads},
    systemd::{notify_ready, notify_status},
    tasks,
    web::WebConfig,
};
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
    sync::watch,
    time::sleep,
};

use crate::{answer::Refusal, listener::Handler, settings::Reloader, site::Site};

/// With the C library's allocator, over a third of the CPU time of a long list goes to allocation.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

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
    /// Make the running daemon with this process ID reload its configuration and certificate, then exit
    #[arg(long, value_name = "PID", exclusive = true)]
    reload: Option<u32>,
    /// Print the method and path of every HTTP route, then exit
    #[arg(long, exclusive = true)]
    list_routes: bool,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(pid) = arguments.reload {
        return reload::request("muster-web", pid);
    }
    if arguments.list_routes {
        return writeln!(std::io::stdout(), "{}", site::routes().join("\n"))
            .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            writeln!(std::io::stderr(), "muster-web: {}", error_chain(&*error)).ok();
            ExitCode::FAILURE
        }
    }
}

#[tokio::main]
async fn run(arguments: &Arguments) -> Result<(), Box<dyn std::error::Error>> {
    let config = WebConfig::load(arguments.config.as_deref())?;
    let log = init_logging(arguments.log_format, config.log.as_deref())?;
    let _supervision = tasks::supervise(config.state_dir.join("tasks/web"));
    let mut reloader = Reloader::open(arguments.config.clone(), config.clone(), log)?;
    let (logins, settings) = (reloader.logins.clone(), reloader.current.subscribe());
    tokio::spawn(Reloads::listen()?.serve(move || reloader.reload()));
    graphs::open(&config.state_dir);
    let connection = Connection { master: config.master, cert: config.cert, key: config.key, ca: config.ca };
    let host = certificate::host_name().unwrap_or_else(|_| config.listen.ip().to_string());
    let server = format!("{host}:{}", config.listen.port());
    let connect = async || {
        let master = Master::connect(connection.clone()).await?;
        graphs::sample_nodes(master.clone());
        expiry::report(master.clone(), settings.clone(), server.clone());
        Ok(Arc::new(Site::new(master, logins.clone(), settings.clone())))
    };
    let handler = watch::Sender::new(handler_from(connect().await)?);
    let listener = TcpListener::bind(config.listen)
        .await
        .map_err(|source| ListenError { address: config.listen.to_string(), source })?;
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    tracing::info!(address = %listener.local_addr()?, "serving");
    notify_ready();
    tokio::select! {
        () = listener::serve(listener, settings.clone(), handler.subscribe()) => {}
        Err(error) = await_master(&handler, connect) => return Err(error.into()),
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    Ok(())
}

/// An unreachable master is waited for, as after a start of the whole site. Other errors end the daemon.
fn handler_from(connected: Result<Arc<Site>, Error>) -> Result<Handler, Error> {
    match connected {
        Err(Error::Unreachable(why)) => {
            Ok(Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, format!("waiting for the master: {why}"))))
        }
        connected => connected.map(Ok),
    }
}

/// Connects until there is a handler. Meanwhile the log, systemd and clients get the cause.
async fn await_master(
    handler: &watch::Sender<Handler>,
    connect: impl AsyncFn() -> Result<Arc<Site>, Error>,
) -> Result<(), Error> {
    let Err(refusal) = handler.borrow().clone() else { return Ok(()) };
    tracing::warn!("{}", refusal.explain);
    notify_status(&refusal.explain);
    while handler.borrow().is_err() {
        sleep(CONNECT_PAUSE).await;
        drop(handler.send_replace(handler_from(connect().await)?));
    }
    tracing::info!("connected to the master");
    notify_status("connected to the master");
    Ok(())
}

#[derive(Debug, thiserror::Error)]
#[error("could not listen on {address}")]
struct ListenError {
    address: String,
    #[source]
    source: std::io::Error,
}
