//! OP_BACKUP_EXPORT: exports an instance's disks to a node, in place of its previous plain export there or as a
//! [generation].

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{capture, deletion, generation, owners};
use crate::{
    calls::{Call, CopyEndpoint, NodeCall},
    edit::Edit,
    hooks::{Env, HooksVersion},
    locks::{LockName, Locks},
    model::{
        Cluster, Export, ExportedDisk, ExportedNic, Instance, InstanceParams, Unconfirmed,
        backup::{Retention, TimeZone, expected_state, manifest, next_sequence},
    },
    names::{InstanceName, NodeName, RemoteName, ScheduleName},
    ops::{
        CheckInput, HookNodes, HookRow, Hooks, Inquiry, KnownName, ObjectKind, Operation, Plan, Properties,
        Refusal, RequiredRole, Row,
        common::{
            guest, hooks, lookup,
            mirroring::{self, StartOptions},
            plan_parts, volumes,
        },
        examples,
    },
    params::ParamChange,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupExport {
    pub instance: InstanceName,
    /// The node that the export is stored on.
    pub node: NodeName,
    /// Copies while the guest runs.
    pub no_shutdown: bool,
    /// Limit of a clean shutdown in seconds; 0 forces at once; default 120.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shutdown_timeout_s: Option<u32>,
    /// Forces the guest off at that limit. Otherwise the job fails.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force_stop: bool,
    /// Adds a generation with only the changes since the last one, while the guest runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub incremental: bool,
    /// Adds a generation, and keeps so many of those that have no schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep: Option<u32>,
    /// Adds an incremental generation that belongs to this schedule, and applies its retention.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<ScheduleName>,
    /// Adds an incremental generation, and a job that uploads it to this remote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote: Option<RemoteName>,
    #[serde(default, skip_serializing_if = "ExportContext::is_empty")]
    pub context: ExportContext,
}

/// The part of an export job that the master fills in.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExportContext {
    /// The other names under which the instance has exports on the node. An import locks an export by its name.
    pub former_names: BTreeSet<InstanceName>,
    /// The highest number among its generations that are on the node, but not in the configuration.
    pub unlisted_number: Option<u32>,
    /// Without effect. Stored jobs have it, and a record with an unknown field is refused.
    #[serde(rename = "old_node", skip_serializing_if = "Option::is_none")]
    pub retired_node: Option<NodeName>,
    /// Likewise.
    #[serde(rename = "needs_old_manifest", skip_serializing_if = "std::ops::Not::not")]
    pub retired_manifest_flag: bool,
}

impl ExportContext {
    fn is_empty(&self) -> bool {
        *self == ExportContext::default()
    }
}

impl BackupExport {
    /// Returns a plain export without options.
    pub fn new(instance: InstanceName, node: NodeName) -> Self {
        BackupExport {
            instance,
            node,
            no_shutdown: false,
            shutdown_timeout_s: None,
            force_stop: false,
            incremental: false,
            keep: None,
            schedule: None,
            remote: None,
            context: ExportContext::default(),
        }
    }

    pub(super) fn is_incremental(&self) -> bool {
        self.incremental || self.schedule.is_some() || self.remote.is_some()
    }

    fn stops(&self, instance: &Instance) -> bool {
        instance.up && !self.no_shutdown && !self.is_incremental()
    }

