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
    pin_malloc_thresholds();
    let about = "Runs a cluster's instances and hook scripts on this host";
    let version = env!("MUSTER_LONG_VERSION");
    muster_node::main::<GuestCommand>(process, "muster-noded", version, about, &[HOOKS, GUESTS])
}

/// Makes glibc return large buffers to the kernel.
///
/// By default its thresholds rise with the largest block freed so far (mallopt(3)). After an upload's FUSE buffer
/// of 16 MiB, each arena would keep up to 32 MiB, and there are up to eight arenas per CPU.
fn pin_malloc_thresholds() {
    #[cfg(target_env = "gnu")]
    // SAFETY: it takes no pointers, and no other thread exists yet.
    unsafe {
        // The chunks of a disk copy stay below this, so their memory is reused.
        libc::mallopt(libc::M_MMAP_THRESHOLD, 4 << 20);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 8 << 20);
    }
}
