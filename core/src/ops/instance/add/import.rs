//! The part of an import that differs from a creation: finding the export, and restoring its devices and tags.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::ganeti_export::GanetiExport;
use crate::{
    calls::{BackupImage, Call, CopyEndpoint, Dumps, NodeCall},
    catalogue::{Catalogue, Purpose, Request},
    devices::{BUS_SLOT_FIRST, DiskSettings, MacRequest, NicSettings, Slot},
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Export, ExportedDisk, ExportedNic, Instance},
    names::{InstanceName, NetworkName, NodeName, RemoteName},
    node_access::FilePath,
    offsite::{Segments, SnapshotId},
    ops::{
        Change, DataKind, DataLocation, InstanceAdd, Plan, Refusal,
        backup::{export::exported_nics, hardware, listed::Listed, owners, remove},
        common::{allocation, guest, lookup, plan_parts, volumes},
        instance::parts::{draft::Draft, install, nics},
    },
    params::{BootOrder, HvParams, Overrides},
    text,
};

/// The export that an import reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportSource {
    /// The node that has the export.
    pub node: NodeName,
    /// The exported instance's name, the export's UUID, or the absolute path of a directory.
    pub export: String,
    /// By default the newest export.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<u32>,
    /// The remote from which the node reads it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote: Option<RemoteName>,
    /// Its snapshot there, and the segments of each disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored: Option<(SnapshotId, Vec<Segments>)>,
    /// The export at that path or remote, which the master reads at submission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found: Option<Box<Export>>,
    /// Its details from the remote's catalogue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listed: Option<Box<Listed>>,
    /// The rest of that export, if Ganeti wrote it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ganeti: Option<Box<GanetiExport>>,
    /// Copies Ganeti's dumps as disk images, without the `import` script of the OS definition.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub raw: bool,
    #[serde(default)]
    pub omitted: Omitted,
    /// The NICs that the export may have when the job starts. Locks are taken before the export is read, so they come from here.
    #[serde(default)]
    pub expected_nics: Vec<ExportedNic>,
    /// The instance of an export that is named by its UUID, which the lock needs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_instance: Option<InstanceName>,
    /// Set for a team's job: the only project whose backups on the remote it may choose from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only_project: Option<Uuid>,
}

/// The parts of an export that the user does not want restored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Omitted {
    pub network: bool,
    pub ip: bool,
    pub tags: bool,
}

/// Gives an exported NIC the present name of its network.
pub(crate) fn current(cluster: &Cluster, nic: &ExportedNic) -> ExportedNic {
    let renamed = |(uuid, name): &(Uuid, NetworkName)| {
        (*uuid, cluster.networks.get(uuid).map_or(name, |network| &network.name).clone())
    };
    ExportedNic { network: nic.network.as_ref().map(renamed), ..nic.clone() }
}

impl ImportSource {
    /// Names an export, of which everything is to be restored.
    pub fn new(node: NodeName, export: String) -> Self {
        ImportSource {
            node,
            export,
            generation: None,
            found: None,
            remote: None,
            stored: None,
            listed: None,
            ganeti: None,
            raw: false,
            omitted: Omitted::default(),
            expected_nics: Vec::new(),
            expected_instance: None,
            only_project: None,
        }
    }

    /// Records the export's NICs at submission, and those of the instance, which an earlier job in the queue may export again.
    pub fn expect_nics(&mut self, cluster: &Cluster, project: Option<Uuid>) {
        let by_uuid = Uuid::try_parse(&self.export).ok().and_then(|uuid| cluster.exports.get(&uuid));
        self.expected_instance = by_uuid.map(|export| export.instance.clone());
        let exported = self.find(cluster, project).ok().and_then(|export| export.nics.as_ref());
        self.expected_nics = exported.into_iter().flatten().map(|nic| current(cluster, nic)).collect();
        let instance = self.export.clone().try_into().ok().and_then(|name| cluster.instances.get(&name));
        for nic in instance.into_iter().flat_map(|instance| exported_nics(cluster, instance)) {
            if !self.expected_nics.contains(&nic) {
                self.expected_nics.push(nic);
            }
        }
    }

