//! `gnt-group list`, `list-fields` and `info`.

use muster_client::Master;
use muster_proto::v1::GroupInfo;

use super::listing::{self, Listing};
use crate::{
    args::{ConnectionFlags, GroupQuery},
    commands::texts,
    exit::Failure,
    output::{groups as render, one_or_array, print, print_json, yaml::Yaml},
};

pub(crate) async fn run(connection: &ConnectionFlags, query: GroupQuery) -> Result<(), Failure> {
    let table = Listing {
        fields: render::FIELDS,
        default: render::DEFAULT,
        ganeti_default: render::GANETI_DEFAULT,
        own: render::OWN,
    };
    match query {
        GroupQuery::List { names, list } => {
            let (master, selection) = table.open(connection, &list, &names).await?;
            let groups = fetch(&master, listing::names(&names)).await?;
            print(&selection.render(&listing::rows(&master, groups, selection.needs_context()).await?)?)
        }
        GroupQuery::ListFields(flags) => table.list_fields(connection, &flags).await,
        GroupQuery::Info { names, json } => {
            let (master, named) = (Master::connect(connection).await?, names.len());
            let rows = listing::rows(&master, fetch(&master, texts(names)).await?, true).await?;
            if json.json {
                return print_json(&one_or_array(rows.iter().map(render::group_json).collect(), named));
            }
            print(&Yaml::list(rows.iter().map(render::group_yaml)).render())
        }
    }
}

async fn fetch(master: &Master, names: Vec<String>) -> Result<Vec<GroupInfo>, Failure> {
    Ok(listing::ordered(listing::groups(master, names.clone()).await?, &names, |group| &group.name))
}
