//! The operation file of a plan that has no job, from which previews read their effects.

use uuid::Uuid;

use super::{Job, Priority, Submission, operation_file::operation_file};
use crate::{
    access::Usage,
    model::Cluster,
    ops::{Op, Plan, SubmitContext},
};

/// Renders the file that a job with this plan would have. Its keys `job` and `usage` have no meaning.
pub fn preview_file(op: &Op, cluster: &Cluster, plan: &Plan) -> String {
    let submission = Submission {
        id: 0,
        uuid: Uuid::nil(),
        op: op.clone(),
        user: String::new(),
        reason: String::new(),
        dry_run: true,
        request_id: String::new(),
        context: SubmitContext::default(),
        depends: Vec::new(),
        priority: Priority::default(),
        parent: None,
    };
    operation_file(&Job::new(submission), Some(cluster), Some(plan), &mut |_| Usage::default())
}