    /// Returns the directory, if the export is named by one.
    pub fn path(&self) -> Option<FilePath> {
        self.export.parse().ok()
    }

    /// Returns the export. `project` is the one that an import asks for.
    pub(crate) fn find<'a>(
        &'a self,
        cluster: &'a Cluster,
        project: Option<Uuid>,
    ) -> Result<&'a Export, Refusal> {
        if let Some(remote) = &self.remote {
            cluster.offsite.remote(remote)?;
            return self.found.as_deref().ok_or_else(|| {
                Refusal::wrong_state(format!("remote {remote} has not been read: submit the job again"))
            });
        }
        if let Some(path) = self.path() {
            return self.found.as_deref().ok_or_else(|| {
                Refusal::invalid(format!("{path} is read only when the import is submitted: use --dry-run"))
            });
        }
        let by_uuid = Uuid::try_parse(&self.export).ok().and_then(|uuid| cluster.exports.get(&uuid));
        match by_uuid.filter(|export| export.node == self.node) {
            Some(_) if self.generation.is_some() => {
                Err(Refusal::invalid("a UUID names one export: omit the generation".to_owned()))
            }
            Some(export) if self.expected_instance.as_ref().is_some_and(|name| *name != export.instance) => {
                Err(Refusal::conflict(
                    "the export changed after this job was submitted: submit the import again".to_owned(),
                ))
            }
            Some(export) => Ok(export),
            None => {
                // Its error lists what the node has.
                remove::select(cluster, &self.export, &self.node, self.generation)?;
                let purpose = Purpose::Import { project };
                let request =
                    Request { purpose, remote: None, node: Some(&self.node), generation: self.generation };
                Ok(&cluster.exports[&Catalogue::of(cluster, &self.export).choose(&request)?.id])
            }
        }
    }

    /// Returns the export, if its node can be used.
    pub(crate) fn check<'a>(
        &'a self,
        cluster: &'a Cluster,
        project: Option<Uuid>,
    ) -> Result<&'a Export, Refusal> {
        lookup::node_with_disks(cluster, &self.node)?;
        self.find(cluster, project)
    }

    /// Makes a plan say which backup it reads, and what that passes over.
    pub(in crate::ops) fn announce(&self, plan: &mut Plan, cluster: &Cluster, export: &Export) {
        let (chosen, warnings) = self.explain(cluster, export);
        plan.notes.insert(0, format!("the backup is {chosen}"));
        plan.warnings.extend(warnings);
        plan.origin = Some(Box::new(self.location(cluster, export)));
    }

    /// Returns the description of its backup, and the warnings about that choice.
    pub(in crate::ops) fn explain(&self, cluster: &Cluster, export: &Export) -> (String, Vec<String>) {
        let catalogue = Catalogue::of(cluster, export.instance.as_str());
        match (&self.listed, catalogue.local(export.uuid)) {
            (Some(listed), _) => (listed.chosen.clone(), listed.warnings.clone()),
            (None, Some(entry)) if self.remote.is_none() && self.path().is_none() => {
                (entry.describe(), catalogue.warnings(entry))
            }
            (None, _) => (format!("{} in {}", export.describe(), export.path), Vec::new()),
        }
    }

    /// Whether the `import` script of the OS definition fills the disks.
    pub(crate) fn runs_script(&self) -> bool {
        !self.raw && self.ganeti.as_ref().is_some_and(|ganeti| !ganeti.dumps.is_empty())
    }

    /// Checks that the dumps of a Ganeti export can be restored in the requested way.
    pub(crate) fn check_dumps(&self, instance: &Instance) -> Result<(), Refusal> {
        const RAW: &str = "or --raw if the dumps are disk images";
        let (node, os) = (&self.node, &instance.os);
        if self.raw && self.ganeti.is_none() {
            Err(Refusal::invalid(format!(
                "{} is not the directory of a Ganeti export: omit --raw",
                self.export
            )))
        } else if self.runs_script() && (os.is_none() || instance.os_is_image) {
            Err(Refusal::invalid(format!(
                "OS {os} has no import script: specify an OS definition with -o, {RAW}"
            )))
        } else if self.runs_script() && instance.primary != *node {
            Err(Refusal::invalid(format!(
                "the import script must run on the node that has the dumps: specify -n {node}, {RAW}"
            )))
        } else {
            Ok(())
        }
    }

    /// Returns the file name of each exported disk.
    pub(crate) fn image_files(&self, export: &Export) -> Vec<String> {
        match &self.ganeti {
            Some(ganeti) => ganeti.dumps.iter().map(|file| file.as_str().to_owned()).collect(),
            None => (0..export.disks.len()).map(|index| export.image_file(index)).collect(),
        }
    }

    /// Writes the export's images to the instance's new volumes; removing those undoes it.
    pub(crate) fn plan_copies(
        &self,
        mut plan: Plan,
        cluster: &Cluster,
        export: &Export,
        instance: &Instance,
    ) -> Plan {
        if let Some((path, ganeti)) = self.path().zip(self.ganeti.as_ref()) {
            plan.origin = Some(Box::new(self.location(cluster, export)));
            plan.warnings.extend(ganeti.warnings.iter().cloned());
            let roots = cluster.allowed.directories.iter().cloned().collect();
            let dumps = Dumps { path, roots, files: ganeti.dumps.clone() };
            return match self.runs_script() {
                true => plan.harmless(install::import(cluster, instance, dumps)),
                false => plan_raw_dumps(plan, &dumps, export, instance),
            };
        }
        self.plan_images(owners::plan_restore(plan, cluster, export, instance), cluster, export, instance)
    }

    /// Describes the export for the job's effects.
    pub(in crate::ops) fn location(&self, cluster: &Cluster, export: &Export) -> DataLocation {
        let backup = DataLocation::of_backup(cluster, export);
        if let Some(name) = &self.remote {
            return backup.on_remote(&cluster.offsite.remotes[name].access());
        }
        match self.path() {
            Some(path) => {
                DataLocation { kind: DataKind::Directory, address: Some(path.to_string()), ..backup }
            }
            None => backup,
        }
    }

    /// Returns the image of a disk of one of Muster's own exports.
    pub(in crate::ops) fn image(&self, cluster: &Cluster, export: &Export, index: usize) -> CopyEndpoint {
        let size_mib = export.disks[index].size_mib;
        if let Some((name, (snapshot, segments))) = self.remote.as_ref().zip(self.stored.clone()) {
            let (remote, segments) = (cluster.offsite.remotes[name].access(), segments[index].clone());
            return CopyEndpoint::Backup(BackupImage::Remote { remote, snapshot, index, size_mib, segments });
        }
        match (self.path(), export.generation_name()) {
            (Some(path), name) => {
                let roots = cluster.allowed.directories.iter().cloned().collect();
                CopyEndpoint::Backup(BackupImage::External { path, roots, name, index, size_mib })
            }
            (None, Some(name)) => {
                let directory = export.directory();
                CopyEndpoint::Backup(BackupImage::Layer {
                    directory,
                    name,
                    index,
                    size_mib,
                    parent_mib: None,
                })
            }
            (None, None) => CopyEndpoint::Export { export: export.uuid, name: Export::image(index) },
        }
    }

    /// Copies those images to the volumes of the disks in the same slots.
    pub(crate) fn plan_images(
        &self,
        mut plan: Plan,
        cluster: &Cluster,
        export: &Export,
        instance: &Instance,
    ) -> Plan {
        self.announce(&mut plan, cluster, export);
        match (self.path(), &export.generation) {
            // All others are checked while they are read.
            (None, None) => {
                plan = plan
                    .harmless(Call::Node(export.node.clone(), NodeCall::ExportCheck { export: export.uuid }))
            }
            (Some(_), None) => plan
                .warnings
                .push("the directory of a plain export has no user data or private OS parameters".to_owned()),
            (_, Some(_)) => {}
        }
        for (index, &ExportedDisk { slot, .. }) in export.disks.iter().enumerate() {
            let from = self.image(cluster, export, index);
            let disk = instance
                .disks
                .iter()
                .find(|disk| disk.slot == slot)
                .expect("exported disks keep their slots");
            for (node, volume) in disk.volumes(&instance.primary) {
                plan = plan
                    .harmless(plan_parts::copy((&export.node, from.clone()), (node, volumes::image(volume))));
            }
        }
        plan
    }

    /// Returns the exported network, unless the user left it out.
    fn network<'a>(&self, nic: &'a ExportedNic) -> Option<&'a NetworkName> {
        nic.network.as_ref().filter(|_| !self.omitted.network).map(|(_, name)| name)
    }

    /// Returns the exported address, unless the user left it out.
    fn address(&self, nic: &ExportedNic) -> Option<IpAddr> {
        nic.ip.filter(|_| !self.omitted.ip).map(|ip| ip.to_canonical())
    }

    /// Adds the locks on the export, and on the networks and addresses that are exported or `requested`.
    pub(in crate::ops) fn lock(&self, locks: Locks, requested: &[NicSettings]) -> Locks {
        let networks: Vec<&NetworkName> =
            self.expected_nics.iter().filter_map(|nic| self.network(nic)).collect();
        let mut locks = nics::lock(locks, requested, &networks).shared(LockName::Node(&self.node));
        for nic in &self.expected_nics {
            // Restores of one export run in parallel, and the first gets its addresses.
            locks = allocation::lock(locks, self.network(nic), None).shared(LockName::Mac(nic.mac));
            if let Some(ip) = self.address(nic) {
                // An override may take the address out of its network.
                locks =
                    locks.shared(LockName::Ip(ip)).shared(LockName::NodeAddresses).shared(LockName::Subnets);
            }
        }
        if let Some(remote) = &self.remote {
            return locks.shared(LockName::Remote(remote));
        }
        if self.expected_instance.is_none() && Uuid::try_parse(&self.export).is_ok() {
            // An export that is not known yet could be replaced under any instance's name.
            return locks.exclusive(LockName::Exports(&self.node));
        }
        let name = self.expected_instance.as_ref().map_or(self.export.as_str(), InstanceName::as_str);
        locks.shared(LockName::Exports(&self.node)).shared(LockName::Export(name, &self.node))
    }
}

