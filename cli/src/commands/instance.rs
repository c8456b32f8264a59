//! Implementation of `gnt-instance`.

pub(super) mod add;
mod resync;

use muster_client::{Master, answer};
use muster_core::{
    names::{InstanceName, NodeName},
    ops::{
        CloneSource, DiskGrow, DisksActivate, DisksDeactivate, DisksRecreate, DisksReplace, InstanceAdd,
        InstanceFailover, InstanceMigrate, InstanceMove, InstanceRemove, InstanceRename, InstanceTrim,
        MirrorAdd, MirrorRemove, MirrorsSync,
    },
};
use muster_proto::v1::ListInstancesRequest;

use super::{
    console,
    deferred::{Action, Deferred},
    hardware,
    operation::{self, OperationBatch, Subject},
    show, snapshot, tags, texts, warn_if_given,
};
use crate::{
    args::{
        ConnectionFlags, DiskVerb, InstanceChanges, InstanceOperation, InstanceVerb, MoveFlags,
        OperationFlags, PowerVerb, RelocateVerb, Selection, SelectionFlags, merged,
    },
    exit::Failure,
};

const FORCE_MULTIPLE: &str = "--force-multiple";

pub(super) async fn run(connection: &ConnectionFlags, verb: InstanceVerb) -> Result<(), Failure> {
    match verb {
        InstanceVerb::Query(query) => show::instances(connection, query).await,
        InstanceVerb::Console(args) => console::run(connection, args).await,
        InstanceVerb::Snapshot(verb) => snapshot::run(connection, verb).await,
        InstanceVerb::Tags(verb) => tags::run(connection, "instance", verb).await,
        InstanceVerb::Operation(verb) => {
            let batch = operation(verb.clone())?;
            if let InstanceOperation::Modify { changes, operation } = &verb
                && changes.names.len() > 1
                && OperationFlags::from(operation.clone()).depend.is_empty()
            {
                check_all_exist(connection, changes.names.clone()).await?;
            }
            operation::carry_out(connection, batch).await?;
            if let InstanceOperation::Add { new, operation, .. }
            | InstanceOperation::Clone { new, operation, .. } = verb
                && !(operation.submit || operation.dry_run || operation.json)
            {
                add::print_next_steps(connection, &new.name).await;
            }
            Ok(())
        }
        InstanceVerb::Power(verb) => operation::carry_out(connection, power(verb)?).await,
        InstanceVerb::Relocate(verb) => operation::carry_out(connection, relocate(verb)).await,
        InstanceVerb::OnDisk(DiskVerb::SyncMirrors { name, wait: true, operation }) => {
            resync::run(connection, name, &operation).await
        }
        InstanceVerb::OnDisk(DiskVerb::ActivateDisks { name, operation })
            if !operation.submit && !operation.dry_run && !operation.json =>
        {
            super::activate::run(connection, name, &operation).await
        }
        InstanceVerb::OnDisk(verb) => operation::carry_out(connection, on_disk(verb)).await,
    }
}

/// Fails if an instance is unknown. After `--ssh-key *.pub` or a value with an unquoted space, the surplus words are taken
/// for instances, and the real ones would get a part of the intended change.
async fn check_all_exist(connection: &ConnectionFlags, names: Vec<InstanceName>) -> Result<(), Failure> {
    let request = ListInstancesRequest { names: texts(names), ..ListInstancesRequest::default() };
    answer(Master::connect(connection).await?.queries().list_instances(request)).await?;
    Ok(())
}

/// The operations that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: InstanceVerb) -> Result<Option<OperationBatch>, Failure> {
    Ok(match verb {
        InstanceVerb::Query(_) | InstanceVerb::Console(_) => None,
        InstanceVerb::Snapshot(verb) => snapshot::asked(verb),
        InstanceVerb::Tags(verb) => tags::asked("instance", verb),
        InstanceVerb::Operation(verb) => Some(operation(verb)?),
        InstanceVerb::Power(verb) => Some(power(verb)?),
        InstanceVerb::Relocate(verb) => Some(relocate(verb)),
        InstanceVerb::OnDisk(verb) => Some(on_disk(verb)),
    })
}

/// Where an instance goes, in words.
fn next(target: &Option<NodeName>) -> String {
    target.as_ref().map_or_else(
        || "its secondary node, or the best node if it has none".to_owned(),
        |node| format!("node {node}"),
    )
}

