//! Implementation of `gnt-backup`.

use std::collections::BTreeSet;

use muster_client::Master;
use muster_core::{
    names::{InstanceName, NodeName},
    ops::{
        BackupChoice, BackupDrill, BackupExport, BackupRemove, BackupUpload, BackupVerify, ImportSource,
        Omitted,
    },
    shared_map::SharedMap,
};
use muster_proto::v1::{ExportInfo, ListExportsRequest};

use super::{
    backup_files, fetch_config, hardware,
    instance::add::choose_template,
    operation::{self, OperationBatch},
    remote, restore, schedule, show, standby, texts, warn_if_given,
};
use crate::{
    args::{BackupOperation, BackupVerb, ConnectionFlags, OperationFlags},
    exit::Failure,
    output::note,
};

pub(super) async fn run(connection: &ConnectionFlags, mut verb: BackupVerb) -> Result<(), Failure> {
    if let BackupVerb::Operation(BackupOperation::Import {
        src_node: node @ None, remote: Some(name), ..
    }) = &mut verb
    {
        *node = Some(remote::node_of(connection, name).await?);
    }
    if let BackupVerb::Operation(BackupOperation::Import { new, .. }) = &mut verb
        && new.disk_template.is_none()
    {
        choose_template(&Master::connect(connection).await?, new).await?;
    }
    match verb {
        BackupVerb::Query(query) => show::exports(connection, query).await,
        BackupVerb::Operation(BackupOperation::Remove {
            names,
            node: None,
            generation,
            all,
            uuid,
            force,
            operation,
        }) => {
            let known = exports(connection, Vec::new()).await?;
            let removed = |instance: InstanceName| {
                Ok(BackupRemove { node: node_of(&known, &instance)?, instance, generation, all, uuid })
            };
            let operations = names.into_iter().map(removed).collect::<Result<Vec<_>, Failure>>()?;
            operation::carry_out(connection, removal(operations, force, operation.into())).await
        }
        BackupVerb::Schedule(verb) => schedule::run(connection, verb).await,
        BackupVerb::Remote(verb) => remote::run(connection, verb).await,
        BackupVerb::Standby(verb) => standby::run(connection, verb).await,
        BackupVerb::Promote(flags) => standby::promote(connection, flags).await,
        BackupVerb::ListFiles { name, path, reason, backup, list } => {
            backup_files::list(connection, name, &path, backup, reason.text(), &list).await
        }
        BackupVerb::GetFile(flags) => backup_files::get(connection, flags).await,
        BackupVerb::FetchConfig { cluster } => fetch_config::run(&cluster).await,
        BackupVerb::Status(flags) => remote::status(connection, &flags).await,
        BackupVerb::Operation(BackupOperation::Verify { name, node, generation, operation }) => {
            let nodes = match node {
                Some(node) => vec![node],
                None => nodes_of(&exports(connection, Vec::new()).await?, &name, generation)?.1,
            };
            let is_quiet = operation.submit || operation.dry_run;
            let verify =
                |node: &NodeName| BackupVerify { instance: name.clone(), node: node.clone(), generation };
            operation::carry_out(connection, OperationBatch::all(nodes.iter().map(verify), operation))
                .await?;
            if !is_quiet {
                note(&format!("{name} on {}: all checksums match", texts(nodes).join(", ")));
            }
            Ok(())
        }
        BackupVerb::Operation(ref drill @ BackupOperation::Drill { ref name, operation: ref flags, .. }) => {
            operation::carry_out(connection, operation(drill.clone())?).await?;
            if !flags.submit && !flags.dry_run {
                note(&format!("{name}: the drill has passed"));
            }
            Ok(())
        }
        BackupVerb::Operation(BackupOperation::Restore(flags)) => restore::run(connection, *flags).await,
        BackupVerb::Operation(verb) => operation::carry_out(connection, operation(verb)?).await,
    }
}

/// The exports on these nodes; on all where none is named.
async fn exports(connection: &ConnectionFlags, nodes: Vec<NodeName>) -> Result<Vec<ExportInfo>, Failure> {
    let master = Master::connect(connection).await?;
    Ok(muster_client::lists::exports(
        &master,
        ListExportsRequest { nodes: texts(nodes), ..Default::default() },
    )
    .await?)
}

/// Iterates over the names that find an export: its own, and the present one of its owner.
fn names(export: &ExportInfo) -> impl Iterator<Item = &String> {
    export.owner.iter().chain([&export.instance])
}

/// Returns an instance's full name, and the nodes that store its exports, or those with a generation if any has it.
fn nodes_of(
    exports: &[ExportInfo],
    instance: &InstanceName,
    generation: Option<u32>,
) -> Result<(InstanceName, Vec<NodeName>), Failure> {
    let exported: SharedMap<InstanceName, ()> = exports
        .iter()
        .flat_map(names)
        .filter_map(|name| Some((InstanceName::parse(name).ok()?, ())))
        .collect();
    let instance = instance.meant(&exported).unwrap_or(instance);
    let of_instance = exports.iter().filter(|export| names(export).any(|name| name == instance.as_str()));
    let is_meant =
        |export: &&ExportInfo| export.generation.as_ref().is_some_and(|it| Some(it.number) == generation);
    let narrows = of_instance.clone().any(|export| is_meant(&export));
    let nodes = BTreeSet::from_iter(
        of_instance.filter(|it| !narrows || is_meant(it)).filter_map(|it| NodeName::parse(&it.node).ok()),
    );
    if nodes.is_empty() {
        return Err(Failure::Refused(format!("there is no export of {instance}; see gnt-backup list")));
    }
    Ok((instance.clone(), Vec::from_iter(nodes)))
}