impl InstanceAdd {
    /// Returns the project that it names, if that exists.
    pub fn requested_project(&self, cluster: &Cluster) -> Option<Uuid> {
        cluster.project_named(self.project.as_ref()?).ok().map(|it| it.uuid)
    }

    /// Records the NICs that an import must lock.
    pub fn expect_exported_nics(&mut self, cluster: &Cluster) {
        let project = self.requested_project(cluster);
        if let Some(source) = &mut self.source {
            source.expect_nics(cluster, project);
        }
    }
}

/// Copies each dump to all volumes of its disk.
fn plan_raw_dumps(mut plan: Plan, dumps: &Dumps, export: &Export, instance: &Instance) -> Plan {
    for (index, (file, disk)) in dumps.files.iter().zip(&instance.disks).enumerate() {
        let from = CopyEndpoint::Backup(BackupImage::Dump {
            path: dumps.path.clone(),
            roots: dumps.roots.clone(),
            file: file.clone(),
            index,
            exported_mib: export.disks[index].size_mib,
            size_mib: disk.size_mib,
        });
        for (node, volume) in disk.volumes(&instance.primary) {
            plan =
                plan.harmless(plan_parts::copy((&export.node, from.clone()), (node, volumes::image(volume))));
        }
    }
    plan
}

/// Sets the hardware of a generation on the instance, where it would now inherit other values.
pub(crate) fn restore_hardware(cluster: &Cluster, instance: &mut Instance, export: Option<&Export>) {
    if let Some(export) = export {
        instance.params.hv = hardware::changed(cluster, instance, export).under(&instance.params.hv);
    }
}

