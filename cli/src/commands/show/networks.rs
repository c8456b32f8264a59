//! `gnt-network list`, `list-fields` and `info`.

use muster_client::{Master, answer};
use muster_proto::v1::{ListNetworksRequest, NetworkInfo};

use super::listing::{self, Listing};
use crate::{
    args::{ConnectionFlags, NetworkQuery},
    commands::texts,
    exit::Failure,
    output::{networks as render, one_or_array, print, print_json},
};

pub(crate) async fn run(connection: &ConnectionFlags, query: NetworkQuery) -> Result<(), Failure> {
    let table = Listing {
        fields: render::FIELDS,
        default: render::DEFAULT,
        ganeti_default: render::GANETI_DEFAULT,
        own: render::OWN,
    };
    match query {
        NetworkQuery::List { names, list } => {
            let (master, selection) = table.open(connection, &list, &names).await?;
            print(&selection.render(&fetch(&master, listing::names(&names)).await?)?)
        }
        NetworkQuery::ListFields(flags) => table.list_fields(connection, &flags).await,
        NetworkQuery::Info { names, json } => {
            let named = names.len();
            let networks = fetch(&Master::connect(connection).await?, texts(names)).await?;
            if json.json {
                return print_json(&one_or_array(networks.iter().map(render::network_json).collect(), named));
            }
            print(&networks.iter().map(render::network_text).collect::<Vec<_>>().join("\n"))
        }
    }
}

async fn fetch(master: &Master, names: Vec<String>) -> Result<Vec<NetworkInfo>, Failure> {
    let request = ListNetworksRequest { names: names.clone() };
    let networks = answer(master.queries().list_networks(request)).await?.networks;
    Ok(listing::ordered(networks, &names, |network| &network.name))
}
