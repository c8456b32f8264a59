//! What the configuration must be: the effects of the successful jobs, one after the other in the order of their ends.
//!
//! Jobs that meet on an object are ordered by its lock, which each holds to its end; the order of the others does not matter.

use std::collections::{BTreeMap, BTreeSet};

use muster_proto::v1;
use muster_proto::v1::operation::Operation as Op;

/// An instance, as far as it is modelled. The states and ids of copies are not: they follow from when a guest ran.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Instance {
    primary: String,
    secondary: Option<String>,
    template: String,
    memory_mib: u64,
    vcpus: u32,
    up: bool,
    /// Number of copies of each disk.
    copies: BTreeMap<String, usize>,
}

/// The modelled part of a configuration.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) struct Config {
    pub(super) instances: BTreeMap<String, Instance>,
    /// The name, the node and the present owner of each export, sorted.
    exports: Vec<(String, String, Option<String>)>,
    drained: BTreeSet<String>,
    timeout_max_ms: Option<u64>,
}

/// The configuration that a master describes.
pub(super) fn found(
    instances: &[v1::InstanceInfo],
    exports: &[v1::ExportInfo],
    nodes: &[v1::NodeInfo],
    cluster: &v1::ClusterInfo,
) -> Config {
    let instance = |info: &v1::InstanceInfo| Instance {
        primary: info.primary.clone(),
        secondary: info.secondaries.first().cloned(),
        template: info.disk_template.clone(),
        memory_mib: info.memory_mib,
        vcpus: info.vcpus,
        up: info.admin_up,
        copies: info.disks.iter().map(|disk| (disk.name.clone(), disk.mirrors.len())).collect(),
    };
    let mut exports =
        Vec::from_iter(exports.iter().map(|it| (it.instance.clone(), it.node.clone(), it.owner.clone())));
    exports.sort();
    Config {
        instances: instances.iter().map(|info| (info.name.clone(), instance(info))).collect(),
        exports,
        drained: nodes.iter().filter(|node| node.drained).map(|node| node.name.clone()).collect(),
        timeout_max_ms: cluster.hooks.as_ref().and_then(|hooks| hooks.timeout_max_ms),
    }
}

/// Jobs that tell of a change of master, which nobody asked for.
pub(super) const CHANGE_OF_MASTER: &str = "OP_MASTER_FAILOVER";

/// Adds the successful jobs to a configuration. An effect that does not fit is a finding.
pub(super) fn replay(mut config: Config, jobs: &[v1::Job]) -> Result<Config, String> {
    let successful = |job: &&v1::Job| job.status() == v1::JobStatus::Success && !job.dry_run;
    let mut done: Vec<&v1::Job> = jobs.iter().filter(successful).collect();
    // What a change of master does, it does first.
    let done_ms = |job: &v1::Job| if job.op_id == CHANGE_OF_MASTER { job.started_ms } else { job.ended_ms };
    done.sort_by_key(|job| (done_ms(job), job.id));
    for job in done {
        if job.op_id == CHANGE_OF_MASTER {
            // A master takes part in everything.
            let new_master = job.summary.trim_start_matches("MASTER_FAILOVER(").trim_end_matches(')');
            config.drained.remove(new_master);
            continue;
        }
        let op = job.operation.as_ref().and_then(|operation| operation.operation.as_ref());
        let op = op.ok_or_else(|| format!("job {} has no operation", job.id))?;
        apply(&mut config, op).ok_or_else(|| {
            format!("job {} ({}) succeeded and can't have: {:?}", job.id, job.summary, config.instances)
        })?;
    }
    config.exports.sort();
    Ok(config)
}

fn pass_exports(config: &mut Config, from: &String, to: Option<&String>) {
    for (_, _, owner) in config.exports.iter_mut().filter(|(_, _, owner)| owner.as_ref() == Some(from)) {
        *owner = to.cloned();
    }
}

/// Removes an instance's own export on a node, if it has one.
fn remove_own_export(config: &mut Config, instance: &String, node: &String) -> Option<()> {
    let index =
        config.exports.iter().position(|(_, on, owner)| on == node && owner.as_ref() == Some(instance))?;
    config.exports.remove(index);
    Some(())
}