/// Empties the drives that name an ISO image which the cluster does not have, and returns the warnings.
pub(crate) fn eject_unknown_isos(cluster: &Cluster, instance: &mut Instance) -> Result<Vec<String>, Refusal> {
    let hv = cluster.hv_of(instance);
    let mut warnings = Vec::new();
    for (drive, image) in HvParams::CDROMS.into_iter().zip(hv.uploaded_cdroms()) {
        let Some(image) = image.filter(|name| !cluster.images.contains_key(*name)) else { continue };
        let mut settings = vec![(drive, "")];
        if drive == HvParams::CDROMS[0] && hv.boot_order == BootOrder::Cdrom {
            settings.push(("boot_order", "disk"));
        }
        instance.params.hv = instance.params.hv.under(&Overrides::from_pairs(settings)?);
        warnings.push(format!("the cluster has no ISO image {image}, so {drive} is left empty"));
    }
    Ok(warnings)
}

/// Turns off the exported `on_failure=recover` if the new instance cannot have it, and returns the warning.
pub(crate) fn drop_recovery(
    op: &InstanceAdd,
    cluster: &Cluster,
    instance: &mut Instance,
) -> Result<Option<String>, Refusal> {
    let is_requested = Overrides::default().changed(&op.be)?.get("on_failure").is_some();
    let Some(why) = guest::check_recovery(cluster, None, instance).err().filter(|_| !is_requested) else {
        return Ok(None);
    };
    instance.params.be = instance.params.be.without(|name| name == "on_failure");
    Ok(Some(format!("{why}; it gets the cluster's default instead")))
}

