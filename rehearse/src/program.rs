//! The entry point of a program that was started as a worker or trial process.

use std::{ffi::OsString, process::ExitCode};

use crate::{trial, worker};

/// Runs a rehearsal, or a trial, where the arguments (without the program's own name) ask for one. To be called before the program
/// has a second thread.
pub fn rehearsal_main(arguments: impl IntoIterator<Item = OsString>) -> Option<ExitCode> {
    let mut arguments = arguments.into_iter();
    let (Some(first), None) = (arguments.next(), arguments.next()) else { return None };
    // Whoever asked is gone when one of them fails.
    let _nobody_listens = match first.to_str() {
        Some(worker::ARGUMENT) => worker::serve(),
        Some(trial::ARGUMENT) => trial::serve(),
        Some(_) | None => return None,
    };
    Some(ExitCode::SUCCESS)
}
