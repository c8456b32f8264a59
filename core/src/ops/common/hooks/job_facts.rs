//! The properties of a job that its hook scripts see.

/// The properties of a job that hook scripts see.
#[derive(Debug, Clone, Copy)]
pub struct JobFacts<'a> {
    /// `GANETI_JOB_ID`.
    pub id: u64,
    /// `GANETI_JOB_USER`.
    pub user: &'a str,
    /// `GANETI_JOB_REASON`.
    pub reason: &'a str,
    /// `GANETI_DRY_RUN`.
    pub dry_run: bool,
    /// `GANETI_CALLER_*`.
    pub caller: Option<&'a crate::access::Caller>,
    /// `GANETI_PROJECT`.
    pub project: Option<&'a str>,
    /// `GANETI_REPAIR`.
    pub is_repair: bool,
}

impl JobFacts<'_> {
    /// Returns a job of `root`, for references and tests.
    pub fn example(id: u64) -> Self {
        JobFacts {
            id,
            user: "root",
            reason: "",
            dry_run: false,
            caller: None,
            project: None,
            is_repair: false,
        }
    }
}
