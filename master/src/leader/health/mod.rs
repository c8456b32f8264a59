//! The checks of `verify`, the tasks that turn their findings into problems, the audit by the guards, and the rehearsal of a
//! host's loss.

pub(crate) mod checks;
pub(crate) mod guard_audit;
pub(crate) mod loss_rehearsal;
pub(crate) mod monitor;
pub(crate) mod pools;
pub(crate) mod sharing;
pub(crate) mod volumes;
