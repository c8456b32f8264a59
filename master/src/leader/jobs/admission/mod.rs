//! Admission: the checks with the nodes that every job passes before it asks for its locks, so that no guard
//! runs and no disk is created for an operation that cannot succeed.
//!
//! [`admit`] is the only way in. It plans the operation once, and derives the checks from that plan and from
//! what the operation says of itself. Nothing here names an operation. A node that does not answer is left to
//! the job, which reports it.

mod ganeti;
mod hosts;
mod import;
mod inquiry;
mod level;
mod os;
mod placement;
mod restarts;
mod run;
mod site;
mod storage;
mod stray_guest;
mod subject;

pub(crate) use self::{
    run::{admit, admit_queued},
    subject::{effects, repair},
};
pub(crate) use crate::leader::hosts::patience::Patience;
