//! OP_INSTANCE_ADD: creates an instance with empty disks, from uploads, from an export, or as a clone.

pub(crate) mod clone;
mod existing;
mod ganeti_export;
pub(crate) mod import;
mod law_examples;

use serde::{Deserialize, Serialize};

use self::clone::{CloneSource, Original};
use super::parts::{draft::Draft, install, nics};
use crate::{
    cloud_init::CloudInitChange,
    devices::{DiskSettings, NicSettings},
    disk_template::DiskTemplate,
    edit::Edit,
    hooks::{Env, HooksVersion},
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Export, Instance},
    names::{InstanceName, NodeName, OsName},
    notes::Notes,
    ops::{
        CheckInput, HookRow, Hooks, ImportSource, Inquiry, KnownName, ObjectKind, OpenRoles, Operation,
        OsNodes, OsUse, PlacementOptions, Plan, Properties, Refusal, RequiredRole, Row,
        common::{
            guest, hooks, lookup,
            mirroring::{self, StartOptions},
            plan_parts, volumes,
        },
        os::disk_upload::{self, DiskUpload},
    },
    params::{BeParams, HvParams, OsParams, ParamChange, PrivateOsParams, SecretOsParams},
    storage::{PoolName, VolumeId, VolumeRequest},
    tags::Tags,
};

/// The operation that creates an instance. In an import or a clone, values that are absent are taken from the source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceAdd {
    pub name: InstanceName,
    /// The node that it runs on; by default placement chooses one.
    pub primary: Option<NodeName>,
    /// The node that has the replicas; only for the template `mirror`, and by default placement chooses one.
    pub secondary: Option<NodeName>,
    pub template: DiskTemplate,
    /// The pool of the disks that name none; by default that of the template.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<PoolName>,
    /// In an import, each item overrides the exported disk at its index.
    pub disks: Vec<DiskSettings>,
    /// Empty for one default NIC. In an import, each item overrides the exported NIC at its index.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nics: Vec<NicSettings>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_nics: bool,
    /// The OS definition; `none` makes empty disks.
    pub os: Option<OsName>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub hv: ParamChange<HvParams>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub be: ParamChange<BeParams>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub os_params: ParamChange<OsParams>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub os_params_private: ParamChange<PrivateOsParams>,
    #[serde(default, skip_serializing_if = "SecretOsParams::is_empty")]
    pub os_params_secret: SecretOsParams,
    #[serde(default, skip_serializing_if = "CloudInitChange::is_empty")]
    pub cloud_init: CloudInitChange,
    /// Accepts a variant that the OS definition does not list.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force_variant: bool,
    /// Turns violations of the instance policy into warnings.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_ipolicy: bool,
    /// Leaves the disks empty and the instance down.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_install: bool,
    /// Leaves it down.
    pub no_start: bool,
    /// Syncs its replicas later, while the guest runs.
    pub no_wait_for_sync: bool,
    pub tags: Tags,
    /// The export to take the disks from.
    pub source: Option<ImportSource>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clone_of: Option<CloneSource>,
    /// The contents of disks. With any, no OS is installed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uploads: Vec<DiskUpload>,
    /// Marks the dry run before an upload, so that hooks see an import.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_uploads: bool,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
    /// `None` for that of its source, or else the default one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<crate::names::ProjectName>,
    #[serde(default, skip_serializing_if = "Notes::is_empty")]
    pub notes: Notes,
}

/// The result of the check: the new instance (not yet started) and the source of an import or a clone.
#[derive(Debug)]
pub struct Checked {
    pub(crate) instance: Instance,
    export: Option<Export>,
    pub(crate) original: Option<Original>,
    pub(crate) warnings: Vec<String>,
}

/// Returns the requested OS, or else the exported one.
fn check_os(op: &InstanceAdd, export: Option<&Export>) -> Result<OsName, Refusal> {
    if op.no_install && export.is_some() {
        return Err(Refusal::invalid(
            "an import restores the disks of its export: omit --no-install".to_owned(),
        ));
    }
    let os = op.os.clone().or_else(|| export.map(|export| export.os.clone()));
    os.or_else(|| OsName::parse("none").ok().filter(|_| op.no_install || op.adopts_first_disk())).ok_or_else(
        || Refusal::invalid("an OS definition is required (`none` creates empty disks)".to_owned()),
    )
}

