//! Implementation of `gnt-firewall`.

use muster_client::{Master, answer};
use muster_core::{
    names::SecurityGroupName,
    ops::{SecurityGroupAdd, SecurityGroupModify, SecurityGroupRemove},
};
use muster_proto::v1::{ExplainConnectionRequest, ListSecurityGroupsRequest, SecurityGroupInfo};

use super::{
    operation::{self, OperationBatch},
    texts,
};
use crate::{
    args::{
        ConnectionFlags,
        firewall::{FirewallOperation, FirewallVerb},
    },
    exit::Failure,
    output::{fields::select, firewall as render, note, one_or_array, print, print_json},
};

pub(super) async fn run(connection: &ConnectionFlags, verb: FirewallVerb) -> Result<(), Failure> {
    match verb {
        FirewallVerb::List { names, list } => {
            let selection = select(render::FIELDS, render::DEFAULT, &list)?;
            print(&selection.render(&fetch(connection, request(names)).await?)?)
        }
        FirewallVerb::Info { names, json } => {
            let named = names.len();
            let groups =
                fetch(connection, ListSecurityGroupsRequest { counters: true, ..request(names) }).await?;
            if json.json {
                return print_json(&one_or_array(groups.iter().map(render::group_json).collect(), named));
            }
            print(&Vec::from_iter(groups.iter().map(render::group_text)).join("\n"))
        }
        FirewallVerb::Explain { source, destination, service, json } => {
            let request = ExplainConnectionRequest { source, destination, service: service.to_string() };
            let verdict =
                answer(Master::connect(connection).await?.firewall().explain_connection(request)).await?;
            warn(&verdict.warnings);
            match json.json {
                true => print_json(&render::verdict_json(&verdict))?,
                false => print(&render::verdict_text(&verdict))?,
            }
            if verdict.passes { Ok(()) } else { Err(Failure::Told) }
        }
        FirewallVerb::Operation(verb) => operation::carry_out(connection, batch(verb)).await,
    }
}

fn warn(warnings: &[String]) {
    warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
}

fn request(names: Vec<SecurityGroupName>) -> ListSecurityGroupsRequest {
    ListSecurityGroupsRequest { names: texts(names), counters: false }
}

async fn fetch(
    connection: &ConnectionFlags,
    request: ListSecurityGroupsRequest,
) -> Result<Vec<SecurityGroupInfo>, Failure> {
    let listed = answer(Master::connect(connection).await?.firewall().list_security_groups(request)).await?;
    warn(&listed.warnings);
    Ok(listed.groups)
}

/// Returns the operation that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: FirewallVerb) -> Option<OperationBatch> {
    if let FirewallVerb::Operation(verb) = verb { Some(batch(verb)) } else { None }
}

fn batch(verb: FirewallOperation) -> OperationBatch {
    match verb {
        FirewallOperation::Add { name, rules, operation } => {
            OperationBatch::one(SecurityGroupAdd { name, rules }, operation)
        }
        FirewallOperation::Modify { name, add_rules, remove_rules, operation } => {
            OperationBatch::one(SecurityGroupModify { name, add_rules, remove_rules }, operation)
        }
        FirewallOperation::Remove { name, operation } => {
            OperationBatch::one(SecurityGroupRemove { name }, operation)
        }
    }
}
