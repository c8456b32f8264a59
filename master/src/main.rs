//! muster-masterd: reads its configuration and serves until it is stopped.

use std::{
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use clap::Parser;
use listenfd::ListenFd;
use muster_host::{
    Config, Daemon, Log, LogFormat, error_chain, init_logging,
    reload::{self, Reloads},
    return_memory_regularly,
};
use muster_master::{
    candidate::Candidate,
    daemon::{HookSource, local_socket::LocalSocket, restore},
    driver::failpoint::{self, Failpoints},
};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::{runtime::Runtime, sync::watch};

/// With the C library's allocator, a job takes a fifth more CPU time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Tasks that don't end by themselves are left behind after this time.
const SHUTDOWN_LIMIT: Duration = Duration::from_millis(200);

/// The master daemon of a Muster cluster.
#[derive(Parser)]
#[command(name = "muster-masterd", version = env!("MUSTER_LONG_VERSION"))]
struct Arguments {
    /// Configuration file (default: /etc/muster/masterd.toml)
    #[arg(long)]
    config: Option<PathBuf>,
    /// Log format
    #[arg(long, value_name = "text|json", default_value = "text")]
    log_format: LogFormat,
    /// Make the running daemon with this process ID reload its configuration, then exit
    #[arg(long, value_name = "PID", exclusive = true)]
    reload: Option<u32>,
    /// Make the next start use this host's configuration even if the nodes have seen a newer one, then exit; no
    /// master may be running on any host
    #[arg(long)]
    accept_loss: bool,
    /// Check this backup, replace the store with it, and exit; no master may be running here
    #[arg(long, value_name = "FILE", conflicts_with = "accept_loss")]
    restore: Option<PathBuf>,
    /// With --restore: the cluster's keys, as saved by `gnt-cluster export-keys`
    #[arg(long, value_name = "FILE", requires = "restore")]
    keys: Option<PathBuf>,
    /// List the points at which MUSTER_FAILPOINT can make the daemon kill itself, and exit
    #[arg(long)]
    failpoints: bool,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(pid) = arguments.reload {
        return reload::request("muster-masterd", pid);
    }
    if arguments.failpoints {
        use std::io::Write;
        let mut out = std::io::stdout().lock();
        return match writeln!(out, "{}", failpoint::NAMES.join("\n")) {
            Ok(()) => ExitCode::SUCCESS,
            Err(_) => ExitCode::FAILURE,
        };
    }
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
    match run(arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{}", error_chain(&*error));
            use std::io::Write;
            writeln!(std::io::stderr(), "muster-masterd: {}", error_chain(&*error)).ok();
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Arguments) -> Result<(), Box<dyn std::error::Error>> {
    let config = Config::load(Daemon::Master, arguments.config.as_deref())?;
    let log = init_logging(arguments.log_format, config.log.as_deref())?;
    if let Some(file) = &arguments.restore {
        let told = restore::run(&config, file, arguments.keys.as_deref())?;
        use std::io::Write;
        return Ok(writeln!(std::io::stdout(), "{told}")?);
    }
    if arguments.accept_loss {
        Candidate::accept_loss(&config)?;
        use std::io::Write;
        let told = "now start muster-masterd: it will continue with this host's configuration and take over from any other master";
        return Ok(writeln!(std::io::stdout(), "{told}")?);
    }
    let failpoints = Failpoints::from_env()?;
    // Changes the environment, which no other thread may be reading.
    let socket = ListenFd::from_env().take_unix_listener(0)?;
    // Looked up now: an upgrade may have put another program in its place by then.
    let program = std::env::current_exe()?;
    return_memory_regularly()?;
    // Each node needs a socket, and the usual soft limit is 1024. This daemon starts no program that might mind.
    let files = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files }) {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let hook_source = follow_reloads(&runtime, config.clone(), log)?;
    let left = muster_master::daemon::serve::run(&runtime, config, hook_source, socket, failpoints);
    // What still runs was the master's, or waits for it.
    runtime.shutdown_timeout(SHUTDOWN_LIMIT);
    match left? {
        None => Ok(()),
        Some(socket) => Err(begin_anew(&program, &socket).into()),
    }
}

/// Serves reload requests. Returns the settings that they can change.
fn follow_reloads(
    runtime: &Runtime,
    mut config: Config,
    log: Arc<Log>,
) -> std::io::Result<watch::Receiver<HookSource>> {
    let _context = runtime.enter();
    let (sender, hook_source) = watch::channel(HookSource::from(&config));
    runtime.spawn(Reloads::listen()?.serve(move || {
        let changes = config.reload(Daemon::Master, &log)?;
        sender.send_replace(HookSource::from(&config));
        Ok(changes)
    }));
    Ok(hook_source)
}

/// Replaces this process by a new one, which starts as every daemon does; gives why that failed. A place to die at was for this one
/// alone.
fn begin_anew(program: &Path, socket: &LocalSocket) -> std::io::Error {
    let mut next = std::process::Command::new(program);
    next.args(std::env::args_os().skip(1)).env_remove(failpoint::VARIABLE);
    match socket.leave_to(&mut next) {
        Ok(()) => next.exec(),
        Err(error) => error,
    }
}
