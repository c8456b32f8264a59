//! The entry point of a node daemon: command line, logging, runtime, signals and exit codes.

use std::{
    error::Error,
    io::{self, IsTerminal, Write},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
};

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use muster_host::{
    CONFIG_BYTES_MAX, Config, Daemon, Log, LogFormat, PreparedProcess, UserFile, error_chain, init_logging,
    reload::{self, Reloads},
    take_lock, tasks,
};
use muster_proto::transport::{Fingerprint, connect_unix};
use tokio::{
    runtime::{Builder, Runtime},
    signal::unix::{SignalKind, signal},
};
use tokio_util::sync::CancellationToken;

use crate::{
    Agent, AgentError, JoinError, NodeLock, PartError, PartOpener, Token, join, leave, serve, trust_master,
};

/// The operation failed or was refused.
const EXIT_FAILED: u8 = 1;
/// Wrong usage.
const EXIT_USAGE: u8 = 2;
/// The master can't be reached.
const EXIT_UNREACHED: u8 = 3;

#[derive(Parser)]
#[command(disable_help_subcommand = true)]
struct Arguments<C: Subcommand> {
    /// The configuration file [default: /etc/muster/noded.toml]
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The log format.
    #[arg(long, global = true, value_enum, default_value_t)]
    log_format: LogFormat,
    /// Make the running daemon with this process ID reload its configuration, then exit.
    #[arg(long, value_name = "PID", exclusive = true)]
    reload: Option<u32>,
    #[command(subcommand)]
    form: Option<Form<C>>,
}

#[derive(Subcommand)]
enum Form<C: Subcommand> {
    /// Request to join a cluster as a node.
    Join {
        /// The file with the token that `gnt-node token create` printed; `-` reads standard input, and prompts on a terminal.
        #[arg(long, value_name = "FILE", default_value = "-")]
        token_file: PathBuf,
    },
    /// Leave the cluster that this host is a node of.
    Leave,
    /// Trust a different master key: after a restore without keys, or when another master took over this node.
    TrustMaster {
        /// The master key, as shown by `gnt-cluster info` on the master.
        #[arg(value_name = "KEY")]
        key: Fingerprint,
    },
    #[command(flatten)]
    Extra(C),
}

/// The subcommands that one program adds to those of every node daemon.
pub trait Subcommands: Subcommand {
    /// Runs the subcommand. Logging goes to standard error.
    ///
    /// # Errors
    /// When it fails; the program prints the error and exits with 1.
    fn run(self, config: &Config) -> Result<(), PartError>;
}

/// The subcommands of a program that adds none.
#[derive(Debug, Subcommand)]
pub enum NoSubcommands {}

impl Subcommands for NoSubcommands {
    fn run(self, _config: &Config) -> Result<(), PartError> {
        match self {}
    }
}

type Failure = Box<dyn Error + Send + Sync>;

/// Runs the program of a node daemon that has these parts, and the additional subcommands `C`.
pub fn main<C: Subcommands>(
    process: PreparedProcess,
    name: &'static str,
    version: &'static str,
    about: &'static str,
    parts: &[PartOpener],
) -> ExitCode {
    let command = Arguments::<C>::command().name(name).version(version).about(about);
    let parsed = command.try_get_matches().and_then(|found| Arguments::<C>::from_arg_matches(&found));
    let arguments = match parsed {
        Ok(arguments) => arguments,
        Err(error) => {
            // To standard output where help or version was asked for.
            drop(error.print());
            return if error.use_stderr() { ExitCode::from(EXIT_USAGE) } else { ExitCode::SUCCESS };
        }
    };
    if let Some(pid) = arguments.reload {
        return reload::request(name, pid);
    }
    let ended = match arguments.form {
        None => daemon(process, arguments.config.as_deref(), arguments.log_format, parts),
        Some(Form::Join { token_file }) => {
            let runs_guests = parts.iter().any(|part| part.runs_guests);
            join_form(arguments.config.as_deref(), &token_file, runs_guests)
        }
        Some(Form::Leave) => leave_form(arguments.config.as_deref()),
        Some(Form::TrustMaster { key }) => trust_form(arguments.config.as_deref(), key),
        Some(Form::Extra(command)) => extra_form(arguments.config.as_deref(), arguments.log_format, command),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let unreached = matches!(error.downcast_ref(), Some(JoinError::Dial(_) | JoinError::Silent));
            drop(writeln!(io::stderr(), "{name}: {}", error_chain(&*error)));
            ExitCode::from(if unreached { EXIT_UNREACHED } else { EXIT_FAILED })
        }
    }
}

