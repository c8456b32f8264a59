//! The audit of existing instances by the guards. `cases` presents the instances in chunks, `run` has the nodes answer them
//! in their sandboxes, and `scheduled` repeats the audit and stores its findings.

mod cases;
mod run;
mod scheduled;

pub(crate) use self::{
    run::{Audit, AuditRequest},
    scheduled::{record, run as run_scheduled},
};
