//! Implementation of `gnt-backup schedule`.

use muster_client::{Master, answer};
use muster_core::{
    ops::{Op, ScheduleAdd, ScheduleModify, ScheduleRemove, TagsDel, TagsSet},
    tags::{Tag, TagObject},
};
use muster_proto::v1::{ListInstancesRequest, ListSchedulesRequest, ScheduleInfo};

use super::operation::{self, OperationBatch};
use crate::{
    args::{
        ConnectionFlags,
        schedule::{Choice, ScheduleVerb},
    },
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
    } else if let ScheduleVerb::Join(choice) | ScheduleVerb::Leave(choice) = &verb {
        let change = tag_change(connection, choice, matches!(verb, ScheduleVerb::Join(_))).await?;
        operation::carry_out(connection, OperationBatch::one(change, choice.operation.clone())).await
    } else {
        operation::carry_out(connection, asked(verb).expect("the other verbs are operations")).await
    }
}

/// Returns the change of tags by which an instance joins or leaves a schedule.
async fn tag_change(
    connection: &ConnectionFlags,
    Choice { name, instance, .. }: &Choice,
    joins: bool,
) -> Result<Op, Failure> {
    let master = Master::connect(connection).await?;
    let request = ListInstancesRequest { names: vec![instance.to_string()], ..Default::default() };
    let project =
        answer(master.queries().list_instances(request)).await?.instances.pop().unwrap_or_default().project;
    let is_offered = |it: &ScheduleInfo| {
        it.settings.iter().flat_map(|it| &it.projects).any(|it| it.items.contains(&project))
    };
    let schedule = fetch(connection).await?.into_iter().find(|it| it.name == name.as_str() && is_offered(it));
    let tag = schedule.and_then(|it| Tag::parse(it.choice_tag()).ok()).ok_or_else(|| {
        Failure::Refused(format!(
            "no schedule {name} is offered to project {project}: see gnt-backup schedule list -o +projects"
        ))
    })?;
    let (object, tags) = (TagObject::Instance(instance.clone()), [tag].into_iter().collect());
    Ok(if joins { TagsSet { object, tags }.into() } else { TagsDel { object, tags }.into() })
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
        ScheduleVerb::List(_) | ScheduleVerb::Status(_) | ScheduleVerb::Join(_) | ScheduleVerb::Leave(_) => {
            return None;
        }
    })
}
