//! The stored form of events.

use muster_core::problems::{Problem, ProblemEvent};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    Problem(ProblemEvent, Box<Problem>),
    Guest {
        uuid: Uuid,
        now: GuestStatus,
        previous_node: String,
        previous_status: String,
        /// Its last record in the project that it has just left, without a status.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        left: Option<GuestStatus>,
    },
    /// The entry around it has the rest, and a result if the job has ended.
    Job {
        project: Option<Uuid>,
        user: String,
        dry_run: bool,
    },
    Master {
        node: String,
        previous: String,
        epoch: u64,
    },
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuestStatus {
    pub name: String,
    pub project: Uuid,
    pub node: String,
    /// Empty once the instance is removed.
    pub status: String,
}
