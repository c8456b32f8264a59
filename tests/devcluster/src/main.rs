//! `muster-devcluster`: a cluster of real daemons on loopback addresses, for experiments and tests.

use std::process::ExitCode;

fn main() -> ExitCode {
    muster_devcluster::main()
}