/// Checks that both nodes may get instances and that the template agrees with their number. Returns the primary.
fn check_nodes<'a>(op: &'a InstanceAdd, cluster: &Cluster) -> Result<&'a NodeName, Refusal> {
    let primary =
        op.primary.as_ref().ok_or_else(|| Refusal::invalid("no primary node was chosen".to_owned()))?;
    lookup::node_for_instances(cluster, primary)?;
    let template = op.template.as_str();
    match (op.template.has_copies(), &op.secondary) {
        (true, None) => Err(Refusal::invalid(format!("the disk template {template} needs a secondary node"))),
        (true, Some(secondary)) if secondary == primary => {
            Err(Refusal::invalid(format!("node {secondary} cannot be both primary and secondary")))
        }
        (true, Some(secondary)) => lookup::node_for_instances(cluster, secondary).map(|_| primary),
        (false, Some(_)) => {
            Err(Refusal::invalid(format!("the disk template {template} has no secondary node")))
        }
        (false, None) => Ok(primary),
    }
}

/// Builds the instance without its devices. It has the exported parameters, but not yet the requested ones.
fn bare_instance(
    op: &InstanceAdd,
    given: CheckInput<'_>,
    primary: &NodeName,
    export: Option<&Export>,
) -> Result<Instance, Refusal> {
    let omitted = op
        .source
        .iter()
        .map(|it| it.omitted)
        .chain(op.clone_of.iter().map(|it| it.omitted))
        .any(|it| it.tags);
    let tags =
        export.filter(|_| !omitted && op.tags == Tags::default()).map_or(&op.tags, |export| &export.tags);
    Ok(Instance {
        uuid: plan_parts::fresh_uuid(given, plan_parts::OBJECT),
        name: op.name.clone(),
        primary: primary.clone(),
        template: op.template,
        disks: Vec::new(),
        nics: Vec::new(),
        params: export.map(|export| export.params.clone()).unwrap_or_default(),
        tags: Tags::default()
            .with(tags)
            .map_err(|why| Refusal::invalid(format!("instance {}: {why}", op.name)))?,
        os: check_os(op, export)?,
        os_is_image: export.is_some_and(|export| export.os_is_image),
        cloud_init: export.and_then(|export| export.cloud_init.clone()),
        up: false,
        offline: false,
        created_ms: given.context.now_ms,
        modified_ms: given.context.now_ms,
        serial: 1,
        next_mirror_id: plan_parts::MIRROR_ID_FIRST,
        recovered_ms: Vec::new(),
        notes: op.notes.clone(),
        generation: 0,
        disks_active: false,
        had_unclean_stop: false,
        standby: None,
        snapshots: Vec::new(),
        project: op.project_in(given.cluster)?.uuid,
    })
}

impl InstanceAdd {
    /// Describes an instance without an OS, on any nodes, with one disk if its template has disks.
    pub fn new(name: InstanceName, template: DiskTemplate, disk_mib: u64) -> Self {
        InstanceAdd {
            name,
            primary: None,
            secondary: None,
            template,
            disks: DiskSettings::from_short_form(template.has_disks().then_some(disk_mib), None),
            nics: Vec::new(),
            no_nics: false,
            os: OsName::parse("none").ok(),
            hv: ParamChange::default(),
            be: ParamChange::default(),
            os_params: ParamChange::default(),
            force_variant: false,
            ignore_ipolicy: false,
            no_install: false,
            no_start: false,
            no_wait_for_sync: false,
            tags: Tags::default(),
            source: None,
            clone_of: None,
            uploads: Vec::new(),
            awaits_uploads: false,
            cloud_init: Default::default(),
            os_params_private: Default::default(),
            os_params_secret: Default::default(),
            placement: Default::default(),
            pool: None,
            project: None,
            notes: Notes::default(),
        }
    }

    /// Whether disk 0 is an existing volume, so that nothing is installed.
    pub fn adopts_first_disk(&self) -> bool {
        self.disks.first().is_some_and(|disk| disk.volume.adopt.is_some())
    }

    /// Whether the OS is installed on the instance's disks.
    fn installs(&self, instance: &Instance) -> bool {
        self.source.is_none()
            && self.clone_of.is_none()
            && self.uploads.is_empty()
            && !self.no_install
            && instance.template.has_disks()
            && !self.adopts_first_disk()
            && !instance.os.is_none()
    }
}

