//! The promises by name, and the first one that was broken.

/// A promise that is checked after every event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Checker {
    /// No two jobs that have begun hold the same name, one of them alone.
    ExclusiveLockHasOneHolder,
    /// A job is committed only after every node of its pre phase allowed it or was not reached.
    CommitFollowsVerdict,
    /// A job is committed only after the scripts of the master's node were asked, that of the master at the time (hook rule R5).
    MasterWasAsked,
    /// A job is committed only after all of its steps were carried out.
    CommitFollowsSteps,
    /// A post script starts only when the commit is on the disk.
    PostFollowsDurableCommit,
    /// What a finished job ended with stays, whatever crashes.
    ResultSurvives,
    /// A job whose number was told to a client stays, whatever crashes.
    SubmissionSurvives,
    /// A request id stands for one job.
    RequestMakesOneJob,
    /// A call is carried out once by a node.
    CallTakesEffectOnce,
    /// A run that is repeated begins after the one before it is gone.
    SecondRunWaitsForFirst,
    /// A run that is repeated has the environment of the first (hook rule R8).
    RepeatHasSameEnvironment,
    /// A job that has not committed changes no configuration, except to mark stale replicas or to withdraw a rejected upload.
    /// A job that has not succeeded has not committed, unless it was killed after its commit.
    FailureChangesNothing,
    /// Names, uuids, addresses, mirrors and references are as the rules want them.
    ConfigurationHolds,
    /// What is published is what is stored.
    StoreHoldsWhatIsPublished,
    /// Of all masters, one commits in an epoch.
    EpochHasOneMaster,
    /// No script runs on a reachable node under a job that is over.
    /// A request to run scripts must end with its job, or it could reach a node that was briefly unreachable.
    NoScriptUnderFinishedJob,
    /// A job that is over has no lock and waits for none. A deferred job has no lock.
    FinishedJobHoldsNoLock,
    /// No guest runs on two nodes.
    GuestRunsOnce,
    /// When all is well again every job ends.
    EveryJobEnds,
    /// The master ends by faults of its own host only, whatever one node answers.
    MasterGoesOn,
    /// A killed job's call has ended, or the job is blocked, when the limit for that is over.
    KilledJobStops,
    /// A blocked job is over, and holds its locks.
    BlockedJobHoldsItsLocks,
    /// When all is well again every blocked job is unblocked.
    BlockedJobEnds,
    /// No script of a job begins when the job is over and the word of it has had its time, nor after a node confirmed it.
    NoScriptBeginsAfterEnd,
    /// A job begins only when all that it depends on was over as wanted.
    DependenciesWereOver,
    /// Of two jobs that wait for a lock the one with the lower priority does not begin first.
    PriorityGoesFirst,
    /// A drained queue takes no job.
    DrainedQueueTakesNothing,
    /// No job begins while the queue is paused.
    PausedQueueStartsNothing,
    /// An archived job is as it was when it ended.
    /// One that is archived in the flush that ends it must still publish that end to its watchers.
    ArchiveKeepsResult,
    /// What a repair has done is not left undone any more.
    RepairLeavesNothing,
    /// In the end every online node has run the redelivered post directories of all jobs, and none was cut short.
    MissedPostRunIsDelivered,
    /// A node starts such a run only after those of all jobs that had finished before its commit.
    PostRunsKeepTheirOrder,
    /// No commit gives the instances of a node more memory than it has.
    NoNodeIsOverfull,
    /// In the end nodes hold what the configuration says, but for what failed undos and cleanups name.
    NodesHoldWhatIsConfigured,
    /// In the end a running guest has exactly its configured disks open, with the same exceptions.
    GuestsHaveTheirDisksOpen,
    /// In the end no guest is paused, no disk is captured and no unused volume is active, with the same exceptions.
    NothingStaysHeld,
    /// A guest always finds its last write, or after a rollback the snapshot's. In the end the configured volume has it.
    NoWriteIsLost,
    /// Every listed snapshot has the writes from before its job.
    SnapshotHasItsData,
    /// Every listed export and generation can be restored, and has the writes from before its job.
    BackupHasItsData,
    /// The scripts of a roll run under no guest, unless the operator has allowed that.
    RolledNodeIsEmpty,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    pub checker: Checker,
    pub what: String,
}
