//! Implementation of `gnt-network`.

use muster_core::ops::{NetworkAdd, NetworkDisconnect, NetworkModify, NetworkRemove, NetworkRename};

use super::{
    deferred::{self, Deferred},
    operation::{self, OperationBatch},
    show, tags, warn_of_conflicts_check,
};
use crate::{
    args::{ConnectionFlags, NetworkChanges, NetworkOperation, NetworkVerb, NewNetwork},
    exit::Failure,
};

/// What its tags are of.
const KIND: &str = "network";

pub(super) async fn run(connection: &ConnectionFlags, verb: NetworkVerb) -> Result<(), Failure> {
    match verb {
        NetworkVerb::Query(query) => show::networks(connection, query).await,
        NetworkVerb::Tags(verb) => tags::run(connection, KIND, verb).await,
        NetworkVerb::Operation(verb) => operation::carry_out(connection, operation(verb)).await,
    }
}

/// The operations that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: NetworkVerb) -> Option<OperationBatch> {
    match verb {
        NetworkVerb::Query(_) => None,
        NetworkVerb::Tags(verb) => tags::asked(KIND, verb),
        NetworkVerb::Operation(verb) => Some(operation(verb)),
    }
}

fn operation(verb: NetworkOperation) -> OperationBatch {
    match verb {
        NetworkOperation::Add { new, conflicts, operation } => {
            warn_of_conflicts_check(conflicts);
            OperationBatch::one(add(new), operation)
        }
        NetworkOperation::Modify { change, operation } => OperationBatch::one(modify(change), operation),
        NetworkOperation::Remove { name, prompt: _, operation } => {
            OperationBatch::one(NetworkRemove { name }, operation)
        }
        NetworkOperation::Rename { name, new_name, operation } => {
            OperationBatch::one(NetworkRename { name, new_name }, operation)
        }
        NetworkOperation::Connect { network, groups, nic_parameters, conflicts, operation } => {
            warn_of_conflicts_check(conflicts);
            if groups.is_empty() {
                return OperationBatch::deferred(Deferred::ConnectAll(network, nic_parameters), operation);
            }
            let connect = |group| deferred::connect(&network, group, &nic_parameters);
            OperationBatch::all(groups.into_iter().map(connect), operation)
        }
        NetworkOperation::Disconnect { network, groups, operation } => {
            if groups.is_empty() {
                return OperationBatch::deferred(Deferred::DisconnectAll(network), operation);
            }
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
        dns: new.dns.unwrap_or_default().0,
        spoof_filter: new.spoof_filter.unwrap_or_default(),
        security_groups: new.security_groups.unwrap_or_default(),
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
        dns: change.dns.map(|servers| servers.0),
        spoof_filter: change.spoof_filter,
        security_groups: change.security_groups,
    }
}