/// Applies the requested OS, its parameters and the cloud-init settings, and returns the warnings.
fn set_up_os(
    op: &InstanceAdd,
    cluster: &Cluster,
    instance: &mut Instance,
    export: Option<&Export>,
) -> Result<Vec<String>, Refusal> {
    if let Some(os) = op.os.as_ref().filter(|os| export.is_none_or(|export| export.os != **os)) {
        install::set_os(cluster, instance, os)?;
    }
    if instance.os_is_image && !op.template.has_disks() && export.is_none() && !op.no_install {
        let (os, template) = (&instance.os, op.template.as_str());
        return Err(Refusal::invalid(format!(
            "image {os} needs a disk, but the disk template {template} has none"
        )));
    }
    install::change_params(instance, &op.os_params, &op.os_params_private)?;
    let mut warnings = Vec::new();
    // Under its own name an import restores a machine. Under another it is a clone.
    if let Some(export) = export.filter(|export| export.instance != op.name) {
        let had_user_data = install::renew_identity(instance);
        if had_user_data && op.cloud_init.user_data.is_none() && op.cloud_init.enabled != Some(false) {
            let (name, source) = (&op.name, &export.instance);
            warnings.push(format!(
                "{name} does not get the user data of {source}, which would run again on its disks"
            ));
        }
    }
    let is_implied = op.installs(instance) && install::implies_cloud_init(cluster, instance);
    install::change_cloud_init(instance, &op.cloud_init, is_implied, instance.uuid)?;
    Ok(warnings)
}

/// Adds the exported devices, which keep their slots, and then the new ones: NICs first, so that NIC 0 gets port 0 however
/// many disks there are.
fn add_devices(
    op: &InstanceAdd,
    draft: &mut Draft<'_>,
    export: Option<&Export>,
    original: Option<&Original>,
) -> Result<(), Refusal> {
    if op.no_nics && !op.nics.is_empty() {
        return Err(Refusal::invalid("specify NICs or --no-nics, not both".to_owned()));
    }
    let state = if op.no_wait_for_sync { CopyState::Inconsistent } else { CopyState::Consistent };
    draft.reserve_addresses(&op.nics);
    draft.storage = VolumeRequest::in_pool(op.pool.clone());
    if let Some((source, export)) = op.source.as_ref().zip(export) {
        import::restore_disks(op, draft, (export, &op.disks), state)?;
        import::restore_nics(op, draft, source, export)?;
    } else if let Some((source, original)) = op.clone_of.as_ref().zip(original) {
        import::restore_disks(op, draft, (&original.saved, &source.disks(op, original)), state)?;
        source.add_nics(op, draft, original)?;
    } else if op.nics.is_empty() && !op.no_nics {
        draft.add_nic(None, &NicSettings::default())?;
    }
    for settings in op.nics.iter().skip(draft.instance.nics.len()) {
        draft.add_nic(None, settings)?;
    }
    for settings in op.disks.iter().skip(draft.instance.data_disks().len()) {
        draft.add_disk(None, settings, state)?;
    }
    if op.template.has_disks() && draft.instance.disks.is_empty() {
        let template = op.template.as_str();
        return Err(Refusal::invalid(format!(
            "the disk template {template} needs at least one disk: specify -s SIZE or --disk 0:size=SIZE"
        )));
    }
    if draft.lacks_stores() {
        draft.add_missing_stores(state)?;
    }
    draft.check_mirrorable()
}

/// Returns the variables of a new instance in version 1 of the hook interface.
pub(crate) fn variables_v1(cluster: &Cluster, instance: &Instance) -> Env {
    let be = cluster.be_of(instance);
    hooks::instance_env(instance)
        .set("DISK_TEMPLATE", instance.template.as_str())
        .set("MEM_SIZE", be.memory_mib().to_string())
        .set("DISK_SIZE", instance.disk_size_mib(0).to_string())
        .set("SWAP_SIZE", instance.disk_size_mib(1).to_string())
        .set("VCPUS", be.vcpus.0.to_string())
        .optional("INSTANCE_IP", instance.ip().map(|ip| ip.to_string()))
}

