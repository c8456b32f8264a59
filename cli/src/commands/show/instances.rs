//! `gnt-instance list`, `list-fields` and `info`.

use muster_client::{Master, answer};
use muster_proto::v1::{InstanceInfo, ListInstancesRequest};

use super::listing::{self, Listing};
use crate::{
    args::{ConnectionFlags, InstanceQuery},
    commands::{project, texts},
    exit::Failure,
    output::{
        instance_info::{self, Scope},
        instances as render, one_or_array, print, print_json,
        yaml::Yaml,
    },
};

pub(crate) async fn run(connection: &ConnectionFlags, query: InstanceQuery) -> Result<(), Failure> {
    let table = Listing {
        fields: &render::FIELDS,
        default: render::DEFAULT,
        ganeti_default: render::GANETI_DEFAULT,
        own: render::OWN,
    };
    match query {
        InstanceQuery::List { names, project, live, list } => {
            let (master, selection) = table.open(connection, &list, &names).await?;
            let ask_agents = selection.reads(render::AGENT_FIELD);
            let request = ListInstancesRequest { names: listing::names(&names), live, ask_agents };
            let mut instances = fetch(&master, request).await?;
            project::retain(&master, &project, &mut instances, |it| &it.project).await?;
            print(&selection.render(&listing::rows(&master, instances, selection.needs_context()).await?)?)
        }
        InstanceQuery::ListFields(flags) => table.list_fields(connection, &flags).await,
        // Without names, all instances are shown with or without `--all`.
        InstanceQuery::Info { names, all: _, is_static, live, json } => {
            let (master, named) = (Master::connect(connection).await?, names.len());
            let request = ListInstancesRequest { names: texts(names), live, ask_agents: !is_static };
            let instances = fetch(&master, request).await?;
            let rows = listing::rows(&master, instances, !json.json).await?;
            if json.json {
                return print_json(&one_or_array(rows.iter().map(render::instance_json).collect(), named));
            }
            let scope = if is_static { Scope::Configuration } else { Scope::Everything };
            print(&Yaml::list(rows.iter().map(|row| instance_info::yaml(row, scope))).render())
        }
    }
}

async fn fetch(master: &Master, request: ListInstancesRequest) -> Result<Vec<InstanceInfo>, Failure> {
    let names = request.names.clone();
    let instances = answer(master.queries().list_instances(request)).await?.instances;
    Ok(listing::ordered(instances, &names, |instance| &instance.name))
}
