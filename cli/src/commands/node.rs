//! Implementation of `gnt-node`.

use muster_client::{Master, answer};
use std::time::Duration;

use muster_core::{
    names::NodeName,
    ops::{EvacuationScope, NodeAdd, NodeEvacuate, NodeMigrate, NodeModify, NodeRemove},
};
use muster_proto::v1::{
    CreateTokenRequest, ListExportsRequest, ListInstancesRequest, ListNodesRequest, ListPendingRequest,
    NodeInfo, RejectPendingRequest,
};
use serde_json::json;

use super::{
    cluster,
    operation::{self, OperationBatch, Subject},
    tags, texts,
};
use crate::{
    args::{ConnectionFlags, NodeOperation, NodeVerb, TokenVerb},
    exit::Failure,
    output::{
        fields::select, nodes as render, note, one_or_array, print, print_json, text::rfc3339, upgrade,
    },
};

pub(super) async fn run(connection: &ConnectionFlags, verb: NodeVerb) -> Result<(), Failure> {
    match verb {
        NodeVerb::Token(TokenVerb::Create { node, lifetime, json }) => {
            create_token(connection, node, lifetime, json.json).await
        }
        NodeVerb::Pending(list) => {
            let selection = select(render::PENDING_FIELDS, render::PENDING_DEFAULT, &list)?;
            let master = Master::connect(connection).await?;
            let pending = answer(master.tokens().list_pending(ListPendingRequest {})).await?;
            print(&selection.render(&pending.nodes)?)
        }
        NodeVerb::Reject { name } => {
            let master = Master::connect(connection).await?;
            let request = RejectPendingRequest { name: name.to_string() };
            answer(master.tokens().reject_pending(request)).await?;
            print(&format!("{name} is no longer pending\n"))
        }
        NodeVerb::List { names, live, list } => {
            let selection = select(render::FIELDS, render::DEFAULT, &list)?;
            let master = Master::connect(connection).await?;
            let nodes = answer(master.queries().list_nodes(ListNodesRequest { names: texts(names), live }))
                .await?
                .nodes;
            print(&selection.render(&nodes)?)?;
            warn_of_old_hosts(&master, &nodes).await;
            Ok(())
        }
        NodeVerb::Info { names, live, json } => info(connection, names, live, json.json).await,
        NodeVerb::Tags(verb) => tags::run(connection, "node", verb).await,
        NodeVerb::Operation(verb) => operation::carry_out(connection, operation(verb)).await,
    }
}

/// Warns on stderr, so that the columns which scripts read stay as they are.
pub(super) async fn warn_of_old_hosts(master: &Master, nodes: &[NodeInfo]) {
    // The listing is complete without it.
    let Ok(cluster) = cluster::get(master).await else { return };
    if let Some(warning) = upgrade::warning(nodes, &cluster.version) {
        note(&warning);
    }
}

/// The operation that a verb asks for; `None` for one that is none.
pub(super) fn asked(verb: NodeVerb) -> Option<OperationBatch> {
    match verb {
        NodeVerb::Token(_)
        | NodeVerb::Pending(_)
        | NodeVerb::Reject { .. }
        | NodeVerb::List { .. }
        | NodeVerb::Info { .. } => None,
        NodeVerb::Tags(verb) => tags::asked("node", verb),
        NodeVerb::Operation(verb) => Some(operation(verb)),
    }
}

fn operation(verb: NodeOperation) -> OperationBatch {
    match verb {
        NodeOperation::Add { name, secondary_ip, address, readd, node_group, operation } => {
            let add = NodeAdd { name, primary_ip: address, secondary_ip, readd, group: node_group };
            OperationBatch::one(add, operation)
        }
        NodeOperation::Remove { name, operation } => OperationBatch::one(NodeRemove { name }, operation),
        NodeOperation::Migrate { name, force, ignore_unmovable, operation } => {
            let subject = Subject::Node(name.clone());
            let question = format!("This moves all primary instances off node {name}.");
            let migrate = NodeMigrate { name, ignore_unmovable };
            OperationBatch::one(migrate, operation).after(question, force).about(subject)
        }
        NodeOperation::Evacuate {
            name,
            primary_only,
            secondary_only,
            all: _,
            new_secondary,
            force,
            ignore_consistency,
            fenced,
            ignore_unmovable,
            operation,
        } => {
            let which = match (primary_only, secondary_only) {
                (true, _) => EvacuationScope::Primaries,
                (false, true) => EvacuationScope::Secondaries,
                (false, false) => EvacuationScope::All,
            };
            let subject = Subject::Node(name.clone());
            let question = match which {
                EvacuationScope::Primaries => format!("This moves all primary instances off node {name}."),
                EvacuationScope::Secondaries => format!("This moves all secondary replicas off node {name}."),
                EvacuationScope::All => format!("This moves all instances and replicas off node {name}."),
            };
            let evacuate =
                NodeEvacuate { name, which, new_secondary, ignore_consistency, fenced, ignore_unmovable };
            OperationBatch::one(evacuate, operation).after(question, force).about(subject)
        }
        NodeOperation::Modify {
            name,
            offline,
            drained,
            master_candidate,
            address,
            secondary_ip,
            operation,
        } => {
            let change =
                NodeModify { name, offline, drained, master_candidate, primary_ip: address, secondary_ip };
            OperationBatch::one(change, operation)
        }
    }
}

async fn create_token(
    connection: &ConnectionFlags,
    node_name: Option<NodeName>,
    lifetime: Duration,
    as_json: bool,
) -> Result<(), Failure> {
    let lifetime_s = u32::try_from(lifetime.as_secs().max(1))
        .map_err(|_| Failure::Usage("--lifetime is too long: at most 136 years".to_owned()))?;
    let master = Master::connect(connection).await?;
    let request = CreateTokenRequest { node_name: node_name.map(Into::into), lifetime_s: Some(lifetime_s) };
    let made = answer(master.tokens().create_token(request)).await?;
    if as_json {
        print_json(&json!({ "token": made.token, "expires": rfc3339(made.expires_ms) }))
    } else {
        print(&made.token)
    }
}

async fn info(
    connection: &ConnectionFlags,
    names: Vec<NodeName>,
    live: bool,
    as_json: bool,
) -> Result<(), Failure> {
    let master = Master::connect(connection).await?;
    let named = names.len();
    let nodes =
        answer(master.queries().list_nodes(ListNodesRequest { names: texts(names), live })).await?.nodes;
    if as_json {
        print_json(&one_or_array(nodes.iter().map(render::node_json).collect(), named))
    } else {
        let instances = answer(master.queries().list_instances(ListInstancesRequest::default())).await?;
        let exports = answer(master.queries().list_exports(ListExportsRequest::default())).await?;
        let names = render::names(&instances.instances, &exports.exports);
        print(&nodes.iter().map(|node| render::node_text(node, &names)).collect::<Vec<_>>().join("\n"))
    }
}
