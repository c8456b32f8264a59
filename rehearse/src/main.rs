//! The rehearsal worker as a standalone program, for tests. The daemons and the CLI have it built in.

use std::process::ExitCode;

fn main() -> ExitCode {
    muster_rehearse::rehearsal_main(std::env::args_os().skip(1)).unwrap_or(ExitCode::FAILURE)
}