/// Adds the exported disks, with the settings that the user overrides.
pub(crate) fn restore_disks(
    op: &InstanceAdd,
    draft: &mut Draft<'_>,
    (export, requested): (&Export, &[DiskSettings]),
    state: CopyState,
) -> Result<(), Refusal> {
    let (name, is_clone) = (&export.instance, op.clone_of.is_some());
    let origin = if is_clone { name.to_string() } else { format!("the export of {name}") };
    let (action, image_of) =
        if is_clone { ("a clone", "the source's disk") } else { ("an import", "the export's image") };
    if !op.template.has_disks() && !export.disks.is_empty() {
        let template = op.template.as_str();
        return Err(Refusal::invalid(format!(
            "the disk template {template} has no disks, but {origin} has: choose another template"
        )));
    }
    for (index, saved) in export.disks.iter().enumerate() {
        if saved.slot.is_store() {
            draft.add_store(saved.slot, state)?;
            continue;
        }
        let requested = requested.get(index).cloned().unwrap_or_default();
        if let Some(id) = &requested.volume.adopt {
            return Err(Refusal::invalid(format!(
                "{action} would overwrite volume {id}: omit adopt= for disk {index}"
            )));
        }
        let size_mib = requested.size_mib.unwrap_or(saved.size_mib);
        if size_mib < saved.size_mib {
            let label = saved.name.as_ref().map_or_else(|| index.to_string(), ToString::to_string);
            let (size, image) = (text::size(size_mib), text::size(saved.size_mib));
            return Err(Refusal::invalid(format!(
                "disk {label} of {size} is too small for {image_of} of {image}"
            )));
        }
        let settings = DiskSettings {
            size_mib: Some(size_mib),
            name: requested.name.or_else(|| saved.name.clone().map(Change::Set)),
            params: saved.params.changed(&requested.params)?.into(),
            volume: requested.volume,
        };
        draft.add_disk(None, &settings, state)?;
        draft.instance.disks[index].slot = saved.slot;
        draft.instance.disks[index].origin = saved.id;
    }
    Ok(())
}

