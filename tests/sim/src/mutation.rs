//! Ways to break the promises, each at an edge of the real code: they show that a checker is able to fail.

use super::check::Checker;

/// What is wrong in a mutated simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutation {
    /// The master answers its scripts' calls itself, without asking a node.
    AnswersForNodes,
    /// The master takes every step for done, without asking a node.
    SkipsSteps,
    /// A repeated run gets another environment.
    ChangesEnvironment,
    /// Every twentieth answer is lost inside of the master.
    DropsAnswers,
    /// A restarted master forgets one of the jobs that were going.
    ForgetsHolder,
    /// A restarted master begins a finished job again.
    RevivesJob,
    /// A restarted master forgets which requests it has seen.
    ForgetsRequests,
    /// The store answers before it has synchronised.
    AnswersUnsynced,
    /// The store leaves out some records of finished jobs.
    LosesResults,
    /// The store leaves out some records of new jobs.
    LosesSubmissions,
    /// The store changes the configuration when a job has failed.
    WritesForFailed,
    /// The store leaves out the records of nodes.
    LosesRecords,
    /// The store commits for masters that are such no longer.
    IgnoresElections,
    /// Ids are drawn twice.
    RepeatsIds,
    /// A node carries out each request that it gets.
    KeepsNoJournal,
    /// A node never waits for its disk: a loss of power takes all that it journaled.
    SyncsNothing,
    /// A restarted node lets the scripts of its predecessor run.
    LeavesRemains,
    /// A node ends no script when it is greeted or told to.
    EndsNothing,
    /// A node says that it stopped a guest and did not.
    StopsNoGuest,
    /// A node says that it removed a file and did not.
    RemovesNoFile,
    /// A node says that it opened a new disk in a running guest and did not.
    OpensNoDisk,
    /// The master asks nobody to end a killed job's call.
    StopsNothing,
    /// The master never learns that a blocked job's call has ended.
    NeverConfirms,
    /// A node lets calls begin that it was told to withdraw.
    WithdrawsNothing,
    /// A restarted master forgets the jobs that are blocked.
    ForgetsBlocked,
    /// The master is not told on what a job depends.
    DropsDependencies,
    /// The master is told priorities with the wrong sign.
    TurnsPriorities,
    /// A restarted master forgets that the queue is drained or paused.
    ForgetsQueue,
    /// The archive leaves out some jobs.
    LosesArchived,
    /// The store does not keep that an undo was made good.
    LosesRepairs,
    /// The master ends when a node refuses it.
    EndsAtRefusal,
    /// A new master takes jobs that ask their scripts for its own.
    MissesElection,
    /// The master takes a deferring script's result for a success.
    IgnoresDeferrals,
    /// A restarted master forgets the post runs that nodes have missed.
    ForgetsBacklog,
    /// A restarted master delivers them newest first.
    ReversesBacklog,
    /// The master believes that nodes have twice their memory.
    OverstatesMemory,
    /// A node reports that it has released a capture, and has not.
    ReleasesNoCapture,
    /// A node reports that it has copied a running guest's disks, and has not.
    MovesNoData,
    /// A node reports a snapshot that it has not taken.
    TakesNoSnapshot,
    /// A node deletes generations without merging them into their successors.
    PrunesWithoutMerging,
    /// A roll's scripts run on the master's host instead of the emptied one.
    RollsAnotherNode,
    /// A node reports an upload that it has not made.
    UploadsNothing,
    /// A download from a remote leaves its volume empty.
    DownloadsNothing,
}

impl Mutation {
    /// Whether it has an effect only with [`crate::Options::storage`].
    pub(crate) fn needs_storage(self) -> bool {
        matches!(
            self,
            Self::ReleasesNoCapture
                | Self::MovesNoData
                | Self::TakesNoSnapshot
                | Self::PrunesWithoutMerging
                | Self::RollsAnotherNode
                | Self::UploadsNothing
                | Self::DownloadsNothing
        )
    }
}

/// Every mutation, with the checker that must see it.
pub const MUTATIONS: [(Mutation, Checker); 44] = [
    (Mutation::AnswersForNodes, Checker::CommitFollowsVerdict),
    (Mutation::SkipsSteps, Checker::CommitFollowsSteps),
    (Mutation::ChangesEnvironment, Checker::RepeatHasSameEnvironment),
    (Mutation::DropsAnswers, Checker::EveryJobEnds),
    (Mutation::ForgetsHolder, Checker::ExclusiveLockHasOneHolder),
    (Mutation::RevivesJob, Checker::FinishedJobHoldsNoLock),
    (Mutation::ForgetsRequests, Checker::RequestMakesOneJob),
    (Mutation::AnswersUnsynced, Checker::PostFollowsDurableCommit),
    (Mutation::LosesResults, Checker::ResultSurvives),
    (Mutation::LosesSubmissions, Checker::SubmissionSurvives),
    (Mutation::WritesForFailed, Checker::FailureChangesNothing),
    (Mutation::LosesRecords, Checker::StoreHoldsWhatIsPublished),
    (Mutation::IgnoresElections, Checker::EpochHasOneMaster),
    (Mutation::RepeatsIds, Checker::ConfigurationHolds),
    (Mutation::KeepsNoJournal, Checker::CallTakesEffectOnce),
    (Mutation::LeavesRemains, Checker::SecondRunWaitsForFirst),
    (Mutation::EndsNothing, Checker::NoScriptUnderFinishedJob),
    (Mutation::StopsNoGuest, Checker::GuestRunsOnce),
    (Mutation::RemovesNoFile, Checker::NodesHoldWhatIsConfigured),
    (Mutation::OpensNoDisk, Checker::GuestsHaveTheirDisksOpen),
    (Mutation::StopsNothing, Checker::KilledJobStops),
    (Mutation::NeverConfirms, Checker::BlockedJobEnds),
    (Mutation::WithdrawsNothing, Checker::NoScriptBeginsAfterEnd),
    (Mutation::ForgetsBlocked, Checker::BlockedJobHoldsItsLocks),
    (Mutation::DropsDependencies, Checker::DependenciesWereOver),
    (Mutation::TurnsPriorities, Checker::PriorityGoesFirst),
    (Mutation::ForgetsQueue, Checker::DrainedQueueTakesNothing),
    (Mutation::ForgetsQueue, Checker::PausedQueueStartsNothing),
    (Mutation::LosesArchived, Checker::ArchiveKeepsResult),
    (Mutation::LosesRepairs, Checker::RepairLeavesNothing),
    (Mutation::SyncsNothing, Checker::CallTakesEffectOnce),
    (Mutation::EndsAtRefusal, Checker::MasterGoesOn),
    (Mutation::MissesElection, Checker::MasterWasAsked),
    (Mutation::IgnoresDeferrals, Checker::CommitFollowsVerdict),
    (Mutation::ForgetsBacklog, Checker::MissedPostRunIsDelivered),
    (Mutation::ReversesBacklog, Checker::PostRunsKeepTheirOrder),
    (Mutation::OverstatesMemory, Checker::NoNodeIsOverfull),
    (Mutation::ReleasesNoCapture, Checker::NothingStaysHeld),
    (Mutation::MovesNoData, Checker::NoWriteIsLost),
    (Mutation::TakesNoSnapshot, Checker::SnapshotHasItsData),
    (Mutation::PrunesWithoutMerging, Checker::BackupHasItsData),
    (Mutation::RollsAnotherNode, Checker::RolledNodeIsEmpty),
    (Mutation::UploadsNothing, Checker::BackupHasItsData),
    (Mutation::DownloadsNothing, Checker::NoWriteIsLost),
];
