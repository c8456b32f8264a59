//! The node requirements of an operation. The master's admission checks them without knowing the operation.
//!
//! Most follow from the plan (`preview`, `host`). An operation states only what its plan cannot show: what
//! must be read before it can be planned (`inquiry`), and its use of an OS definition (`os_use`).

mod host;
mod inquiry;
mod os_use;
mod preview;

pub use self::{
    host::HostNeed,
    inquiry::{AdmissionFacts, Inquiry},
    os_use::{OsNodes, OsUse},
    preview::Preview,
};