impl Operation for InstanceAdd {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_ADD",
        title: "creation of",
        action: "create",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&[
            "name",
            "template",
            "pool",
            "disks",
            "nics",
            "no_nics",
            "os",
            "hv",
            "be",
            "cloud_init",
            "no_install",
            "no_start",
            "no_wait_for_sync",
            "tags",
            "source",
            "clone_of",
            "placement",
            "project",
            "notes",
        ]),
        command: "gnt-instance add, gnt-backup import",
        hooks1: Some(HookRow::both("instance-add", "OP_INSTANCE_CREATE", hooks::INSTANCE_NODES)),
        hooks2: Some(HookRow::both("instance-add", "OP_INSTANCE_CREATE", hooks::INSTANCE_NODES)),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Added(self)]
    }

    fn placement(&self) -> Option<&PlacementOptions> {
        Some(&self.placement)
    }

    fn open_roles(&self, _cluster: &Cluster) -> Option<OpenRoles> {
        OpenRoles::of(self.primary.is_none(), self.template.has_copies() && self.secondary.is_none())
    }

    fn set_nodes(&mut self, primary: Option<NodeName>, secondary: Option<NodeName>) {
        self.primary = primary.or(self.primary.take());
        self.secondary = secondary.or(self.secondary.take());
    }

    fn redact(&mut self) {
        self.source.iter_mut().for_each(|source| {
            (source.found, source.ganeti, source.stored, source.listed) = (None, None, None, None)
        });
        self.cloud_init.redact();
        self.os_params_private = self.os_params_private.redacted();
        self.os_params_secret.0 = self.os_params_secret.0.redacted();
    }

    fn properties(&self) -> Properties {
        Properties {
            is_copy: true,
            is_backup: self.clone_of.is_some(),
            allocates: true,
            waives_policy: self.ignore_ipolicy,
            // Only an admin can upload, and the job uses the files up.
            needs_admin: !self.uploads.is_empty() || self.awaits_uploads,
            changes_images: !self.uploads.is_empty(),
            ..Properties::default()
        }
    }

    fn adopted(&self) -> Vec<&VolumeId> {
        self.disks.iter().filter_map(|disk| disk.volume.adopt.as_ref()).collect()
    }

    fn inquiry(&mut self, _cluster: &Cluster) -> Option<Inquiry<'_>> {
        self.source.is_some().then_some(Inquiry::Source(self))
    }

    fn os_use(&self, cluster: &Cluster, after: Option<&Instance>) -> Option<(OsNodes, OsUse)> {
        // Unlike the OS of Muster's own export, that of Ganeti's may never have been on this cluster.
        let foreign = self.source.as_ref().filter(|it| it.ganeti.is_some()).and_then(|it| it.found.as_ref());
        let used = match self.os.as_ref().or(foreign.map(|export| &export.os)) {
            Some(os) => OsUse::named(os, self.force_variant, &self.os_params),
            None if self.os_params.is_empty()
                && self.os_params_private.is_empty()
                && self.os_params_secret.is_empty() =>
            {
                return None;
            }
            None => OsUse::named(&after?.os, true, &self.os_params),
        };
        let used = used.with_private(&self.os_params_private, &self.os_params_secret).resolved(cluster);
        let is_required = (self.source.is_none() || foreign.is_some())
            && self.clone_of.is_none()
            && self.uploads.is_empty()
            && self.template.has_disks()
            && !self.no_install
            && !self.adopts_first_disk();
        Some((self.primary.clone().map_or(OsNodes::Chosen, OsNodes::Named), OsUse { is_required, ..used }))
    }

    fn locks(&self) -> Locks {
        let locks = volumes::lock(
            Locks::within_cluster().exclusive(LockName::Instance(&self.name)),
            self.disks.iter(),
        );
        let locks = self.project.iter().map(LockName::Project).fold(locks, Locks::shared);
        let nodes = self.primary.iter().chain(&self.secondary).chain(self.uploads.iter().map(|it| &it.node));
        let locks = nodes.fold(locks, |locks, node| locks.shared(LockName::Node(node)));
        match (&self.source, &self.clone_of) {
            (Some(source), _) => source.lock(locks, &self.nics),
            (None, Some(source)) => source.lock(locks, &self.nics),
            (None, None) => nics::lock(locks, &self.nics, &[]),
        }
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let cluster = given.cluster;
        if cluster.instances.contains_key(&self.name) {
            return Err(Refusal::already_exists(format!("instance {} already exists", self.name)));
        }
        let primary = check_nodes(self, cluster)?;
        let original = self.clone_of.as_ref().map(|source| source.check(self, cluster)).transpose()?;
        let export = self
            .source
            .as_ref()
            .map(|source| source.check(cluster, self.requested_project(cluster)))
            .transpose()?;
        let saved = export.or(original.as_ref().map(|it| &it.saved));
        let mut instance = bare_instance(self, given, primary, saved)?;
        let dropped = set_up_os(self, cluster, &mut instance, saved)?;
        self.source.iter().try_for_each(|source| source.check_dumps(&instance))?;
        import::restore_hardware(cluster, &mut instance, export);
        let ejected =
            if export.is_some() { import::eject_unknown_isos(cluster, &mut instance)? } else { Vec::new() };
        let ignored = guest::change_params(cluster, &mut instance, &self.hv, &self.be)?;
        let mut draft = Draft::new(given, instance, self.secondary.clone());
        add_devices(self, &mut draft, export, original.as_ref())?;
        let (mut instance, mut warnings) = draft.finish()?;
        warnings.extend(dropped);
        warnings.extend(ejected);
        if export.is_some() {
            warnings.extend(import::drop_recovery(self, cluster, &mut instance)?);
        }
        warnings.extend(ignored);
        warnings.extend(install::address_warnings(cluster, None, &instance));
        guest::check(cluster, &instance)?;
        disk_upload::check(self, cluster, &instance)?;
        if self.installs(&instance) {
            warnings.extend(install::check(cluster, &instance, &self.os_params_secret)?);
        } else if !self.os_params_secret.is_empty() {
            return Err(Refusal::invalid(
                "secret OS parameters are not stored, so they need an installation".to_owned(),
            ));
        }
        warnings.extend(guest::check_recovery(cluster, None, &instance)?);
        Ok(Checked { instance, export: export.cloned(), original, warnings })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        let exported = self.source.as_ref().zip(checked.export.as_ref());
        let images = exported.map(|(source, export)| source.image_files(export)).unwrap_or_default();
        let fresh = |env: Env, mode| match (&checked.original, disk_upload::first_node(self, given.cluster)) {
            (Some(original), _) => original.variables(env.set(mode, "clone")),
            (None, Some(node)) => {
                disk_upload::variables(node, env.set(mode, "import"), given.cluster.hooks.version)
            }
            (None, None) => env.set(mode, "create"),
        };
        match given.cluster.hooks.version {
            HooksVersion::V1 => {
                let env = {
                    let env = variables_v1(given.cluster, &checked.instance);
                    match &checked.export {
                        None => fresh(env, "INSTANCE_ADD_MODE"),
                        Some(export) => env
                            .set("INSTANCE_ADD_MODE", "import")
                            .set("SRC_NODE", export.node.as_str())
                            .set("SRC_PATH", export.path.as_str())
                            .optional("SRC_IMAGE", images.first().cloned()),
                    }
                };
                Hooks::on(plan_parts::instance_nodes(given, &checked.instance)).with(env)
            }
            HooksVersion::V2 => {
                let own = match &checked.export {
                    None => fresh(Env::new(), "ADD_MODE"),
                    Some(export) => Env::new()
                        .set("ADD_MODE", "import")
                        .set("SRC_NODE", export.node.as_str())
                        .set("SRC_PATH", export.path.as_str())
                        .list("SRC_IMAGE", &images)
                        .list("SRC_IMAGES", &images),
                };
                Hooks::instance(given, &checked.instance).with(own)
            }
        }
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let instance = &checked.instance;
        let mut plan = Plan { warnings: checked.warnings.clone(), ..Plan::new() };
        let installed = self.installs(instance);
        if installed {
            plan = install::plan_fetch(plan, given.cluster, instance);
        }
        plan = match &checked.original {
            Some(original) => original.plan_disks(plan, given.cluster, instance),
            None => instance.disks.iter().fold(plan, |plan, disk| volumes::plan_disk(plan, instance, disk)),
        };
        if let Some((source, export)) = self.source.as_ref().zip(checked.export.as_ref()) {
            plan = source.plan_copies(plan, given.cluster, export, instance);
        }
        if installed {
            // What it leaves behind goes with the disks.
            plan = plan.harmless(install::create(given.cluster, instance, &self.os_params_secret, false));
        }
        plan = disk_upload::plan(plan, given, self, instance);
        let kept = mirroring::followers(given.cluster, instance);
        let is_scripted = installed || self.source.as_ref().is_some_and(ImportSource::runs_script);
        let is_copied = checked.original.is_some() || !self.uploads.is_empty();
        if is_scripted || is_copied || instance.disks.iter().any(|disk| disk.is_adopted()) {
            // New files are empty on both sides, and an export's images are written on both sides.
            plan = mirroring::plan_fill(plan, given.cluster, instance, &kept);
        } else {
            plan = mirroring::plan_trust(plan, given.cluster, instance, &kept);
        }
        let mut after = instance.clone();
        if !self.no_start && !self.no_install {
            let how = StartOptions { force: false, undone: true, once: None };
            plan = mirroring::plan_start(plan, given.cluster, None, instance, how);
            after = mirroring::started(given.cluster, None, instance);
        }
        plan.edit(Edit::InstancePut { instance: Box::new(after) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        law_examples::all()
    }
}
