//! Resources that a node holds for a job between its calls, and releases when the job ends.

pub(crate) mod call_registry;
pub(crate) mod captures;
pub(crate) mod copy_sessions;
pub(crate) mod job_locks;
pub(crate) mod transfers;