fn operation(verb: InstanceOperation) -> Result<OperationBatch, Failure> {
    Ok(match verb {
        InstanceOperation::Clone { source, new, snapshot, keep_tpm, no_tags, operation } => {
            let mut source = CloneSource::new(source, snapshot, new.disk_template.is_none());
            source.omitted.tags = no_tags;
            source.keep_tpm = keep_tpm;
            OperationBatch::one(hardware::clone(*new, source)?, operation)
        }
        InstanceOperation::Add { new, os, no_install, secret, operation } => {
            let os_params_secret = secret.params()?;
            let (add, is_open) = hardware::add(*new, os)?;
            let add = InstanceAdd { no_install, os_params_secret, ..add };
            match is_open {
                true => OperationBatch::deferred(Deferred::Add(Box::new(add)), operation),
                false => OperationBatch::one(add, operation),
            }
        }
        InstanceOperation::BatchCreate { file, project, placement, operation } => {
            OperationBatch::deferred(Deferred::Batch(file, placement.into(), project), operation)
        }
        InstanceOperation::Remove { name, force, timeout, operation } => {
            let subject = Subject::Instance(name.clone());
            let question = format!("This removes instance {name} and its disks.");
            let remove = InstanceRemove { instance: name, shutdown_timeout_s: timeout.seconds };
            OperationBatch::one(remove, operation).after(question, force).about(subject)
        }
        InstanceOperation::Reinstall { install, force, operation } => {
            let subject = Subject::Instance(install.name.clone());
            let question =
                format!("This reinstalls instance {}, and replaces the data on its disks.", install.name);
            let reinstall = hardware::reinstall(*install)?;
            OperationBatch::one(reinstall, operation).after(question, force).about(subject)
        }
        InstanceOperation::Modify { changes, operation } => modify(*changes, operation.into())?,
        InstanceOperation::Rename { name, new_name, checks: _, prompt: _, operation } => {
            OperationBatch::one(InstanceRename { instance: name, new_name }, operation)
        }
    })
}

fn modify(changes: InstanceChanges, flags: OperationFlags) -> Result<OperationBatch, Failure> {
    let (name, force) = (changes.names[0].clone(), changes.force);
    let question = format!("This change of instance {name} may lose data.");
    Ok(OperationBatch::all(hardware::modify(changes)?, flags)
        .on_terminal_before_loss(question, force)
        .about(Subject::Instance(name)))
}

/// Applies an action to each selected instance. Only a selection by flag needs the master, and a confirmation.
fn on_each(given: &SelectionFlags, action: Action, flags: OperationFlags) -> Result<OperationBatch, Failure> {
    let selection = given.selection().map_err(Failure::Usage)?;
    if let Selection::Named(names) = selection {
        return Ok(OperationBatch::all(names.into_iter().map(|name| action.on(name)), flags));
    }
    let batch = OperationBatch::deferred(Deferred::Instances(selection, action), flags);
    Ok(batch.confirmed_by(FORCE_MULTIPLE, given.force_multiple))
}

fn power(verb: PowerVerb) -> Result<OperationBatch, Failure> {
    match verb {
        PowerVerb::Start { selection, force, hv, be, ignore_ipolicy, operation } => on_each(
            &selection,
            Action::Start { force, hv: merged(&hv.hv)?, be: merged(&be.be)?, ignore_ipolicy },
            operation,
        ),
        PowerVerb::Shutdown { selection, timeout, fenced, force, operation } => {
            on_each(&selection, Action::Shutdown { timeout_s: timeout, fenced, force }, operation)
        }
        PowerVerb::Reboot { selection, kind: Some(given), timeout, operation } if !given.is_ambiguous => {
            on_each(
                &selection,
                Action::Reboot { kind: given.kind, shutdown_timeout_s: timeout.seconds },
                operation,
            )
        }
        PowerVerb::Reboot { selection: flags, kind, timeout, operation } => {
            let selection = flags.selection().map_err(Failure::Usage)?;
            let reboot = Deferred::Reboot { selection, given: kind, shutdown_timeout_s: timeout.seconds };
            Ok(OperationBatch::deferred(reboot, operation).confirmed_by(FORCE_MULTIPLE, flags.force_multiple))
        }
    }
}