fn daemon(
    process: PreparedProcess,
    config: Option<&Path>,
    log_format: LogFormat,
    parts: &[PartOpener],
) -> Result<(), Failure> {
    let config = Config::load(Daemon::Node, config)?;
    let log = init_logging(log_format, config.log.as_deref())?;
    let mut builder = Builder::new_multi_thread();
    if !parts.iter().any(|part| part.runs_guests) {
        // Hook calls need little CPU time, and most of that would go to waking other threads.
        builder.worker_threads(1);
    }
    let runtime = builder.enable_all().build()?;
    let ended = runtime.block_on(run(process, config, log, parts));
    // Scripts go on under their supervisors, which the next daemon finds.
    runtime.shutdown_background();
    if let Err(error) = &ended {
        tracing::error!(error = error_chain(&**error), "exiting after an error");
    }
    ended
}

async fn run(
    process: PreparedProcess,
    config: Config,
    log: Arc<Log>,
    parts: &[PartOpener],
) -> Result<(), Failure> {
    let stopping = stop_at_signals()?;
    let reloads = Reloads::listen()?;
    let lock = take_lock(|| NodeLock::acquire(&config), |error| matches!(error, AgentError::InUse(_)))?;
    let _supervision = tasks::supervise(config.state_dir.join("tasks/node"));
    let agent = Arc::new(Agent::open(process, lock, config, parts, stopping).await?);
    let reloaded = Arc::clone(&agent);
    tokio::spawn(reloads.serve(move || reloaded.reload(&log)));
    serve(agent).await?;
    tracing::info!("stopped");
    Ok(())
}

/// A token that is cancelled when the process is told to end.
fn stop_at_signals() -> io::Result<CancellationToken> {
    let stopping = CancellationToken::new();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let token = stopping.clone();
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        tracing::info!("received a signal to stop");
        token.cancel();
    });
    Ok(stopping)
}

fn join_form(config: Option<&Path>, token_file: &Path, runs_guests: bool) -> Result<(), Failure> {
    let config = Config::load(Daemon::Node, config)?;
    let token = read_token(token_file)?;
    let runtime = Runtime::new()?;
    let joined = runtime.block_on(join(&config, &token, runs_guests))?;
    if runtime.block_on(connect_unix(&config.node_socket())).is_err() {
        let unit = if runs_guests { "muster-noded" } else { "muster-hooksrv" };
        writeln!(
            io::stderr(),
            "note: the node daemon is not running; start it with: systemctl enable --now {unit}"
        )?;
    }
    let (name, cluster) = (&joined.name, &joined.cluster_name);
    let key = joined.key();
    writeln!(
        io::stdout(),
        "{name} is pending on cluster {cluster} with the key {key}\n\
         check that `gnt-node pending` shows the same key, then run: gnt-node add {name}"
    )?;
    Ok(())
}

fn leave_form(config: Option<&Path>) -> Result<(), Failure> {
    let config = Config::load(Daemon::Node, config)?;
    let text = match Runtime::new()?.block_on(leave(&config))? {
        true => "left the cluster",
        false => "this host is not in a cluster",
    };
    writeln!(io::stdout(), "{text}")?;
    Ok(())
}

fn trust_form(config: Option<&Path>, key: Fingerprint) -> Result<(), Failure> {
    let config = Config::load(Daemon::Node, config)?;
    let name = Runtime::new()?.block_on(trust_master(&config, key))?;
    writeln!(io::stdout(), "{name} now trusts the master with the key {key}")?;
    Ok(())
}

fn extra_form(
    config: Option<&Path>,
    log_format: LogFormat,
    command: impl Subcommands,
) -> Result<(), Failure> {
    let config = Config::load(Daemon::Node, config)?;
    init_logging(log_format, None)?;
    command.run(&config)
}

fn read_token(path: &Path) -> Result<Token, Failure> {
    if path == Path::new("-") && io::stdin().is_terminal() {
        write!(io::stderr(), "Paste the token from `gnt-node token create`: ")?;
        let mut line = String::new();
        io::stdin().read_line(&mut line)?;
        return Ok(line.trim().parse()?);
    }
    let file = UserFile::read_or_stdin(path, CONFIG_BYTES_MAX)?;
    let mut lines = file.lines();
    let line = lines.next().ok_or_else(|| format!("there is no token in {}", file.name()))?;
    let token = line.content()?.parse().map_err(|why| line.error(error_chain(&why)))?;
    match lines.next() {
        Some(second) => Err(second.error("a token file must contain exactly one token, on one line").into()),
        None => Ok(token),
    }
}
