//! Implementation of `gnt-node`.

use muster_client::{Master, answer};
use std::time::Duration;

use muster_core::{
    names::NodeName,
    ops::{
        EvacuationScope, NodeAdd, NodeEvacuate, NodeFailover, NodeMigrate, NodeModify, NodeRecover,
        NodeRemove,
    },
};
use muster_proto::v1::{CreateTokenRequest, ListNodesRequest, ListPendingRequest, RejectPendingRequest};
use serde_json::json;

use super::{
    deferred::{Action, Deferred},
    maintenance,
    operation::{self, OperationBatch, Subject},
    show, tags, warn_if_given,
};
use crate::{
    args::{
        ConnectionFlags, EvacuateFlags, FailoverFlags, NodeOperation, NodeRole, NodeVerb, Selection,
        TokenVerb,
    },
    exit::Failure,
    output::{fields::select, nodes as render, note, print, print_json, text::rfc3339},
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
        NodeVerb::Query(query) => show::nodes(connection, query).await,
        NodeVerb::Tags(verb) => tags::run(connection, "node", verb).await,
        NodeVerb::Operation(verb) => {
            check_add(&verb)?;
            if let NodeOperation::Migrate { name, .. } = &verb {
                return migrate(connection, name.clone(), operation(verb)).await;
            }
            operation::carry_out(connection, operation(verb)).await
        }
    }
}

/// Returns a node's full name if it has no primary instances. An unknown node is left for the job to refuse.
async fn name_if_vacant(master: &Master, node: &NodeName) -> Option<String> {
    let request = ListNodesRequest { names: vec![node.to_string()], live: false };
    let found = answer(master.queries().list_nodes(request)).await.ok()?.nodes.pop()?;
    found.primary_instances.is_empty().then_some(found.name)
}

/// Migrates a node's instances, and prints the sentences that scripts written for Ganeti look for.
async fn migrate(connection: &ConnectionFlags, node: NodeName, batch: OperationBatch) -> Result<(), Failure> {
    let flags = &batch.flags;
    if flags.submit || flags.json || flags.dry_run {
        return operation::carry_out(connection, batch).await;
    }
    let master = Master::connect(connection).await?;
    // A job that waits for another one may find instances that are not there yet.
    let vacant = if flags.depend.is_empty() { name_if_vacant(&master, &node).await } else { None };
    if let Some(name) = vacant {
        operation::carry_out(connection, batch.after("", true)).await?;
        return print(&format!("No primary instances on node {name}, exiting."));
    }
    operation::carry_out(connection, batch).await?;
    match name_if_vacant(&master, &node).await {
        Some(_) => print("All instances migrated successfully."),
        None => Ok(()),
    }
}

/// The operation that a verb asks for; `None` for one that is none.
pub(super) fn asked(verb: NodeVerb) -> Option<OperationBatch> {
    match verb {
        NodeVerb::Token(_) | NodeVerb::Pending(_) | NodeVerb::Reject { .. } | NodeVerb::Query(_) => None,
        NodeVerb::Tags(verb) => tags::asked("node", verb),
        NodeVerb::Operation(verb) => Some(operation(verb)),
    }
}

fn operation(verb: NodeOperation) -> OperationBatch {
    match verb {
        NodeOperation::Add {
            names,
            master_candidate,
            secondary_ip,
            address,
            readd,
            node_group,
            operation,
            ..
        } => {
            // In a dry run there is no node to promote.
            let promoted =
                if master_candidate == Some(true) && !operation.dry_run { names.clone() } else { Vec::new() };
            let add =
                |name| NodeAdd { name, primary_ip: address, secondary_ip, readd, group: node_group.clone() };
            OperationBatch::all(names.into_iter().map(add), operation)
                .followed_by(promoted.into_iter().map(promotion))
        }
        NodeOperation::Remove { name, operation } => OperationBatch::one(NodeRemove { name }, operation),
        NodeOperation::Migrate {
            name,
            force,
            ignore_unmovable,
            copy_disks,
            ignore_cpu_mismatch,
            placement,
            operation,
            ..
        } => {
            let subject = Subject::Node(name.clone());
            let question = format!("This moves all primary instances off node {name}.");
            let migrate = NodeMigrate {
                name,
                ignore_unmovable,
                copy_disks,
                ignore_cpu_mismatch,
                placement: placement.into(),
            };
            OperationBatch::one(migrate, operation).after(question, force).about(subject)
        }
        NodeOperation::Maintenance(verb) => maintenance::node(verb),
        NodeOperation::Recover { name, operation } => OperationBatch::one(NodeRecover { name }, operation),
        NodeOperation::Failover(flags) => failover(flags),
        NodeOperation::Evacuate(flags) => evacuate(flags),
        NodeOperation::Modify {
            name,
            offline,
            drained,
            master_candidate,
            address,
            secondary_ip,
            prompt: _,
            operation,
        } => {
            let change =
                NodeModify { name, offline, drained, master_candidate, primary_ip: address, secondary_ip };
            OperationBatch::one(change, operation)
        }
    }
}

fn failover(flags: FailoverFlags) -> OperationBatch {
    let FailoverFlags { name, force, ignore_consistency, fenced, timeout, placement, operation } = flags;
    let action = Action::Failover(NodeFailover {
        name: name.clone(),
        ignore_consistency,
        fenced,
        shutdown_timeout_s: timeout.seconds,
        placement: placement.into(),
    });
    let all = Deferred::Instances(Selection::OnNodes(NodeRole::Primary, vec![name]), action);
    OperationBatch::deferred(all, operation).confirmed_by("-f", force)
}

fn promotion(name: NodeName) -> NodeModify {
    NodeModify {
        name,
        master_candidate: Some(true),
        offline: None,
        drained: None,
        primary_ip: None,
        secondary_ip: None,
    }
}

/// Refuses arguments of `add` that cannot apply to all of its hosts.
fn check_add(verb: &NodeOperation) -> Result<(), Failure> {
    let NodeOperation::Add { names, address, secondary_ip, .. } = verb else { return Ok(()) };
    if let Some(twice) =
        names.iter().enumerate().find_map(|(at, name)| names[..at].contains(name).then_some(name))
    {
        return Err(Failure::Usage(format!("{twice} is named twice")));
    }
    match address.or(*secondary_ip).filter(|_| names.len() > 1) {
        Some(ip) => {
            Err(Failure::Usage(format!("several hosts cannot share the address {ip}; add them one by one")))
        }
        None => Ok(()),
    }
}

fn evacuate(flags: EvacuateFlags) -> OperationBatch {
    let EvacuateFlags {
        name,
        primary_only,
        secondary_only,
        all: _,
        new_secondary,
        force,
        ignore_consistency,
        fenced,
        ignore_unmovable,
        copy_disks,
        placement,
        early_release,
        operation,
    } = flags;
    warn_if_given(early_release, "--early-release", "each job keeps its locks until it ends");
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
    let evacuate = NodeEvacuate {
        name,
        which,
        new_secondary,
        ignore_consistency,
        fenced,
        ignore_unmovable,
        copy_disks,
        placement: placement.into(),
    };
    OperationBatch::one(evacuate, operation).after(question, force).about(subject)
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
    let expires = rfc3339(made.expires_ms);
    if as_json {
        return print_json(&json!({ "token": made.token, "expires": expires }));
    }
    print(&made.token)?;
    note(&format!(
        "This token is valid for one host, until {expires}. On that host, run as root:\n  muster-noded join\n\
         and paste the token, or add --token-file FILE. Then add the host here with gnt-node add."
    ));
    Ok(())
}
