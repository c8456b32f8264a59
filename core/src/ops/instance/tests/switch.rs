//! Starts of a guest on other volumes than the configured ones.

use super::plan;
use crate::{
    calls::{Call, NodeCall},
    ops::{InstanceFailover, InstanceMove, examples},
};

/// The guest may run although the start's answer is lost or the job is canceled, and an undo would discard its writes.
#[test]
fn a_guest_writes_to_new_volumes_only_once_its_job_cannot_be_undone() {
    let failover = InstanceFailover::new(examples::instance_name("mail1"));
    let moving = InstanceMove {
        instance: examples::instance_name("web1"),
        node: Some(examples::node_name("node2")),
        shutdown_timeout_s: None,
        placement: Default::default(),
        pool: None,
    };
    let (online, fenced) = (examples::in_sync("mail1"), examples::fenced("mail1"));
    for plan in [plan(&moving, &online), plan(&failover, &online), plan(&failover, &fenced)] {
        let runs = plan.steps.iter().position(|step| {
            matches!(
                step.call,
                Call::Node(_, NodeCall::GuestStart { paused: false, .. } | NodeCall::GuestResume { .. })
            )
        });
        assert!(plan.is_past_final(runs.unwrap()), "{plan:?}");
    }
}