    /// Adds the steps that read the disks, between a stop and a start of the guest if it may not run meanwhile.
    pub(super) fn plan_read(
        &self,
        mut plan: Plan,
        given: CheckInput<'_>,
        instance: &Instance,
        read: impl FnOnce(Plan) -> Plan,
    ) -> Plan {
        if !self.stops(instance) {
            return read(plan);
        }
        plan = plan_parts::plan_elsewhere(plan, given, instance);
        let timeout_ms = plan_parts::shutdown_timeout_ms(self.shutdown_timeout_s);
        let may_force = self.force_stop || timeout_ms == 0 || given.cluster.is_upgrading;
        plan = if may_force {
            plan_parts::plan_stop(plan, given.cluster, instance, timeout_ms)
        } else {
            plan_parts::plan_clean_stop(plan, given.cluster, instance, timeout_ms)
        };
        // The start is the stop's undo too, so there is nothing of its own to undo.
        let how = StartOptions { force: false, undone: false, once: None };
        plan = mirroring::plan_start(read(plan), given.cluster, Some(instance), instance, how);
        let after = mirroring::started(given.cluster, Some(instance), instance);
        if after == *instance { plan } else { plan.edit(Edit::InstancePut { instance: Box::new(after) }) }
    }
}

#[derive(Debug)]
pub struct Checked {
    pub(super) instance: Instance,
    pub(super) export: Export,
    /// Exports of the same instance on the same node, which this one takes the place of.
    pub(super) older: Vec<Export>,
}

/// Describes the NICs of an instance as an export saves them.
pub(crate) fn exported_nics(cluster: &Cluster, instance: &Instance) -> Vec<ExportedNic> {
    let nics = instance.nics.iter().map(|nic| ExportedNic {
        name: nic.name.clone(),
        slot: nic.slot,
        mac: nic.mac,
        ip: nic.ip,
        network: cluster.network_of(nic).map(|network| (network.uuid, network.name.clone())),
        params: nic.params.clone(),
        inherited_groups: cluster.inherited_groups(instance, nic),
    });
    nics.collect()
}

pub(crate) fn exported_disks(instance: &Instance) -> Vec<ExportedDisk> {
    let disks = instance.disks.iter().map(|disk| ExportedDisk {
        id: Some(disk.identity()),
        serial: Some(disk.id).filter(|id| *id != disk.identity()),
        is_blank: disk.was_recreated,
        name: disk.name.clone(),
        slot: disk.slot,
        size_mib: disk.size_mib,
        pool: Some(disk.volume.pool.clone()),
        params: disk.params.clone(),
    });
    disks.collect()
}

/// Returns the instance's own parameters, with the memory and vCPUs that it inherits: an import keeps its size whatever the
/// defaults are by then.
fn exported_params(cluster: &Cluster, instance: &Instance) -> Result<InstanceParams, Refusal> {
    let be = cluster.be_of(instance);
    let size = ParamChange::from_pairs([
        ("maxmem", be.memory_mib().to_string()),
        ("vcpus", be.vcpus.0.to_string()),
    ])?;
    Ok(InstanceParams { be: instance.params.be.changed(&size)?, ..instance.params.clone() })
}

