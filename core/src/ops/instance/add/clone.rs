//! The part of a clone that differs from a creation: describing the source, giving it a new identity, and copying its disks.

use serde::{Deserialize, Serialize};

use super::import::Omitted;
use crate::{
    calls::{BackupCall, Call, NodeCall, VolumeCopy},
    devices::{DiskSettings, NicSettings, Slot},
    disk_template::DiskTemplate,
    hooks::Env,
    locks::{LockName, Locks},
    model::{Cluster, Disk, Export, ExportedNic, Instance, Snapshot, Unconfirmed},
    names::{InstanceName, NetworkName, NodeName, SnapshotName},
    ops::{
        Change, DataKind, DataLocation, InstanceAdd, IpChange, Plan, Refusal,
        backup::{
            capture,
            export::{exported_disks, exported_nics},
        },
        common::{allocation, lookup, plan_parts, volumes},
        instance::parts::{draft::Draft, nics},
        snapshot::common,
    },
    storage::VolumeRequest,
};

/// The instance that a clone copies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloneSource {
    pub instance: InstanceName,
    /// By default, the instance as it is when the job runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<SnapshotName>,
    /// Whether the user named no template, so that the clone gets the source's template and pools.
    pub keeps_storage: bool,
    pub omitted: Omitted,
    /// Copies the state of the source's TPM. By default the clone gets a new one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_tpm: bool,
    /// The networks of the source at submission. Locks are taken before it is read, so they come from here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expected_networks: Vec<NetworkName>,
}

/// A source as the job has found it.
#[derive(Debug)]
pub(crate) struct Original {
    instance: Instance,
    snapshot: Option<SnapshotName>,
    /// The instance's or the snapshot's, each with the node that reads it.
    disks: Vec<(NodeName, Disk)>,
    /// Its configuration, in the form from which an import builds an instance.
    pub(crate) saved: Export,
}

impl CloneSource {
    pub fn new(instance: InstanceName, snapshot: Option<SnapshotName>, keeps_storage: bool) -> Self {
        let (omitted, expected_networks) = Default::default();
        CloneSource { instance, snapshot, keeps_storage, omitted, keep_tpm: false, expected_networks }
    }

    /// Adds the locks on the source, and on its networks and the `requested` ones.
    pub(crate) fn lock(&self, locks: Locks, requested: &[NicSettings]) -> Locks {
        let networks = Vec::from_iter(&self.expected_networks);
        let locks = networks.iter().fold(nics::lock(locks, requested, &networks), |locks, network| {
            allocation::lock(locks, Some(network), Some(IpChange::Pool))
        });
        // An instance has one capture at a time. Any number of jobs can read a snapshot.
        match self.snapshot {
            None => locks.exclusive(LockName::Instance(&self.instance)),
            Some(_) => locks.shared(LockName::Instance(&self.instance)),
        }
    }

    fn find(&self, cluster: &Cluster) -> Result<Original, Refusal> {
        let instance = lookup::instance(cluster, &self.instance)?;
        let snapshot = self.snapshot.as_ref().map(|name| common::find(instance, Some(name))).transpose()?;
        let node_of = |disk: &Disk| {
            snapshot.map_or(&instance.primary, |it| cluster.node_of_snapshot(instance, it, disk))
        };
        let disks = snapshot.map_or(&instance.disks, |it| &it.disks);
        let mut original = Original {
            instance: instance.clone(),
            snapshot: self.snapshot.clone(),
            disks: disks.iter().map(|disk| (node_of(disk).clone(), disk.clone())).collect(),
            saved: describe(cluster, instance, snapshot.map(|it| &**it)),
        };
        // A TPM's keys identify one machine.
        original.disks.retain(|(_, disk)| self.keep_tpm || disk.slot != Slot::Tpm);
        original.saved.disks.retain(|disk| self.keep_tpm || disk.slot != Slot::Tpm);
        Ok(original)
    }

    /// Returns the source, if its disks can be read and it still is what the job has locked.
    pub(crate) fn check(&self, op: &InstanceAdd, cluster: &Cluster) -> Result<Original, Refusal> {
        if op.source.is_some() || op.no_install || op.os.is_some() {
            return Err(Refusal::invalid(
                "a clone gets the disks and the OS of its source: specify no other".to_owned(),
            ));
        }
        let (original, name) = (self.find(cluster)?, &self.instance);
        if cluster.is_unconfirmed(&original.instance) {
            return Err(Refusal::wrong_state(format!(
                "{name} cannot be read, because {}",
                Unconfirmed::REASON
            )));
        }
        if self.snapshot.is_none() && original.instance.disks_active {
            return Err(Refusal::wrong_state(format!(
                "the disks of {name} are active: run gnt-instance deactivate-disks {name} first"
            )));
        }
        for (node, _) in &original.disks {
            lookup::node_with_disks(cluster, node)
                .map_err(|why| why.reworded(format!("the disks of {name} are unavailable: {why}")))?;
        }
        if original.networks().any(|it| !self.expected_networks.contains(it))
            || op.template != self.template(op, &original)
        {
            return Err(Refusal::conflict(format!(
                "{name} changed after this job was submitted: submit the clone again"
            )));
        }
        Ok(original)
    }

