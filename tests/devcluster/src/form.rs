//! Forms the cluster with the commands that an operator would type.

use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::mpsc;

use crate::error::DevclusterError;
use crate::layout::{Daemon, Layout, Record};
use crate::{process, start};

/// The nodes that may be ready and wait for their `gnt node add`.
const READY_AHEAD_MAX: usize = 4;

/// Initialises the cluster, and starts and adds all other nodes.
///
/// One thread prepares the next nodes while one is added. With a single CPU that gains nothing, and on an emulated one it makes
/// the TLS handshakes of both miss their limit.
pub(super) fn cluster(layout: &Layout, record: &Record, hypervisor: &str) -> Result<(), DevclusterError> {
    start::all(layout, &[Daemon::Node(1), Daemon::Master(1)])?;
    gnt(layout, &["cluster", "init", "--hypervisor", hypervisor, "dev"])?;
    if std::thread::available_parallelism().is_ok_and(|cpus| cpus.get() == 1) {
        return (2..=record.nodes)
            .try_for_each(|number| add(layout, record, prepare(layout, record, number)?));
    }
    std::thread::scope(|scope| {
        let (sender, ready) = mpsc::sync_channel(READY_AHEAD_MAX);
        // It stops when the receiver has returned an error.
        scope.spawn(move || {
            (2..=record.nodes).all(|number| sender.send(prepare(layout, record, number)).is_ok())
        });
        ready.into_iter().try_for_each(|number| add(layout, record, number?))
    })
}

/// Adds a pending node.
fn add(layout: &Layout, record: &Record, number: u32) -> Result<(), DevclusterError> {
    let name = format!("node{number}");
    gnt(layout, &["node", "add", &name])?;
    if number <= record.masters {
        gnt(layout, &["node", "modify", "--master-candidate", "yes", &name])?;
    }
    Ok(())
}

/// Makes a node pending. Its daemon starts after the join, and so finds the request without having to poll for it.
fn prepare(layout: &Layout, record: &Record, number: u32) -> Result<u32, DevclusterError> {
    join(layout, record, number, &gnt(layout, &["node", "token", "create"])?)?;
    let master = (number <= record.masters).then_some(Daemon::Master(number));
    start::all(layout, &[Daemon::Node(number)].into_iter().chain(master).collect::<Vec<_>>())?;
    Ok(number)
}

/// Runs `gnt` against the first master and gives its stdout.
fn gnt(layout: &Layout, args: &[&str]) -> Result<String, DevclusterError> {
    let mut command = Command::new(process::program("gnt")?);
    command.args(args).env("MUSTER_SOCKET", layout.master_socket(1));
    run(command, format!("gnt {}", args.join(" ")), "")
}

/// Requests the node's admission with a token.
fn join(layout: &Layout, record: &Record, number: u32, token: &str) -> Result<String, DevclusterError> {
    let mut command = Command::new(process::program(record.node_program())?);
    command.arg("join").arg("--config").arg(layout.config(Daemon::Node(number))).args(["--token-file", "-"]);
    process::enter_network(layout, number, &mut command)?;
    run(command, format!("{} join (node{number})", record.node_program()), token)
}

/// Runs a command to its end, with `input` on its stdin.
fn run(mut command: Command, line: String, input: &str) -> Result<String, DevclusterError> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let program = command.get_program().into();
    let mut child = command.spawn().map_err(|source| DevclusterError::Spawn { program, source })?;
    // A command that ends without reading tells why by its status.
    let _ = child.stdin.take().expect("stdin was asked for").write_all(input.as_bytes());
    let output = child.wait_with_output().map_err(DevclusterError::file("wait for", &line))?;
    let (out, err) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    if output.status.success() {
        return Ok(out.into_owned());
    }
    Err(DevclusterError::Command {
        command: line,
        status: output.status.to_string(),
        output: format!("{out}{err}"),
    })
}