#[expect(clippy::too_many_lines, reason = "a few lines for each operation, side by side")]
#[expect(clippy::wildcard_enum_match_arm, reason = "the others are not asked for in these runs")]
fn apply(config: &mut Config, op: &Op) -> Option<()> {
    match op {
        Op::InstanceAdd(add) => {
            let fresh = config.instances.insert(add.name.clone(), added(add)?).is_none();
            fresh.then_some(())
        }
        Op::InstanceRemove(remove) => {
            pass_exports(config, &remove.instance, None);
            config.instances.remove(&remove.instance).map(drop)
        }
        Op::BackupExport(export) => {
            config.instances.get(&export.instance)?;
            remove_own_export(config, &export.instance, &export.node);
            config.exports.push((
                export.instance.clone(),
                export.node.clone(),
                Some(export.instance.clone()),
            ));
            Some(())
        }
        Op::BackupRemove(remove) => remove_own_export(config, &remove.instance, &remove.node).or_else(|| {
            let named = config
                .exports
                .extract_if(.., |(name, node, _)| *name == remove.instance && *node == remove.node);
            (named.count() == 1).then_some(())
        }),
        Op::NodeModify(modify) => {
            if modify.drained? {
                config.drained.insert(modify.name.clone());
            } else {
                config.drained.remove(&modify.name);
            }
            Some(())
        }
        Op::ClusterModify(modify) => {
            config.timeout_max_ms = Some(modify.hooks.as_ref()?.timeout_max_ms?);
            Some(())
        }
        Op::InstanceStart(start) => {
            config.instances.get_mut(&start.instance)?.up = true;
            Some(())
        }
        Op::InstanceShutdown(shutdown) => {
            config.instances.get_mut(&shutdown.instance)?.up = false;
            Some(())
        }
        Op::InstanceModify(modify) => {
            let instance = config.instances.get_mut(&modify.instance)?;
            instance.memory_mib = modify.be_params.get("maxmem")?.parse().ok()?;
            if let Some(vcpus) = modify.be_params.get("vcpus") {
                instance.vcpus = vcpus.parse().ok()?;
            }
            Some(())
        }
        Op::InstanceReboot(reboot) => config.instances.get(&reboot.instance)?.up.then_some(()),
        Op::InstanceReinstall(reinstall) => {
            let instance = config.instances.get(&reinstall.instance)?;
            (!instance.up && !instance.copies.is_empty()).then_some(())
        }
        Op::InstanceRename(rename) => {
            let instance = config.instances.remove(&rename.instance)?;
            pass_exports(config, &rename.instance, Some(&rename.new_name));
            let fresh = config.instances.insert(rename.new_name.clone(), instance).is_none();
            fresh.then_some(())
        }
        Op::DiskGrow(grow) => {
            let instance = config.instances.get(&grow.instance)?;
            instance.copies.contains_key(&grow.disk).then_some(())
        }
        Op::InstanceFailover(failover) => {
            failed_over(config.instances.get_mut(&failover.instance)?, failover)
        }
        Op::MirrorAdd(add) => {
            let instance = config.instances.get_mut(&add.instance)?;
            *instance.copies.get_mut(&add.disk)? += 1;
            instance.template = "mirror".to_owned();
            instance.secondary = Some(add.node.clone());
            Some(())
        }
        Op::MirrorRemove(remove) => {
            let instance = config.instances.get_mut(&remove.instance)?;
            let copies = instance.copies.get_mut(&remove.disk)?;
            *copies = copies.checked_sub(1)?;
            if instance.copies.values().all(|copies| *copies == 0) {
                instance.secondary = None;
            }
            Some(())
        }
        Op::DisksReplace(replace) => {
            let instance = config.instances.get_mut(&replace.instance)?;
            let old = instance.secondary.clone()?;
            instance.secondary = Some(replace.new_secondary.clone().unwrap_or(old));
            Some(())
        }
        // The master's own jobs: they change only how good a copy is.
        Op::MirrorsSettle(_) | Op::MirrorsSync(_) => Some(()),
        _ => None,
    }
}

fn added(add: &v1::InstanceAdd) -> Option<Instance> {
    let copies = usize::from(add.secondary.is_some());
    Some(Instance {
        primary: add.primary.clone(),
        secondary: add.secondary.clone(),
        template: add.disk_template.clone(),
        memory_mib: add.be_params.get("maxmem")?.parse().ok()?,
        vcpus: add.be_params.get("vcpus")?.parse().ok()?,
        up: !add.no_start,
        copies: add.disks.iter().map(|disk| (disk.values["name"].clone(), copies)).collect(),
    })
}

/// The nodes change places; of two copies one becomes the disk, and the other goes. An instance without disks goes to the
/// node that its job has chosen.
fn failed_over(instance: &mut Instance, failover: &v1::InstanceFailover) -> Option<()> {
    if let Some(node) = &failover.node {
        let before = std::mem::replace(&mut instance.primary, node.clone());
        return (instance.template == "diskless" && before != *node).then_some(());
    }
    let secondary = instance.secondary.replace(instance.primary.clone())?;
    instance.primary = secondary;
    instance.copies.values_mut().for_each(|copies| *copies = 1);
    Some(())
}