    fn template(&self, op: &InstanceAdd, original: &Original) -> DiskTemplate {
        match (self.keeps_storage, &op.secondary, &op.pool) {
            (false, ..) => op.template,
            (true, Some(_), _) => DiskTemplate::Mirror,
            (true, None, Some(_)) => DiskTemplate::File,
            (true, None, None) => original.instance.template,
        }
    }

    /// Returns the settings of the source's disks: the requested ones, by default in the source's pools.
    pub(crate) fn disks(&self, op: &InstanceAdd, original: &Original) -> Vec<DiskSettings> {
        let settings = |(index, (_, disk)): (usize, &(NodeName, Disk))| {
            let mut settings = op.disks.get(index).cloned().unwrap_or_default();
            if self.keeps_storage && op.pool.is_none() {
                settings.volume = settings.volume.or(&VolumeRequest::beside(&disk.volume));
            }
            settings
        };
        original.disks.iter().enumerate().map(settings).collect()
    }

    /// Adds NICs like the source's, with new MAC addresses. One that has an address in a network gets another from there.
    pub(crate) fn add_nics(
        &self,
        op: &InstanceAdd,
        draft: &mut Draft<'_>,
        original: &Original,
    ) -> Result<(), Refusal> {
        for (index, saved) in original.nics().enumerate().filter(|_| !op.no_nics) {
            let mut settings = op.nics.get(index).cloned().unwrap_or_default();
            let inherited = saved.network.as_ref().filter(|_| !self.omitted.network);
            settings.network =
                settings.network.or_else(|| inherited.map(|(_, name)| Change::Set(name.clone())));
            match saved.ip.filter(|_| settings.ip.is_none() && !self.omitted.ip) {
                Some(_) if nics::named_network(&settings).is_some() => settings.ip = Some(IpChange::Pool),
                Some(ip) => draft.warn(format!(
                    "NIC {index} gets no IP address, because {ip} is from no network: specify one with --net {index}:ip=ADDRESS"
                )),
                None => {}
            }
            draft.insert_nic(None)?;
            let nic = &mut draft.instance.nics[index];
            (nic.name, nic.slot, nic.params) = (saved.name.clone(), saved.slot, saved.params.clone());
            draft.set_nic(index, &settings)?;
            draft.warn_of_lost_groups(index, saved);
        }
        if draft.instance.cloud_init.is_none() && !draft.instance.os.is_none() {
            let (name, source) = (&op.name, &self.instance);
            draft.warn(format!(
                "{name} has no cloud-init seed, so its guest keeps the host name, SSH host keys and static addresses of {source}"
            ));
        }
        Ok(())
    }
}

impl InstanceAdd {
    /// Takes the template and the networks of a clone from its source, at submission.
    pub(crate) fn expect_source(&mut self, cluster: &Cluster) {
        let Some(mut source) = self.clone_of.take() else { return };
        if let Ok(original) = source.find(cluster) {
            self.template = source.template(self, &original);
            source.expected_networks = original.networks().cloned().collect();
        }
        self.clone_of = Some(source);
    }
}

/// Describes an instance, or one of its snapshots.
fn describe(cluster: &Cluster, instance: &Instance, snapshot: Option<&Snapshot>) -> Export {
    let mut then = instance.clone();
    let mut nics = exported_nics(cluster, instance);
    if let Some(Snapshot { disks, nics: saved, params, os, os_is_image, cloud_init, .. }) = snapshot.cloned()
    {
        then = Instance { disks, params, os, os_is_image, cloud_init, ..then };
        nics = saved.iter().map(|(_, nic)| super::import::current(cluster, nic)).collect();
    }
    Export {
        uuid: then.uuid,
        owner: Some(then.uuid),
        is_missing: false,
        is_damaged: false,
        path: String::new(),
        disks: exported_disks(&then),
        created_ms: then.created_ms,
        sequence: None,
        did_shutdown: false,
        nics: Some(nics),
        generation: None,
        instance: then.name,
        node: then.primary,
        params: then.params,
        os: then.os,
        tags: then.tags,
        os_is_image: then.os_is_image,
        cloud_init: then.cloud_init,
        project: None,
    }
}

