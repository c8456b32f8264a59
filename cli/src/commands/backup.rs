//! Implementation of `gnt-backup`.

use muster_client::{Master, answer};
use muster_core::{
    names::{InstanceName, NodeName},
    ops::{BackupExport, BackupRemove, ImportSource, Omitted},
    shared_map::SharedMap,
};
use muster_proto::v1::{ExportInfo, ListExportsRequest};

use super::{
    hardware,
    operation::{self, OperationBatch},
    show, texts, warn_if_given,
};
use crate::{
    args::{BackupOperation, BackupVerb, ConnectionFlags},
    exit::Failure,
};

pub(super) async fn run(connection: &ConnectionFlags, verb: BackupVerb) -> Result<(), Failure> {
    match verb {
        BackupVerb::Query(query) => show::exports(connection, query).await,
        BackupVerb::Operation(BackupOperation::Remove { names, node: None, operation }) => {
            let known = exports(connection, Vec::new()).await?;
            let removed =
                |instance: InstanceName| Ok(BackupRemove { node: node_of(&known, &instance)?, instance });
            let operations = names.into_iter().map(removed).collect::<Result<Vec<_>, Failure>>()?;
            operation::carry_out(connection, OperationBatch::all(operations, operation)).await
        }
        BackupVerb::Operation(verb) => operation::carry_out(connection, operation(verb)?).await,
    }
}

/// The exports on these nodes; on all where none is named.
async fn exports(connection: &ConnectionFlags, nodes: Vec<NodeName>) -> Result<Vec<ExportInfo>, Failure> {
    let master = Master::connect(connection).await?;
    Ok(answer(master.queries().list_exports(ListExportsRequest { nodes: texts(nodes) })).await?.exports)
}

/// The one node that stores an instance's export.
fn node_of(exports: &[ExportInfo], instance: &InstanceName) -> Result<NodeName, Failure> {
    let exported: SharedMap<InstanceName, ()> =
        exports.iter().filter_map(|export| Some((InstanceName::parse(&export.instance).ok()?, ()))).collect();
    let instance = instance.meant(&exported).unwrap_or(instance);
    let of_instance = exports.iter().filter(|export| export.instance == instance.as_str());
    let mut nodes: Vec<&str> = of_instance.map(|export| export.node.as_str()).collect();
    nodes.sort_unstable();
    match &nodes[..] {
        [] => Err(Failure::Refused(format!("there is no export of {instance}; see gnt-backup list"))),
        [node] => NodeName::parse(node).map_err(|error| Failure::Refused(error.to_string())),
        [first, ..] => Err(Failure::Refused(format!(
            "there are exports of {instance} on {}; specify which one to remove, for example: gnt-backup remove -n \
             {first} {instance}",
            nodes.join(", ")
        ))),
    }
}

/// The operations that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: BackupVerb) -> Result<Option<OperationBatch>, Failure> {
    match verb {
        BackupVerb::Query(_) => Ok(None),
        BackupVerb::Operation(verb) => operation(verb).map(Some),
    }
}

fn operation(verb: BackupOperation) -> Result<OperationBatch, Failure> {
    Ok(match verb {
        BackupOperation::Remove { node: None, .. } => {
            return Err(Failure::Usage("specify the node that stores the export, with -n".to_owned()));
        }
        BackupOperation::Remove { names, node: Some(node), operation } => {
            let remove = |instance| BackupRemove { instance, node: node.clone() };
            OperationBatch::all(names.into_iter().map(remove), operation)
        }
        BackupOperation::Export { name, node, noshutdown, timeout, long_sleep, prompt: _, operation } => {
            warn_if_given(long_sleep, "--long-sleep", "the transfer needs no extra time to start");
            let shutdown_timeout_s = timeout.seconds;
            let export = BackupExport { instance: name, node, no_shutdown: noshutdown, shutdown_timeout_s };
            OperationBatch::one(export, operation)
        }
        BackupOperation::Import { new, os, src_node, src_dir, no_tags, operation } => {
            let export = src_dir.unwrap_or_else(|| new.name.to_string());
            let omitted = Omitted { tags: no_tags, ..Omitted::default() };
            let source = ImportSource { omitted, ..ImportSource::new(src_node, export) };
            OperationBatch::one(hardware::import(*new, os, source)?, operation)
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_export_is_found_by_a_short_name() {
        let export = |instance: &str, node: &str| ExportInfo {
            instance: instance.to_owned(),
            node: node.to_owned(),
            ..ExportInfo::default()
        };
        let known =
            [export("web.example.org", "node2"), export("db.a.org", "node1"), export("db.b.org", "node1")];
        let node = |name: &str| node_of(&known, &InstanceName::parse(name).unwrap()).ok();
        let node2 = NodeName::parse("node2").ok();
        assert_eq!((node("web"), node("web.example.org")), (node2.clone(), node2));
        assert_eq!((node("we"), node("db")), (None, None));
    }
}