impl Operation for BackupExport {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_EXPORT",
        title: "export of",
        action: "export",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&[
            "instance",
            "node",
            "no_shutdown",
            "shutdown_timeout_s",
            "force_stop",
            "incremental",
            "keep",
            "remote",
        ]),
        command: "gnt-backup export",
        hooks1: Some(HookRow::both("instance-export", "OP_BACKUP_EXPORT", hooks::INSTANCE_NODES)),
        hooks2: Some(HookRow::both(
            "instance-export",
            "OP_BACKUP_EXPORT",
            "the master, the instance's primary node and the node that receives the export",
        )),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Instance(&mut self.instance), KnownName::Node(&mut self.node)]
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { is_copy: true, is_backup: true, ..Properties::default() }
    }

    fn inquiry(&mut self, _cluster: &Cluster) -> Option<Inquiry<'_>> {
        Some(Inquiry::Backups {
            node: &self.node,
            instance: &self.instance,
            context: Some(&mut self.context),
        })
    }

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster()
            .exclusive(LockName::Instance(&self.instance))
            .shared(LockName::Node(&self.node))
            .shared(LockName::Exports(&self.node));
        let names = self.context.former_names.iter().chain([&self.instance]);
        names.fold(locks, |locks, name| locks.exclusive(LockName::Export(name.as_str(), &self.node)))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        plan_parts::check_shutdown_timeout(self.shutdown_timeout_s)?;
        let instance = plan_parts::instance_reachable(given.cluster, &self.instance)?;
        lookup::node_with_disks(given.cluster, &self.node)?;
        if self.stops(instance) {
            guest::check(given.cluster, instance)?;
        }
        let (generation, older) = if self.is_incremental() || self.keep.is_some() {
            generation::check(self, given, instance).map(|(new, pruned)| (Some(new), pruned))?
        } else {
            let mut plain = given.cluster.exports_of(instance, &self.node);
            plain.retain(|it| it.generation.is_none());
            let new = (given.context.now_ms, expected_state(given.cluster, instance.uuid, &self.node));
            (None, deletion::expired(&plain, new, Retention::default(), &TimeZone::default()))
        };
        let export = Export {
            generation,
            uuid: plan_parts::fresh_uuid(given, plan_parts::OBJECT),
            instance: self.instance.clone(),
            owner: Some(instance.uuid),
            is_missing: false,
            is_damaged: false,
            node: self.node.clone(),
            path: String::new(),
            disks: exported_disks(instance),
            params: exported_params(given.cluster, instance)?,
            os: instance.os.clone(),
            created_ms: given.context.now_ms,
            sequence: Some(next_sequence(given.cluster, instance, given.context.now_ms)),
            // Only the answer of its own stop can show that the guest has shut down.
            did_shutdown: instance.is_shut_down() || (self.stops(instance) && given.cluster.is_upgrading),
            nics: Some(exported_nics(given.cluster, instance)),
            tags: instance.tags.clone(),
            os_is_image: instance.os_is_image,
            cloud_init: instance.cloud_init.clone(),
            project: Some(instance.project),
        };
        Ok(Checked { instance: instance.clone(), export, older })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        let is_down = !checked.instance.up || self.stops(&checked.instance);
        match given.cluster.hooks.version {
            HooksVersion::V1 => Hooks::instance(given, &checked.instance).with(
                Env::new().set("EXPORT_NODE", self.node.as_str()).boolean("EXPORT_DO_SHUTDOWN", is_down),
            ),
            HooksVersion::V2 => {
                let own = Env::new()
                    .set("EXPORT_MODE", "local")
                    .set("EXPORT_NODE", self.node.as_str())
                    .boolean("EXPORT_DO_SHUTDOWN", is_down)
                    .boolean("REMOVE_INSTANCE", false)
                    .set(
                        "SHUTDOWN_TIMEOUT",
                        hooks::seconds(plan_parts::shutdown_timeout_ms(self.shutdown_timeout_s)),
                    );
                let nodes =
                    vec![given.cluster.master.clone(), checked.instance.primary.clone(), self.node.clone()];
                Hooks::instance(given, &checked.instance).at(HookNodes::both(nodes)).with(own)
            }
        }
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let Checked { instance, export, older } = checked;
        if let Some(name) = export.generation_name() {
            let mut plan = generation::plan(self, given, checked, &name);
            if given.cluster.unconfirmed.backups.contains(&self.node) {
                plan.warnings.push(format!(
                    "nothing is pruned on {}, because {}",
                    self.node,
                    Unconfirmed::REASON
                ));
            }
            return plan;
        }
        let on_target = |call: NodeCall| Call::Node(self.node.clone(), call);
        let discard = on_target(NodeCall::ExportRemove { export: export.uuid });
        let mut plan =
            Plan::new().step(on_target(NodeCall::ExportStage { export: export.uuid }), discard.clone());
        plan.warnings.extend(owners::namesakes(given.cluster, instance, export));
        let live = instance.up && self.no_shutdown && given.cluster.hypervisor.writes_to_disks();
        let copies = instance.disks.iter().enumerate().map(|(index, disk)| {
            let from = if live { capture::image(instance, disk, None) } else { volumes::image(&disk.volume) };
            let to = CopyEndpoint::Export { export: export.uuid, name: Export::image(index) };
            plan_parts::copy((&instance.primary, from), (&self.node, to))
        });
        let copy_all = |plan| copies.fold(plan, Plan::harmless);
        plan = match live {
            true => capture::plan(plan, given.cluster, instance, (export.uuid, None), copy_all),
            false => self.plan_read(plan, given, instance, copy_all),
        };
        let publish =
            NodeCall::ExportPublish { export: export.uuid, manifest: manifest::write(export, instance) };
        plan =
            plan.step(on_target(publish), discard).edit(Edit::ExportPut { export: Box::new(export.clone()) });
        deletion::plan(plan, older)
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let export = |instance: &str, node: &str, no_shutdown: bool| {
            let (instance, node) = (examples::instance_name(instance), examples::node_name(node));
            (
                examples::cluster(),
                examples::context(),
                BackupExport { no_shutdown, ..BackupExport::new(instance, node) },
            )
        };
        let (_, context, live) = export("mail1", "node2", true);
        let (_, _, shared) = export("web1", "node2", true);
        let (_, _, plain) = export("web1", "node2", false);
        let generation = |op| (examples::with_backups(), examples::context(), op);
        vec![
            export("web1", "node2", false),
            export("web1", "node3", true),
            export("db1", "node2", true),
            export("null1", "node1", false),
            (examples::in_sync("mail1"), context.clone(), live),
            (examples::shared(true), context, shared),
            generation(BackupExport { keep: Some(1), ..plain.clone() }),
            generation(BackupExport { incremental: true, keep: Some(2), ..plain.clone() }),
            (
                examples::with_remote(),
                examples::context(),
                BackupExport { remote: Some(examples::remote_name()), ..plain.clone() },
            ),
            generation(BackupExport {
                incremental: true,
                schedule: Some(examples::schedule_name()),
                ..plain
            }),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(cluster: &Cluster, instance: &str, node: &str, text: &str) {
        let (instance, node) = (examples::instance_name(instance), examples::node_name(node));
        let op = BackupExport::new(instance, node);
        examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
    }

    #[test]
    fn refusals() {
        let cluster = examples::cluster();
        check(&cluster, "web11", "node2", "there is no instance web11; did you mean web1?");
        check(&cluster, "web1", "node9", "there is no node node9");
        check(&examples::offline("node3"), "web1", "node3", "node node3 is marked offline");
        check(&examples::offline("node2"), "mail1", "node3", "the primary node of mail1 is unavailable");
    }

    #[test]
    fn the_shutdown_variable_tells_whether_the_guest_runs_meanwhile() {
        let values = [("True", 1), ("False", 0), ("True", 0), ("True", 1), ("False", 0), ("False", 0)];
        for ((cluster, context, op), (value, stops)) in BackupExport::examples().into_iter().zip(values) {
            let prepared = examples::prepared(&op, &cluster, &context, &cluster.master);
            assert_eq!(prepared.env.get("EXPORT_DO_SHUTDOWN"), Some(value), "{op:?}");
            let found = prepared.plan.steps.iter().filter(|step| step.call.text().starts_with("stop"));
            assert_eq!(found.count(), stops, "{op:?}");
        }
    }

    #[test]
    fn the_manifest_is_json_that_names_every_disk() {
        for (cluster, context, op) in BackupExport::examples() {
            let given = CheckInput {
                cluster: &cluster,
                context: &context,
                local: &cluster.master,
                undone: &[],
                hosts: None,
            };
            let checked = op.check(given).unwrap();
            let text = manifest::write(&checked.export, &checked.instance);
            let json: serde_json::Value = serde_json::from_str(&text).unwrap();
            assert_eq!(json["instance"], op.instance.as_str());
            assert_eq!(json["mac"], checked.instance.nics[0].mac.to_string());
            assert_eq!(json["disks"].as_array().unwrap().len(), checked.instance.disks.len());
        }
    }
}
