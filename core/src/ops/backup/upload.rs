//! OP_BACKUP_UPLOAD: copies a generation from its node to a remote.
//!
//! It locks neither the instance nor its backups, because it may take days. The node checks every chunk that it reads,
//! so the pruning of the generation can fail the upload, but not falsify it.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::choice::BackupChoice;
use crate::{
    calls::{BackupCall, RemoteTask},
    catalogue::{Catalogue, Purpose},
    edit::Edit,
    locks::{LockName, Locks},
    model::{
        Cluster, Export,
        backup::{ExportChange, sequences},
    },
    names::{GenerationName, InstanceName, NodeName, RemoteName},
    offsite::{Batch, Label, OffsiteChange},
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row,
        SubmitContext,
        common::{lookup, plan_parts},
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupUpload {
    pub instance: InstanceName,
    pub remote: RemoteName,
    /// These three choose the generation as in [`BackupChoice`].
    pub node: Option<NodeName>,
    pub generation: Option<u32>,
    pub id: Option<Uuid>,
    /// Only the master's scheduler sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch: Option<Batch>,
}

impl BackupUpload {
    /// Returns the upload of an instance's newest generation.
    pub fn new(instance: InstanceName, remote: RemoteName) -> Self {
        BackupUpload { instance, remote, node: None, generation: None, id: None, batch: None }
    }

    /// Whether it names the owner of a generation by a name under which that instance has backups.
    fn is_former_name(&self, cluster: &Cluster, export: &Export) -> bool {
        cluster.exports.values().any(|it| it.owner == export.owner && it.instance == self.instance)
    }

    /// Returns the generation that it means.
    pub fn find<'a>(&self, cluster: &'a Cluster) -> Result<&'a Export, Refusal> {
        let BackupUpload { node, generation, id, .. } = self.clone();
        BackupChoice { node, generation, id, ..BackupChoice::default() }.find_local(
            cluster,
            &self.instance,
            Purpose::Read,
        )
    }
}

impl crate::ops::Op {
    /// Returns its batch, if it is an upload that has one.
    pub fn batch(&self) -> Option<Batch> {
        let Self::BackupUpload(upload) = self else { return None };
        upload.batch
    }

    /// Returns the generation that it names by its ID, if it is an upload.
    pub fn uploaded_generation(&self) -> Option<Uuid> {
        let Self::BackupUpload(upload) = self else { return None };
        upload.id
    }

    /// Makes it part of a batch, if it is an upload.
    pub fn join_batch(&mut self, batch: Batch) {
        if let Self::BackupUpload(upload) = self {
            upload.batch = Some(batch);
        }
    }

    /// Returns the generation that it uploads, if the master would repeat that upload after a failure.
    pub fn pending_upload<'a>(&self, cluster: &'a Cluster) -> Option<&'a Export> {
        let Self::BackupUpload(upload) = self else { return None };
        let (export, remote) = (upload.find(cluster).ok()?, cluster.offsite.remotes.get(&upload.remote)?);
        (export.generation.as_ref()?.pending_upload == Some(remote.uuid)).then_some(export)
    }
}

impl Operation for BackupUpload {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_UPLOAD",
        title: "upload of a backup of",
        action: "upload a backup of",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["instance", "remote", "node", "generation", "id"]),
        command: "gnt-backup upload",
        hooks1: None,
        hooks2: None,
    };
    type Checked = (Export, GenerationName, Label);

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { is_copy: true, ..Properties::default() }
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        self.node.iter_mut().map(KnownName::Node).chain([KnownName::Exported(&mut self.instance)]).collect()
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster()
            .shared(LockName::Remote(&self.remote))
            .exclusive(LockName::Upload(&self.remote, Some(&self.instance)))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Self::Checked, Refusal> {
        let remote = given.cluster.offsite.writable(&self.remote)?;
        let export = self.find(given.cluster)?;
        let owner_name = given.cluster.owner_of(export).map(|owner| &owner.name);
        if owner_name != Some(&self.instance) && !self.is_former_name(given.cluster, export) {
            return Err(Refusal::invalid(format!("{} is not one of its own generations", export.describe())));
        }
        lookup::node_with_disks(given.cluster, &export.node)?;
        let (Some(name), Some(generation), Some(owner)) =
            (export.generation_name(), export.number(), export.owner)
        else {
            return Err(Refusal::invalid(format!(
                "{} is not a generation with a known owner",
                export.describe()
            )));
        };
        let project = given.cluster.project_of_export(export);
        let chain = given.cluster.exports.values().filter(|it| it.directory() == export.directory());
        let label = Label {
            cluster: given.cluster.uuid,
            id: export.uuid,
            owner,
            name: export.instance.to_string(),
            project,
            project_name: project.and_then(|uuid| given.cluster.project(uuid)).map(|it| it.name.clone()),
            sequence: Some(sequences(chain)[&export.uuid]),
            claim: remote.state.claim,
            state: export.blankness(),
            generation,
            created_ms: export.created_ms,
            size_mib: export.disks.iter().map(|disk| disk.size_mib).sum(),
        };
        Ok((export.clone(), name, label))
    }

    fn plan(&self, given: CheckInput<'_>, (export, name, label): &Self::Checked) -> Plan {
        let remote = &given.cluster.offsite.remotes[&self.remote];
        let task = RemoteTask::Upload {
            directory: export.directory(),
            name: name.clone(),
            label: label.clone(),
            verifies: remote.state.damage.is_some(),
            batch: self.batch,
        };
        let change = OffsiteChange::Uploaded {
            instance: label.owner,
            remote: remote.uuid,
            created_ms: Some(label.created_ms),
            generation: label.generation,
            sequence: label.sequence,
            is_restored: false,
        };
        let mut plan = Plan::new()
            .harmless(plan_parts::backup(&export.node, BackupCall::Remote { remote: remote.access(), task }))
            .edit(Edit::Offsite { change });
        // The master's own uploads of a backlog are older by design.
        if self.id.is_none() {
            let catalogue = Catalogue::of(given.cluster, self.instance.as_str());
            plan.warnings
                .extend(catalogue.local(export.uuid).into_iter().flat_map(|it| catalogue.warnings(it)));
        }
        let done = Edit::ExportChange { export: export.uuid, change: ExportChange::Uploaded };
        if export.pending_upload() == Some(remote.uuid) { plan.edit(done) } else { plan }
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = BackupUpload::new(examples::instance_name("web1"), examples::remote_name());
        vec![(examples::with_remote(), examples::context(), op)]
    }
}