impl Original {
    fn nics(&self) -> impl Iterator<Item = &ExportedNic> {
        self.saved.nics.iter().flatten()
    }

    fn networks(&self) -> impl Iterator<Item = &NetworkName> {
        self.nics().filter_map(|nic| Some(&nic.network.as_ref()?.1))
    }

    /// Returns the variables by which hook scripts see it.
    pub(crate) fn variables(&self, env: Env) -> Env {
        env.set("SRC_INSTANCE", self.instance.name.as_str())
            .optional("SRC_SNAPSHOT", self.snapshot.as_ref().map(ToString::to_string))
    }

    /// Creates all volumes of the clone, and fills those on its primary node with the source's data.
    pub(crate) fn plan_disks(&self, mut plan: Plan, cluster: &Cluster, clone: &Instance) -> Plan {
        let kind = if self.snapshot.is_some() { DataKind::Snapshot } else { DataKind::Disk };
        let origin = DataLocation::of_instance(kind, cluster, &self.instance, &self.instance.primary);
        plan.origin =
            Some(Box::new(DataLocation { name: self.snapshot.as_ref().map(ToString::to_string), ..origin }));
        let is_tpm = |disk: &Disk| disk.slot == Slot::Tpm;
        if [&self.instance, clone].iter().all(|it| it.disks.iter().any(is_tpm))
            && !self.disks.iter().any(|(_, it)| is_tpm(it))
        {
            let (name, source) = (&clone.name, &self.instance.name);
            plan.warnings.push(format!(
                "{name} gets a new TPM, which cannot unlock what {source} has sealed; --keep-tpm copies it"
            ));
        }
        let new =
            |old: &Disk| clone.disks.iter().find(|it| it.slot == old.slot).expect("disks keep their slots");
        let is_beside = |(node, old): &(NodeName, Disk)| {
            old.volume.pool == new(old).volume.pool && (old.volume.is_shared() || *node == clone.primary)
        };
        // The disks of a guest must all be from one moment, and so come the same way.
        let is_mixed = self.snapshot.is_none() && !self.disks.iter().all(is_beside);
        let (shared, copied): (Vec<_>, Vec<_>) = self.disks.iter().partition(|it| !is_mixed && is_beside(it));
        for disk in &clone.disks {
            let is_shared = shared.iter().any(|(_, old)| old.slot == disk.slot);
            for (node, volume) in disk.volumes(&clone.primary).skip(is_shared.into()) {
                plan = volumes::plan_create(plan, node, volume, disk.size_mib);
            }
        }
        for group in shared.chunk_by(|one, next| one.0 == next.0) {
            let pairs = Vec::from_iter(group.iter().map(|(_, old)| (old, new(old))));
            plan = self.plan_beside(plan, &group[0].0, clone, &pairs);
        }
        let copy_all = |plan| {
            copied.iter().fold(plan, |plan: Plan, (node, old)| {
                let from = match self.snapshot {
                    Some(_) => volumes::image(&old.volume),
                    None => capture::image(&self.instance, old, None),
                };
                plan.harmless(plan_parts::copy(
                    (node, from),
                    (&clone.primary, volumes::image(&new(old).volume)),
                ))
            })
        };
        match is_mixed {
            true => capture::plan(plan, cluster, &self.instance, (clone.uuid, None), copy_all),
            false => copy_all(plan),
        }
    }

    /// Creates volumes in the pools of their origins, with which they share blocks where the pool can.
    fn plan_beside(&self, plan: Plan, node: &NodeName, clone: &Instance, pairs: &[(&Disk, &Disk)]) -> Plan {
        let copies = Vec::from_iter(pairs.iter().map(|(old, new)| {
            let mut to = new.volume.clone();
            to.set_size(old.size_mib);
            VolumeCopy { from: old.volume.clone(), to, size_mib: old.size_mib }
        }));
        // No guest writes to a snapshot, so the source's is left alone.
        let instance = if self.snapshot.is_some() { clone.uuid } else { self.instance.uuid };
        let call = BackupCall::Snapshot { instance, snapshot: clone.uuid, copies: copies.clone() };
        let mut plan = common::plan_copies(plan, node, instance, call);
        for (VolumeCopy { to, size_mib, .. }, (_, new)) in copies.into_iter().zip(pairs) {
            if new.size_mib > size_mib {
                plan = plan.harmless(Call::Node(
                    node.clone(),
                    NodeCall::DiskResize { disk: to, size_mib: new.size_mib },
                ));
            }
            if *node != clone.primary {
                let present = NodeCall::DiskPresent { disk: new.volume.clone(), expected: None };
                plan = plan.harmless(Call::Node(clone.primary.clone(), present));
            }
        }
        plan
    }
}
