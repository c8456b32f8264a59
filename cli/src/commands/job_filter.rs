//! Implementation of `gnt-filter`.

use muster_client::{Master, job_filters};
use muster_proto::v1::JobFilter;
use uuid::Uuid;

use crate::{
    args::{ConnectionFlags, FilterFlags, FilterVerb},
    exit::Failure,
    output::{
        field_list,
        fields::{select, whole_object, whole_text},
        job_filters::{DEFAULT, FIELDS},
        one_or_array, print, print_json,
    },
};

pub(super) async fn run(connection: &ConnectionFlags, verb: FilterVerb) -> Result<(), Failure> {
    match verb {
        FilterVerb::Add(flags) => put(connection, None, flags).await,
        FilterVerb::Replace { uuid, flags } => put(connection, Some(uuid), flags).await,
        FilterVerb::Delete { uuid } => {
            Ok(job_filters::delete(&Master::connect(connection).await?, &uuid.to_string()).await?)
        }
        FilterVerb::List { uuids, list } => {
            print(&select(FIELDS, DEFAULT, &list)?.render(&fetch(connection, &uuids).await?)?)
        }
        FilterVerb::ListFields(flags) => print(&field_list::render(FIELDS, &flags, &[])?),
        FilterVerb::Info { uuids, json } => {
            let filters = fetch(connection, &uuids).await?;
            if json.json {
                let objects = filters.iter().map(|it| whole_object(FIELDS, it).into());
                return print_json(&one_or_array(objects.collect(), uuids.len()));
            }
            print(&Vec::from_iter(filters.iter().map(|it| whole_text(FIELDS, it))).join("\n"))
        }
    }
}

async fn put(connection: &ConnectionFlags, uuid: Option<Uuid>, flags: FilterFlags) -> Result<(), Failure> {
    let filter = JobFilter {
        uuid: uuid.map(String::from).unwrap_or_default(),
        priority: flags.priority,
        predicates: flags.predicates,
        action: flags.action.to_string(),
        reason: flags.reason.unwrap_or_default(),
        ..JobFilter::default()
    };
    print(&job_filters::put(&Master::connect(connection).await?, filter).await?)
}

async fn fetch(connection: &ConnectionFlags, uuids: &[Uuid]) -> Result<Vec<JobFilter>, Failure> {
    let all = job_filters::list(&Master::connect(connection).await?).await?;
    let find = |uuid: &Uuid| {
        let found = all.iter().find(|it| it.uuid == uuid.to_string()).cloned();
        found.ok_or_else(|| Failure::Refused(format!("there is no job filter {uuid}")))
    };
    if uuids.is_empty() { Ok(all) } else { uuids.iter().map(find).collect() }
}
