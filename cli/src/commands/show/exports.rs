//! `gnt-backup list` and `list-fields`.

use muster_client::{filter::natural_order, lists};
use muster_proto::v1::ListExportsRequest;

use super::listing::Listing;
use crate::{
    args::{BackupQuery, ConnectionFlags},
    commands::{project, texts},
    exit::Failure,
    output::{exports as render, print},
};

pub(crate) async fn run(connection: &ConnectionFlags, query: BackupQuery) -> Result<(), Failure> {
    let table = Listing {
        fields: render::FIELDS,
        default: render::DEFAULT,
        ganeti_default: render::GANETI_DEFAULT,
        own: render::OWN,
    };
    match query {
        BackupQuery::List { nodes, removed, project, mut list } => {
            let (master, mut selection) = table.open(connection, &list, &[]).await?;
            let request = ListExportsRequest { nodes: texts(nodes), removed, ..Default::default() };
            let mut exports = lists::exports(&master, request).await?;
            project::retain(&master, &project, &mut exports, |it| &it.project).await?;
            let added = list.output.as_deref().map_or(Some(""), |fields| fields.strip_prefix('+'));
            if let Some(added) =
                added.filter(|_| !list.json && exports.iter().any(|export| export.generation.is_some()))
            {
                let others =
                    added.split_terminator(',').filter(|field| !render::OF_GENERATIONS.contains(field));
                list.output = Some(format!(
                    "+{}",
                    Vec::from_iter(render::OF_GENERATIONS.into_iter().chain(others)).join(",")
                ));
                selection = table.open(connection, &list, &[]).await?.1;
            }
            exports.sort_by_key(|export| export.generation.as_ref().map(|it| it.number));
            exports.sort_by(|left, right| {
                natural_order(&left.node, &right.node)
                    .then_with(|| natural_order(&left.instance, &right.instance))
            });
            print(&selection.render(&exports)?)
        }
        BackupQuery::ListFields(flags) => table.list_fields(connection, &flags).await,
    }
}
