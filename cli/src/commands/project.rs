//! Implementation of `gnt-project`, and of `--project` in listings.

use std::collections::BTreeMap;

use muster_client::{Master, answer};
use muster_proto::v1::{
    ListProjectsRequest, ProjectAdd, ProjectInfo, ProjectModify, ProjectRemove, ProjectSettings,
    operation::Operation,
};

use super::{
    operation::{self, OperationBatch},
    texts,
};
use crate::{
    args::{
        ConnectionFlags,
        project::{ProjectFilter, ProjectFlags, ProjectOperation, ProjectVerb},
    },
    exit::Failure,
    output::{
        fields::{select, some_text, whole_object},
        one_or_array, print, print_json,
        projects::{DEFAULT, FIELDS},
    },
};

pub(super) async fn run(connection: &ConnectionFlags, verb: ProjectVerb) -> Result<(), Failure> {
    match verb {
        ProjectVerb::List { names, list } => {
            let selection = select(FIELDS, DEFAULT, &list)?;
            let master = Master::connect(connection).await?;
            let projects = match selection.reads("nodes") {
                true => fetch_with_nodes(&master, texts(names)).await?,
                false => fetch(&master, texts(names)).await?,
            };
            print(&selection.render(&projects)?)
        }
        ProjectVerb::Info { names, json } => {
            let named = names.len();
            let projects = fetch_with_nodes(&Master::connect(connection).await?, texts(names)).await?;
            if json.json {
                let objects = projects.iter().map(|it| whole_object(FIELDS, it).into());
                return print_json(&one_or_array(objects.collect(), named));
            }
            let text = |it: &ProjectInfo| {
                format!("Project {}\n{}", it.name, some_text(FIELDS, it, |field| field != "name"))
            };
            print(&Vec::from_iter(projects.iter().map(text)).join("\n"))
        }
        ProjectVerb::Operation(verb) => operation::carry_out(connection, batch(verb)?).await,
    }
}

async fn fetch(master: &Master, names: Vec<String>) -> Result<Vec<ProjectInfo>, Failure> {
    Ok(answer(master.access().list_projects(ListProjectsRequest { names })).await?.projects)
}

/// Fetches projects by name, because the master lists the nodes only of those.
async fn fetch_with_nodes(master: &Master, mut names: Vec<String>) -> Result<Vec<ProjectInfo>, Failure> {
    if names.is_empty() {
        names.extend(fetch(master, Vec::new()).await?.into_iter().map(|it| it.name));
    }
    fetch(master, names).await
}

/// Keeps the rows of the project that was asked for. An unknown project is an error, not an empty list.
pub(super) async fn retain<T>(
    master: &Master,
    filter: &ProjectFilter,
    rows: &mut Vec<T>,
    project: fn(&T) -> &str,
) -> Result<(), Failure> {
    if let Some(name) = &filter.project {
        let found = fetch(master, vec![name.to_string()]).await?;
        rows.retain(|row| found.iter().any(|it| it.name == project(row)));
    }
    Ok(())
}

/// Returns the operation that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: ProjectVerb) -> Result<Option<OperationBatch>, Failure> {
    if let ProjectVerb::Operation(verb) = verb { batch(verb).map(Some) } else { Ok(None) }
}

fn batch(verb: ProjectOperation) -> Result<OperationBatch, Failure> {
    Ok(match verb {
        ProjectOperation::Add { name, settings, operation } => {
            let add = ProjectAdd { name: name.into(), settings: Some(to_wire(*settings)?) };
            OperationBatch::message(Operation::ProjectAdd(add), operation)
        }
        ProjectOperation::Modify { name, settings, operation } => {
            let modify = ProjectModify { name: name.into(), settings: Some(to_wire(*settings)?) };
            OperationBatch::message(Operation::ProjectModify(modify), operation)
        }
        ProjectOperation::Remove { name, force, operation } => {
            let question = format!("This removes project {name} and its grants.");
            let remove = Operation::ProjectRemove(ProjectRemove { name: name.into() });
            OperationBatch::message(remove, operation).after(question, force)
        }
    })
}

fn to_wire(flags: ProjectFlags) -> Result<ProjectSettings, Failure> {
    let ProjectFlags { description, quota, networks, pools, images, node_groups, remotes, abilities } = flags;
    let mut limits = BTreeMap::new();
    for (key, limit) in quota {
        let value = limit.map_or_else(|| "none".to_owned(), |limit| limit.to_string());
        if limits.insert(key.to_owned(), value).is_some() {
            return Err(Failure::Usage(format!("--quota sets {} twice", key.trim_end_matches("_mib"))));
        }
    }
    Ok(ProjectSettings {
        description,
        quota: limits.into_iter().collect(),
        networks,
        pools,
        images,
        node_groups,
        remotes,
        abilities,
    })
}
