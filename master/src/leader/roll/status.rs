//! Describes an unfinished roll to clients.

use muster_core::{names::NodeName, ops::Op};
use muster_proto::v1;

use crate::driver::view::View;

pub(crate) fn info(view: &View) -> Option<v1::RollInfo> {
    let roll = view.cluster()?.roll.clone()?;
    let mut jobs = view.jobs().into_iter().map(|view| view.job).filter(|job| !job.over());
    let job = jobs.find(|job| matches!(job.submission.op, Op::NodeRoll(_)));
    let texts = |names: &[NodeName]| names.iter().map(ToString::to_string).collect();
    Some(v1::RollInfo {
        done: texts(&roll.done),
        current: roll.current.to_string(),
        stage: roll.stage.text().to_owned(),
        pending: texts(&roll.pending),
        job: job.map(|job| job.id()),
    })
}
