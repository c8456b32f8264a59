//! `gnt-instance console`: a guest's serial console, its screen, and its logs.

mod log;
mod serial;
mod vnc;

use crate::{
    args::{ConnectionFlags, ConsoleArgs},
    exit::Failure,
};

pub(super) async fn run(connection: &ConnectionFlags, args: ConsoleArgs) -> Result<(), Failure> {
    if args.vnc {
        vnc::run(connection, args).await
    } else if args.log {
        log::run(connection, args).await
    } else if args.show_cmd {
        serial::show_command(connection, args.name.into()).await
    } else {
        serial::run(connection, args.name.into(), args.reason.text()).await
    }
}