/// Adds the exported NICs, with the settings that the user overrides, and without addresses that are in use.
pub(crate) fn restore_nics(
    op: &InstanceAdd,
    draft: &mut Draft<'_>,
    source: &ImportSource,
    export: &Export,
) -> Result<(), Refusal> {
    let name = &export.instance;
    let requested = |index: usize| op.nics.get(index).cloned().unwrap_or_default();
    let Some(saved) = &export.nics else {
        let warning =
            format!("the export of {name} is from an earlier release, which saved no NIC and no tags");
        draft.warnings.push(warning);
        if !op.no_nics {
            draft.add_nic(None, &requested(0))?;
            // Its guest had the NIC after its disks, and names the interface by that slot.
            let disks = u8::try_from(export.disks.len()).expect("an export has at most 16 disks");
            draft.instance.nics[0].slot = Slot::Bus(BUS_SLOT_FIRST + disks);
        }
        return Ok(());
    };
    let saved: Vec<ExportedNic> =
        saved.iter().filter(|_| !op.no_nics).map(|nic| current(draft.cluster, nic)).collect();
    if saved.iter().any(|nic| !source.expected_nics.contains(nic)) {
        return Err(Refusal::conflict(format!(
            "a NIC in the export of {name} changed after this job was submitted: submit the import again"
        )));
    }
    let inherited =
        |(index, nic): (usize, &ExportedNic)| source.address(nic).filter(|_| requested(index).ip.is_none());
    let addresses: Vec<Option<IpAddr>> = saved.iter().enumerate().map(inherited).collect();
    draft.reserved.extend(addresses.iter().flatten());
    for (index, (nic, ip)) in saved.iter().zip(addresses).enumerate() {
        let requested = requested(index);
        let network = source.network(nic).filter(|_| requested.network.is_none());
        restore_nic(draft, nic, requested, network).map_err(|why| match network {
            Some(network) => why.reworded(format!(
                "{name} was exported in network {network} (--network NAME or --network none overrides it): {why}"
            )),
            None => why,
        })?;
        draft.warn_of_lost_groups(index, nic);
        let Some(ip) = ip else { continue };
        let network = draft.cluster.network_of(&draft.instance.nics[index]);
        match allocation::check_address(draft.cluster, network, ip, &draft.instance)
            .and(draft.context.pending_addresses.check_ip(ip))
        {
            Ok(()) => draft.instance.nics[index].ip = Some(ip),
            Err(why) => draft.warnings.push(format!("{} gets no IP address: {why}", op.name)),
        }
    }
    Ok(())
}

/// Appends an exported NIC without its IP address. `inherited` is its exported network, if it stays in it.
fn restore_nic(
    draft: &mut Draft<'_>,
    saved: &ExportedNic,
    mut settings: NicSettings,
    inherited: Option<&NetworkName>,
) -> Result<(), Refusal> {
    let index = draft.insert_nic(None)?;
    let nic = &mut draft.instance.nics[index];
    (nic.name, nic.slot, nic.params) = (saved.name.clone(), saved.slot, saved.params.clone());
    let owner = draft
        .cluster
        .instances
        .with_mac(saved.mac)
        .map(|other| format!("{} has {}", other.named_for(draft.instance.project), saved.mac));
    let claim = draft.context.pending_addresses.check_mac(saved.mac).err().map(|why| why.message);
    match (settings.mac, owner.or(claim)) {
        (Some(_), _) => {}
        (None, Some(why)) => {
            draft.warnings.push(format!("{} gets a new MAC address: {why}", draft.instance.name));
        }
        // The network's prefix may have changed since; it only applies to NICs that are new in it.
        (None, None) if inherited.is_some() => settings.mac = Some(MacRequest::Address(saved.mac)),
        (None, None) => nic.mac = saved.mac,
    }
    settings.network = settings.network.or_else(|| inherited.cloned().map(Change::Set));
    draft.set_nic(index, &settings)
}
