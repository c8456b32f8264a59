//! Arguments of `gnt-instance console`.

use clap::{ArgGroup, Args};
use muster_core::names::{InstanceName, NodeName};

use super::{common::ReasonFlag, values};

/// The instance, and the choice between its serial console, its screen and its logs.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("console_mode").args(["show_cmd", "vnc", "log"])))]
#[command(group(ArgGroup::new("console_result").args(["vnc", "log"])))]
pub(crate) struct ConsoleArgs {
    /// The instance
    #[arg(value_name = "INSTANCE", value_parser = values::instance)]
    pub(crate) name: InstanceName,
    /// Print the command that connects, instead of running it
    #[arg(long)]
    pub(crate) show_cmd: bool,
    /// Offer the guest's screen to one VNC viewer on 127.0.0.1, with a one-time password
    #[arg(long)]
    pub(crate) vnc: bool,
    /// With --vnc: listen on this port instead of a free one
    #[arg(long, value_name = "PORT", requires = "vnc", conflicts_with_all = ["log", "show_cmd"])]
    #[arg(value_parser = port)]
    pub(crate) port: Option<u16>,
    /// Print the console log and QEMU's log, also of a stopped instance
    #[arg(long)]
    pub(crate) log: bool,
    /// With --log: read the logs on this node instead of the primary
    #[arg(short, long, value_name = "NODE", requires = "log", conflicts_with_all = ["vnc", "show_cmd"])]
    #[arg(value_parser = values::node)]
    pub(crate) node: Option<NodeName>,
    /// With --vnc or --log: print the result as JSON
    #[arg(long, requires = "console_result")]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) reason: ReasonFlag,
}

fn port(text: &str) -> Result<u16, String> {
    let port = text.parse().ok().filter(|port| *port > 0);
    port.ok_or_else(|| format!("it must be a whole number from 1 to {}", u16::MAX))
}
