//! Implementation of `gnt-backup schedule`.

use muster_client::{Master, answer};
use muster_core::ops::{ScheduleAdd, ScheduleModify, ScheduleRemove};
use muster_proto::v1::{ListSchedulesRequest, ScheduleInfo};

use super::operation::{self, OperationBatch};
use crate::{
    args::{ConnectionFlags, schedule::ScheduleVerb},
    exit::Failure,
    output::{fields::select, print, schedules as render},
};

pub(super) async fn run(connection: &ConnectionFlags, verb: ScheduleVerb) -> Result<(), Failure> {
    if let ScheduleVerb::List(flags) = &verb {
        print(&select(render::FIELDS, render::DEFAULT, flags)?.render(&fetch(connection).await?)?)
    } else if let ScheduleVerb::Status(flags) = &verb {
        let selection = select(render::STATUS_FIELDS, render::STATUS_DEFAULT, flags)?;
        let rows =
            fetch(connection).await?.into_iter().flat_map(|it| std::iter::repeat(it.name).zip(it.backups));
        print(&selection.render(&Vec::from_iter(rows))?)
    } else {
        operation::carry_out(connection, asked(verb).expect("the other verbs are operations")).await
    }
}

async fn fetch(connection: &ConnectionFlags) -> Result<Vec<ScheduleInfo>, Failure> {
    Ok(answer(Master::connect(connection).await?.schedules().list_schedules(ListSchedulesRequest {}))
        .await?
        .schedules)
}

/// Returns the operation that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: ScheduleVerb) -> Option<OperationBatch> {
    Some(match verb {
        ScheduleVerb::Add(flags) => {
            OperationBatch::one(ScheduleAdd { settings: flags.settings(), name: flags.name }, flags.operation)
        }
        ScheduleVerb::Modify(flags) => OperationBatch::one(
            ScheduleModify { settings: flags.settings(), name: flags.name },
            flags.operation,
        ),
        ScheduleVerb::Remove { name, operation } => OperationBatch::one(ScheduleRemove { name }, operation),
        ScheduleVerb::List(_) | ScheduleVerb::Status(_) => return None,
    })
}
