//! Implementation of `gnt-instance`.

use muster_client::{Master, answer};
use muster_core::{
    names::{InstanceName, NodeName},
    ops::{
        Change, DiskGrow, DisksRecreate, DisksReplace, ImportSource, InstanceAdd, InstanceFailover,
        InstanceMigrate, InstanceModify, InstanceMove, InstanceReboot, InstanceReinstall, InstanceRemove,
        InstanceRename, InstanceShutdown, InstanceStart, IpChange, MirrorAdd, MirrorRemove, MirrorsSync,
    },
};
use muster_proto::v1::ListInstancesRequest;

use super::{
    console,
    operation::{self, OperationBatch, Subject},
    tags, texts,
};
use crate::{
    args::{
        ConnectionFlags, DiskVerb, Hardware, ImportedHardware, InstanceOperation, InstanceVerb, NewInstance,
    },
    exit::Failure,
    output::{fields::select, instances as render, one_or_array, print, print_json},
};

pub(super) async fn run(connection: &ConnectionFlags, verb: InstanceVerb) -> Result<(), Failure> {
    match verb {
        InstanceVerb::List { names, live, list } => {
            let selection = select(render::FIELDS, render::DEFAULT, &list)?;
            let master = Master::connect(connection).await?;
            let request = ListInstancesRequest { names: texts(names), live };
            print(&selection.render(&answer(master.queries().list_instances(request)).await?.instances)?)
        }
        InstanceVerb::Info { names, live, json } => info(connection, names, live, json.json).await,
        InstanceVerb::Console { name } => console::run(connection, name.into()).await,
        InstanceVerb::Tags(verb) => tags::run(connection, "instance", verb).await,
        InstanceVerb::Operation(verb) => operation::carry_out(connection, operation(verb)).await,
        InstanceVerb::OnDisk(verb) => operation::carry_out(connection, on_disk(verb)).await,
    }
}

/// The operations that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: InstanceVerb) -> Option<OperationBatch> {
    match verb {
        InstanceVerb::List { .. } | InstanceVerb::Info { .. } | InstanceVerb::Console { .. } => None,
        InstanceVerb::Tags(verb) => tags::asked("instance", verb),
        InstanceVerb::Operation(verb) => Some(operation(verb)),
        InstanceVerb::OnDisk(verb) => Some(on_disk(verb)),
    }
}

/// Where an instance goes, in words.
fn next(target: &Option<NodeName>) -> String {
    target.as_ref().map_or_else(|| "its secondary node".to_owned(), |node| format!("node {node}"))
}

fn operation(verb: InstanceOperation) -> OperationBatch {
    match verb {
        InstanceOperation::Add { new, hardware, operation } => {
            OperationBatch::one(add(new, hardware), operation)
        }
        InstanceOperation::Start { names, force, operation } => {
            let start = |instance| InstanceStart { instance, force };
            OperationBatch::all(names.into_iter().map(start), operation)
        }
        InstanceOperation::Shutdown { names, timeout, fenced, operation } => {
            let stop = |instance| InstanceShutdown { instance, timeout_s: timeout, fenced };
            OperationBatch::all(names.into_iter().map(stop), operation)
        }
        InstanceOperation::Migrate { name, target_node, force, operation } => {
            let subject = Subject::Instance(name.clone());
            let question = format!("This live-migrates instance {name} to {}.", next(&target_node));
            let migrate = InstanceMigrate { instance: name, node: target_node };
            OperationBatch::one(migrate, operation).after(question, force).about(subject)
        }
        InstanceOperation::Failover { name, target_node, force, ignore_consistency, fenced, operation } => {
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
                shutdown_timeout_s: None,
            };
            OperationBatch::one(failover, operation).after(question, force).about(subject)
        }
        InstanceOperation::Move { name, node, force, operation } => {
            let (subject, target) = (Subject::Instance(name.clone()), Subject::Node(node.clone()));
            let question =
                format!("This moves instance {name} to node {node}; it is down while its disks are copied.");
            let relocate = InstanceMove { instance: name, node };
            OperationBatch::one(relocate, operation).after(question, force).about(subject).about(target)
        }
        InstanceOperation::Remove { name, force, operation } => {
            let subject = Subject::Instance(name.clone());
            let question = format!("This removes instance {name} and its disks.");
            let remove = InstanceRemove { instance: name, shutdown_timeout_s: None };
            OperationBatch::one(remove, operation).after(question, force).about(subject)
        }
        InstanceOperation::Reinstall { name, os, force, operation } => {
            let subject = Subject::Instance(name.clone());
            let question = format!("This reinstalls instance {name}; all data on its disks is lost.");
            let reinstall = InstanceReinstall { instance: name, os, after_shutdown: false };
            OperationBatch::one(reinstall, operation).after(question, force).about(subject)
        }
        InstanceOperation::Reboot { names, kind, operation } => {
            if kind.is_some_and(|kind| kind.is_ambiguous) {
                crate::output::note(
                    "warning: -t hard resets the guest without a shutdown, unlike Ganeti's; use -t reset for that, or -t full for Ganeti's hard",
                );
            }
            let kind = kind.map(|kind| kind.kind).unwrap_or_default();
            let reboot = |instance| InstanceReboot { instance, kind, shutdown_timeout_s: None };
            OperationBatch::all(names.into_iter().map(reboot), operation)
        }
        InstanceOperation::Modify { name, memory, vcpus, ip, network, operation } => {
            let change = InstanceModify { instance: name, memory_mib: memory, vcpus, ip, network };
            OperationBatch::one(change, operation)
        }
        InstanceOperation::Rename { name, new_name, operation } => {
            OperationBatch::one(InstanceRename { instance: name, new_name }, operation)
        }
    }
}

