//! A daemon that only runs hooks, for hosts that authorise operations and have no instances.

use std::{env::args_os, process::ExitCode};

use muster_hooksrv::{HOOKS, rehearsal_main, supervisor_main};
use muster_host::prepare_process;
use muster_node::NoSubcommands;

fn main() -> ExitCode {
    let process = prepare_process();
    let ended = supervisor_main(process, args_os().skip(1)).or_else(|| rehearsal_main(args_os().skip(1)));
    if let Some(ended) = ended {
        return ended;
    }
    let about = "Runs a cluster's hook scripts on a host without instances";
    let version = env!("MUSTER_LONG_VERSION");
    muster_node::main::<NoSubcommands>(process, "muster-hooksrv", version, about, &[HOOKS])
}
