//! Implementation of `gnt-network`.

use muster_client::{Master, answer};
use muster_core::{
    names::NetworkName,
    ops::{NetworkAdd, NetworkConnect, NetworkDisconnect, NetworkModify, NetworkRemove, NetworkRename},
};
use muster_proto::v1::{ListNetworksRequest, NetworkInfo};

use super::{
    operation::{self, OperationBatch},
    tags, texts,
};
use crate::{
    args::{ConnectionFlags, NetworkChanges, NetworkOperation, NetworkVerb, NewNetwork},
    exit::Failure,
    output::{fields::select, networks as render, one_or_array, print, print_json},
};

/// What its tags are of.
const KIND: &str = "network";

pub(super) async fn run(connection: &ConnectionFlags, verb: NetworkVerb) -> Result<(), Failure> {
    match verb {
        NetworkVerb::List { names, list } => {
            let selection = select(render::FIELDS, render::DEFAULT, &list)?;
            print(&selection.render(&ask(connection, names).await?)?)
        }
        NetworkVerb::Info { names, json } => {
            let named = names.len();
            let networks = ask(connection, names).await?;
            if json.json {
                print_json(&one_or_array(networks.iter().map(render::network_json).collect(), named))
            } else {
                print(&networks.iter().map(render::network_text).collect::<Vec<_>>().join("\n"))
            }
        }
        NetworkVerb::Tags(verb) => tags::run(connection, KIND, verb).await,
        NetworkVerb::Operation(verb) => operation::carry_out(connection, operation(verb)).await,
    }
}

/// The operations that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: NetworkVerb) -> Option<OperationBatch> {
    match verb {
        NetworkVerb::List { .. } | NetworkVerb::Info { .. } => None,
        NetworkVerb::Tags(verb) => tags::asked(KIND, verb),
        NetworkVerb::Operation(verb) => Some(operation(verb)),
    }
}

fn operation(verb: NetworkOperation) -> OperationBatch {
    match verb {
        NetworkOperation::Add { new, operation } => OperationBatch::one(add(new), operation),
        NetworkOperation::Modify { change, operation } => OperationBatch::one(modify(change), operation),
        NetworkOperation::Remove { name, operation } => {
            OperationBatch::one(NetworkRemove { name }, operation)
        }
        NetworkOperation::Rename { name, new_name, operation } => {
            OperationBatch::one(NetworkRename { name, new_name }, operation)
        }
        NetworkOperation::Connect { network, groups, nic_parameters, operation } => {
            let connect = |group| {
                let (mode, link) = (nic_parameters.mode, nic_parameters.link.clone());
                NetworkConnect { network: network.clone(), group, mode, link }
            };
            OperationBatch::all(groups.into_iter().map(connect), operation)
        }
        NetworkOperation::Disconnect { network, groups, operation } => {
            let disconnect = |group| NetworkDisconnect { network: network.clone(), group };
            OperationBatch::all(groups.into_iter().map(disconnect), operation)
        }
    }
}

fn add(new: NewNetwork) -> NetworkAdd {
    NetworkAdd {
        name: new.name,
        subnet: new.network,
        gateway: new.gateway,
        subnet6: new.network6,
        gateway6: new.gateway6,
        mac_prefix: new.mac_prefix,
        reserved: new.add_reserved_ips,
        tags: new.tags.into_iter().collect(),
    }
}

fn modify(change: NetworkChanges) -> NetworkModify {
    NetworkModify {
        name: change.name,
        gateway: change.gateway,
        subnet6: change.network6,
        gateway6: change.gateway6,
        mac_prefix: change.mac_prefix,
        reserve: change.add_reserved_ips,
        release: change.remove_reserved_ips,
    }
}

async fn ask(connection: &ConnectionFlags, names: Vec<NetworkName>) -> Result<Vec<NetworkInfo>, Failure> {
    let master = Master::connect(connection).await?;
    Ok(answer(master.queries().list_networks(ListNetworksRequest { names: texts(names) })).await?.networks)
}