/// The operation of a verb on a disk.
fn on_disk(verb: DiskVerb) -> OperationBatch {
    match verb {
        DiskVerb::GrowDisk { name, disk, by, operation } => {
            let grow = DiskGrow { instance: name, disk, by_mib: by };
            OperationBatch::one(grow, operation)
        }
        DiskVerb::AddMirror { name, disk, node, operation } => {
            let add = MirrorAdd { instance: name, disk, node };
            OperationBatch::one(add, operation)
        }
        DiskVerb::RemoveMirror { name, disk, disk_id, operation } => {
            let remove = MirrorRemove { instance: name, disk, disk_id };
            OperationBatch::one(remove, operation)
        }
        DiskVerb::SyncMirrors { name, operation } => {
            OperationBatch::one(MirrorsSync { instance: name }, operation)
        }
        DiskVerb::RecreateDisks { name, disks, node, operation } => {
            let disks = disks.into_iter().collect();
            let nodes = node.map(|place| std::iter::once(place.primary).chain(place.secondary).collect());
            let recreate = DisksRecreate { instance: name, disks, nodes: nodes.unwrap_or_default() };
            OperationBatch::one(recreate, operation)
        }
        // The secondary is the default.
        DiskVerb::ReplaceDisks { name, new_secondary, on_secondary: _, on_primary, operation } => {
            let replace = DisksReplace { instance: name, new_secondary, on_primary };
            OperationBatch::one(replace, operation)
        }
    }
}

/// An instance made from nothing.
fn add(new: NewInstance, hardware: Hardware) -> InstanceAdd {
    let imported = ImportedHardware {
        disk_size: hardware.disk_size,
        swap_size: hardware.swap_size,
        memory: Some(hardware.memory),
        vcpus: Some(hardware.vcpus),
        os: Some(hardware.os),
    };
    new_instance(new, imported, None)
}

/// An instance made from an export: 0 and no OS mean "as exported".
pub(super) fn import(new: NewInstance, hardware: ImportedHardware, source: ImportSource) -> InstanceAdd {
    new_instance(new, hardware, Some(source))
}

fn new_instance(new: NewInstance, hardware: ImportedHardware, source: Option<ImportSource>) -> InstanceAdd {
    InstanceAdd {
        name: new.name,
        primary: new.node.primary,
        secondary: new.node.secondary,
        template: new.disk_template,
        disk_size_mib: hardware.disk_size.unwrap_or(0),
        swap_size_mib: hardware.swap_size.unwrap_or(0),
        memory_mib: hardware.memory.unwrap_or(0),
        vcpus: hardware.vcpus.unwrap_or(0),
        ip: if let Some(IpChange::Set(ip)) = new.ip { Some(ip) } else { None },
        ip_pool: new.ip == Some(IpChange::Pool),
        network: if let Some(Change::Set(network)) = new.network { Some(network) } else { None },
        os: hardware.os,
        no_start: new.no_start,
        no_wait_for_sync: new.no_wait_for_sync,
        tags: new.tags.into_iter().collect(),
        source,
    }
}

async fn info(
    connection: &ConnectionFlags,
    names: Vec<InstanceName>,
    live: bool,
    as_json: bool,
) -> Result<(), Failure> {
    let master = Master::connect(connection).await?;
    let named = names.len();
    let request = ListInstancesRequest { names: texts(names), live };
    let instances = answer(master.queries().list_instances(request)).await?.instances;
    if as_json {
        print_json(&one_or_array(instances.iter().map(render::instance_json).collect(), named))
    } else {
        print(&instances.iter().map(render::instance_text).collect::<Vec<_>>().join("\n"))
    }
}
