//! The node daemon.

use std::{env::args_os, process::ExitCode};

use muster_hooksrv::{HOOKS, rehearsal_main, supervisor_main};
use muster_host::prepare_process;
use muster_noded::{
    GUESTS, GuestCommand,
    hypervisor::{thaw_guard_main, tpm_relay_main},
};

fn main() -> ExitCode {
    let process = prepare_process();
    let ended = supervisor_main(process, args_os().skip(1))
        .or_else(|| rehearsal_main(args_os().skip(1)))
        .or_else(|| tpm_relay_main(args_os().skip(1)))
        .or_else(|| thaw_guard_main(args_os().skip(1)));
    if let Some(ended) = ended {
        return ended;
    }
    let about = "Runs a cluster's instances and hook scripts on this host";
    let version = env!("MUSTER_LONG_VERSION");
    muster_node::main::<GuestCommand>(process, "muster-noded", version, about, &[HOOKS, GUESTS])
}
