//! Implementation of `gnt-storage`.

use muster_client::{Master, answer};
use muster_core::{
    ops::{StorageAdd, StorageModify, StorageRemove},
    params::syntax,
    storage::{PoolName, PoolParams},
};
use muster_proto::v1::{ListPoolsRequest, PoolInfo};

use super::operation::{self, OperationBatch};
use crate::{
    args::{AsJson, ConnectionFlags, ListFlags, PoolSettings, StorageOperation, StorageVerb},
    exit::Failure,
    output::{
        fields::{select, some_text, whole_object},
        one_or_array, pools as render, print, print_json,
    },
};

pub(super) async fn run(connection: &ConnectionFlags, verb: StorageVerb) -> Result<(), Failure> {
    match verb {
        StorageVerb::List { names, list } => {
            let mut selection = select(render::FIELDS, render::DEFAULT, &list)?;
            let pools = fetch(connection, &names).await?;
            if list.output.is_none() && is_reduced(connection, &pools).await? {
                let list = ListFlags { output: Some(render::CONFINED.join(",")), ..list };
                selection = select(render::FIELDS, render::DEFAULT, &list)?;
            }
            render::warn_of_problems(&pools);
            print(&selection.render(&pools)?)
        }
        StorageVerb::Info { names, json } => {
            let pools = fetch(connection, &names).await?;
            if is_reduced(connection, &pools).await? {
                return print_reduced(&pools, names.len(), json);
            }
            if json.json {
                return print_json(&one_or_array(pools.iter().map(render::pool_json).collect(), names.len()));
            }
            print(&Vec::from_iter(pools.iter().map(render::pool_text)).join("\n"))
        }
        StorageVerb::Operation(verb) => {
            operation::carry_out(connection, batch(verb.clone())?).await?;
            if let StorageOperation::Add { name, operation, no_check: false, .. }
            | StorageOperation::Modify { name, operation, .. } = verb
                && !operation.submit
                && !operation.dry_run
            {
                // The job has succeeded, whether or not this query does.
                render::warn_of_problems(&fetch(connection, &[name]).await.unwrap_or_default());
            }
            Ok(())
        }
    }
}

/// Tells whether the nodes' reports are missing because the caller is confined.
async fn is_reduced(connection: &ConnectionFlags, pools: &[PoolInfo]) -> Result<bool, Failure> {
    Ok(pools.iter().all(|pool| pool.reports.is_empty())
        && super::cluster::get(&Master::connect(connection).await?).await?.caller_confined)
}

fn print_reduced(pools: &[PoolInfo], named: usize, output: AsJson) -> Result<(), Failure> {
    let is_shown = |field: &str| render::CONFINED.contains(&field);
    if output.json {
        let object = |pool| {
            whole_object(render::FIELDS, pool).into_iter().filter(|(field, _)| is_shown(field)).collect()
        };
        return print_json(&one_or_array(pools.iter().map(object).collect(), named));
    }
    print(&Vec::from_iter(pools.iter().map(|pool| some_text(render::FIELDS, pool, is_shown))).join("\n"))
}

async fn fetch(connection: &ConnectionFlags, names: &[PoolName]) -> Result<Vec<PoolInfo>, Failure> {
    let request = ListPoolsRequest {
        names: names.iter().map(ToString::to_string).collect(),
        ..ListPoolsRequest::default()
    };
    Ok(answer(Master::connect(connection).await?.queries().list_pools(request)).await?.pools)
}

/// Returns the operation that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: StorageVerb) -> Result<Option<OperationBatch>, Failure> {
    if let StorageVerb::Operation(verb) = verb { batch(verb).map(Some) } else { Ok(None) }
}

fn batch(verb: StorageOperation) -> Result<OperationBatch, Failure> {
    let parse = |words: Vec<String>| {
        syntax::pairs(&words.join(",")).and_then(PoolParams::from_pairs).map_err(|why| Failure::Usage(why.0))
    };
    Ok(match verb {
        StorageOperation::Add {
            name,
            kind,
            settings: PoolSettings { params, groups, default_for },
            no_check,
            operation,
        } => OperationBatch::one(
            StorageAdd { name, kind, params: parse(params)?, groups, default_for, no_check },
            operation,
        ),
        StorageOperation::Modify {
            name,
            settings: PoolSettings { params, groups, default_for },
            all_groups,
            operation,
        } => OperationBatch::one(
            StorageModify { name, params: parse(params)?, groups, all_groups, default_for },
            operation,
        ),
        StorageOperation::Remove { name, abandon, operation } => {
            OperationBatch::one(StorageRemove { name, abandon }, operation)
        }
    })
}