/// The one node that stores an instance's exports.
fn node_of(exports: &[ExportInfo], instance: &InstanceName) -> Result<NodeName, Failure> {
    let (instance, nodes) = nodes_of(exports, instance, None)?;
    match nodes[0].clone() {
        only if nodes.len() == 1 => Ok(only),
        first => Err(Failure::Refused(format!(
            "there are exports of {instance} on {}; specify which one to remove, for example: gnt-backup remove -n \
             {first} {instance}",
            texts(nodes).join(", ")
        ))),
    }
}

/// The operations that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: BackupVerb) -> Result<Option<OperationBatch>, Failure> {
    match verb {
        BackupVerb::Query(_)
        | BackupVerb::Status(_)
        | BackupVerb::FetchConfig { .. }
        | BackupVerb::ListFiles { .. }
        | BackupVerb::GetFile(_) => Ok(None),
        BackupVerb::Standby(verb) => standby::asked(verb),
        BackupVerb::Promote(flags) => Ok(Some(standby::promotion(flags))),
        BackupVerb::Remote(verb) => remote::asked(verb, None),
        BackupVerb::Schedule(verb) => Ok(schedule::asked(verb)),
        BackupVerb::Operation(verb) => operation(verb).map(Some),
    }
}

fn removal(operations: Vec<BackupRemove>, force: bool, flags: OperationFlags) -> OperationBatch {
    let words = |it: &BackupRemove| {
        let which = match (it.all, it.generation, it.uuid) {
            (true, ..) => "all backups".to_owned(),
            (false, Some(number), _) => format!("generation {number}"),
            (false, None, Some(uuid)) => format!("export {uuid}"),
            (false, None, None) => "the plain export".to_owned(),
        };
        format!("{which} of {} on {}", it.instance, it.node)
    };
    let question = format!("This removes {}.", Vec::from_iter(operations.iter().map(words)).join(", "));
    OperationBatch::all(operations, flags).on_terminal_after(question, force)
}

fn operation(verb: BackupOperation) -> Result<OperationBatch, Failure> {
    Ok(match verb {
        BackupOperation::Verify { name, node: Some(node), generation, operation } => {
            OperationBatch::one(BackupVerify { instance: name, node, generation }, operation)
        }
        BackupOperation::Remove { node: None, .. } | BackupOperation::Verify { node: None, .. } => {
            return Err(Failure::Usage("specify the node that stores the export, with -n".to_owned()));
        }
        BackupOperation::Remove { names, node: Some(node), generation, all, uuid, force, operation } => {
            let remove = |instance| BackupRemove { instance, node: node.clone(), generation, all, uuid };
            removal(names.into_iter().map(remove).collect(), force, operation.into())
        }
        BackupOperation::Export {
            name,
            node,
            noshutdown,
            incremental,
            keep,
            schedule,
            remote,
            timeout,
            force_stop,
            long_sleep,
            prompt: _,
            operation,
        } => {
            warn_if_given(long_sleep, "--long-sleep", "the transfer needs no extra time to start");
            let export = BackupExport {
                no_shutdown: noshutdown,
                shutdown_timeout_s: timeout.seconds,
                force_stop,
                incremental,
                keep,
                schedule,
                remote,
                ..BackupExport::new(name, node)
            };
            OperationBatch::one(export, operation)
        }
        BackupOperation::Restore(flags) => restore::in_place(*flags),
        BackupOperation::RestoreSite(flags) => restore::site(flags),
        BackupOperation::Upload { name, backup, operation } => {
            let BackupChoice { remote, node, generation, id, .. } = backup.into();
            let remote = remote.expect("the flag is required");
            let upload = BackupUpload { instance: name, remote, node, generation, id, batch: None };
            OperationBatch::one(upload, operation)
        }
        BackupOperation::Drill { name, backup, node, pool, timeout, placement, operation } => {
            let (backup, placement) = (backup.into(), placement.into());
            let drill = BackupDrill { backup, node, pool, placement, ..BackupDrill::new(name) };
            OperationBatch::one(BackupDrill { timeout_ms: timeout, ..drill }, operation)
        }
        BackupOperation::Import {
            new,
            os,
            src_node,
            remote,
            src_dir,
            generation,
            raw,
            no_tags,
            operation,
        } => {
            let src_node = src_node.ok_or_else(|| Failure::Usage("specify --src-node".to_owned()))?;
            let source = ImportSource::new(src_node, src_dir.unwrap_or_else(|| new.name.to_string()));
            let omitted = Omitted { tags: no_tags, ..Omitted::default() };
            let source = ImportSource { omitted, generation, raw, remote, ..source };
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