fn relocate(verb: RelocateVerb) -> OperationBatch {
    match verb {
        RelocateVerb::Migrate {
            name,
            target_node,
            force,
            ignore_cpu_mismatch,
            allow_failover,
            copy_disks,
            pool,
            checks: _,
            placement,
            operation,
        } => {
            let subject = Subject::Instance(name.clone());
            let question = format!("This live-migrates instance {name} to {}.", next(&target_node));
            let migrate = InstanceMigrate {
                instance: name,
                node: target_node,
                ignore_cpu_mismatch,
                allow_failover,
                copy_disks,
                pool,
                placement: placement.into(),
            };
            OperationBatch::one(migrate, operation).after(question, force).about(subject)
        }
        RelocateVerb::Failover {
            name,
            target_node,
            force,
            ignore_consistency,
            fenced,
            timeout,
            policy: _,
            placement,
            operation,
        } => {
            let subject = Subject::Instance(name.clone());
            let question = format!(
                "This moves instance {name} to {}; if it is running, it is restarted.",
                next(&target_node)
            );
            let failover = InstanceFailover {
                instance: name,
                node: target_node,
                ignore_consistency,
                fenced,
                shutdown_timeout_s: timeout.seconds,
                placement: placement.into(),
                recover_generation: None,
            };
            OperationBatch::one(failover, operation).after(question, force).about(subject)
        }
        RelocateVerb::Move(flags) => move_instance(flags),
    }
}

fn move_instance(flags: MoveFlags) -> OperationBatch {
    let MoveFlags { live, name, node, pool, force, timeout, policy: _, placement, operation } = flags;
    let subjects = std::iter::once(Subject::Instance(name.clone())).chain(node.clone().map(Subject::Node));
    let target = node.as_ref().map_or_else(|| "another node".to_owned(), |node| format!("node {node}"));
    let meanwhile = if live { "keeps running" } else { "is down" };
    let question =
        format!("This moves instance {name} to {target}; it {meanwhile} while its disks are copied.");
    let placement = placement.into();
    let batch = if live {
        let migrate = InstanceMigrate {
            node,
            pool,
            copy_disks: true,
            allow_failover: true,
            placement,
            ..InstanceMigrate::new(name)
        };
        OperationBatch::one(migrate, operation)
    } else {
        let shutdown_timeout_s = timeout.seconds;
        OperationBatch::one(
            InstanceMove { instance: name, node, pool, shutdown_timeout_s, placement },
            operation,
        )
    };
    subjects.fold(batch.after(question, force), OperationBatch::about)
}

/// The operation of a verb on a disk.
fn on_disk(verb: DiskVerb) -> OperationBatch {
    match verb {
        DiskVerb::ActivateDisks { name, operation } => {
            OperationBatch::one(DisksActivate { instance: name }, operation)
        }
        DiskVerb::DeactivateDisks { name, operation } => {
            OperationBatch::one(DisksDeactivate { instance: name }, operation)
        }
        DiskVerb::GrowDisk {
            name,
            disk,
            by,
            absolute,
            ignore_ipolicy,
            no_wait_for_sync: _,
            placement,
            operation,
        } => {
            let grow = DiskGrow {
                instance: name,
                disk,
                by_mib: by,
                absolute,
                ignore_ipolicy,
                placement: placement.into(),
            };
            OperationBatch::one(grow, operation)
        }
        DiskVerb::AddMirror { name, disk, node, placement, operation } => {
            let add = MirrorAdd { instance: name, disk, node, placement: placement.into() };
            OperationBatch::one(add, operation)
        }
        DiskVerb::RemoveMirror { name, disk, disk_id, operation } => {
            let remove = MirrorRemove { instance: name, disk, disk_id };
            OperationBatch::one(remove, operation)
        }
        DiskVerb::Trim { name, operation } => OperationBatch::one(InstanceTrim { instance: name }, operation),
        DiskVerb::SyncMirrors { name, wait: _, operation } => {
            OperationBatch::one(MirrorsSync { instance: name }, operation)
        }
        DiskVerb::RecreateDisks { name, disks, node, placement, operation } => {
            let nodes = node.map(|place| std::iter::once(place.primary).chain(place.secondary).collect());
            let recreate = DisksRecreate {
                instance: name,
                disks,
                nodes: nodes.unwrap_or_default(),
                placement: placement.into(),
            };
            OperationBatch::one(recreate, operation)
        }
        // The secondary is the default.
        DiskVerb::ReplaceDisks {
            name,
            new_secondary,
            on_primary,
            auto,
            early_release,
            placement,
            operation,
            ..
        } => {
            warn_if_given(early_release, "--early-release", "the job keeps its locks until it ends");
            let replace =
                DisksReplace { instance: name, new_secondary, on_primary, auto, placement: placement.into() };
            OperationBatch::one(replace, operation)
        }
    }
}
