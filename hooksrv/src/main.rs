//! A daemon that only runs hooks, for hosts that authorise operations and have no instances.

use std::{env::args_os, process::ExitCode};

use muster_hooksrv::{HOOKS, rehearsal_main, supervisor_main};
use muster_host::prepare_process;

fn main() -> ExitCode {
    let process = prepare_process();
    let ended = supervisor_main(process, args_os().skip(1)).or_else(|| rehearsal_main(args_os().skip(1)));
    if let Some(ended) = ended {
        return ended;
    }
    let about = "Runs a cluster's hook scripts on a host without instances";
    muster_node::main(process, "muster-hooksrv", env!("MUSTER_LONG_VERSION"), about, &[HOOKS])
}
