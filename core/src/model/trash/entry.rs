//! An entry of the trash: the data of one instance on one node that one job has given up.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    devices::Device,
    model::{Disk, Export, ExportedNic, Instance},
    names::{InstanceName, NodeName},
    offsite::BackupHistory,
    refusal::Refusal,
};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TrashEntry {
    pub uuid: Uuid,
    /// The job that made it. The commit fills it in, like `created_ms`.
    pub job: u64,
    pub created_ms: u64,
    /// `None` for writes that may exist nowhere else: they neither expire nor give way.
    pub period_ms: Option<u64>,
    /// The name that its instance had.
    pub name: InstanceName,
    pub project: Uuid,
    /// The node that has the data, or through which a shared pool is reached.
    pub node: NodeName,
    pub content: TrashContent,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TrashContent {
    Volumes(Box<SavedInstance>),
    Backups(Vec<Export>),
}

/// The part of an instance that an entry has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Part {
    /// A removed instance.
    Instance,
    /// Removed disks.
    Disks,
    /// The disks and settings that a reinstallation, a rollback or a restore has replaced.
    Content,
    Snapshot,
    /// Copies of disks that the instance has continued without.
    Writes,
}

impl Part {
    pub fn as_str(self) -> &'static str {
        match self {
            Part::Instance => "instance",
            Part::Disks => "disk",
            Part::Content => "content",
            Part::Snapshot => "snapshot",
            Part::Writes => "writes",
        }
    }
}

/// An instance as it was before the job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SavedInstance {
    pub part: Part,
    /// It has only the disks and snapshots that are in the entry, and no replicas.
    pub instance: Instance,
    /// The index that each of those disks had.
    pub positions: Vec<usize>,
    /// Its NICs with the names of their networks, which may be gone by the time of a restore.
    pub nics: Vec<ExportedNic>,
    pub secondary: Option<NodeName>,
    /// Whether its disks were the replicas. `secondary` is then the node that was the primary.
    pub is_replica: bool,
    /// The disks that the job gave the instance.
    pub added_disks: Vec<Uuid>,
    /// The parts that the job deleted at once, such as `disk 1`.
    pub lost: Vec<String>,
    pub history: Option<BackupHistory>,
    /// The backups that a removed instance had on nodes.
    pub backups: Vec<Uuid>,
}

impl SavedInstance {
    /// Lists what a restore cannot bring back.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.lost.iter().map(|what| format!("{what} was not kept")));
        if let Some(primary) = self.secondary.as_ref().filter(|_| self.is_replica) {
            warnings.push(format!(
                "these disks were replicas, and may lack the last writes on {primary}; make sure that the guest no longer runs there"
            ));
        }
        warnings
    }
}

impl TrashEntry {
    /// Returns the start of a UUID, by which users name an entry.
    pub fn id_of(uuid: Uuid) -> String {
        format!("{:08x}", uuid.as_fields().0)
    }

    pub fn id(&self) -> String {
        Self::id_of(self.uuid)
    }

    pub fn unknown(uuid: Uuid) -> Refusal {
        let id = Self::id_of(uuid);
        Refusal::not_found(format!("the trash has no entry {id}: see gnt-trash list"))
            .about("trash_entry", &id)
    }

    pub fn saved(&self) -> Option<&SavedInstance> {
        match &self.content {
            TrashContent::Volumes(saved) => Some(saved),
            TrashContent::Backups(_) => None,
        }
    }

    pub fn backups(&self) -> &[Export] {
        match &self.content {
            TrashContent::Volumes(_) => &[],
            TrashContent::Backups(exports) => exports,
        }
    }

    /// Returns `None` for backups.
    pub fn part(&self) -> Option<Part> {
        self.saved().map(|saved| saved.part)
    }

    /// Returns the UUID of its instance, unless it has backups of an unknown one.
    pub fn owner(&self) -> Option<Uuid> {
        self.saved().map(|saved| saved.instance.uuid).or_else(|| self.backups().first()?.owner)
    }

    pub(crate) fn move_to(&mut self, project: Uuid) {
        self.project = project;
        match &mut self.content {
            TrashContent::Volumes(saved) => saved.instance.project = project,
            TrashContent::Backups(exports) => {
                exports.iter_mut().for_each(|export| export.project = Some(project))
            }
        }
    }

    /// Whether only an admin ends it.
    pub fn is_pinned(&self) -> bool {
        self.period_ms.is_none()
    }

    pub fn expires_ms(&self) -> Option<u64> {
        self.period_ms.map(|period_ms| self.created_ms.saturating_add(period_ms))
    }

    /// Iterates over its disks and those of its snapshots.
    pub fn disks(&self) -> impl Iterator<Item = &Disk> {
        let instance = self.saved().map(|saved| &saved.instance).into_iter();
        instance
            .flat_map(|instance| instance.disks.iter().chain(instance.snapshot_disks().map(|(_, disk)| disk)))
    }

    /// Returns the configured size of its disks, or the stored size of its generations.
    pub fn size_mib(&self) -> u64 {
        let of_backup = |export: &Export| match &export.generation {
            Some(generation) => generation.stored_bytes.div_ceil(1 << 20),
            None => export.disks.iter().map(|disk| disk.size_mib).sum(),
        };
        self.disks().map(|disk| disk.size_mib).chain(self.backups().iter().map(of_backup)).sum()
    }

    /// Returns its kind as lists show it.
    pub fn kind(&self) -> &'static str {
        self.part().map_or("backup", Part::as_str)
    }

    /// Names it in a message, such as `disk 1 of web1`.
    pub fn describe(&self) -> String {
        let name = &self.name;
        let Some(SavedInstance { part, instance, positions, is_replica, .. }) = self.saved() else {
            return match self.backups() {
                [only] => only.describe(),
                all => format!("{} backups of {name}", all.len()),
            };
        };
        let labels =
            Vec::from_iter(instance.disks.iter().zip(positions).map(|(disk, index)| disk.label(*index)));
        let disks = format!("disk{} {}", if labels.len() == 1 { "" } else { "s" }, labels.join(", "));
        match part {
            Part::Instance => format!("instance {name}"),
            Part::Disks | Part::Content if *is_replica => {
                format!("the former replica of {disks} of {name} on {}", self.node)
            }
            Part::Disks => format!("{disks} of {name}"),
            Part::Content => format!("the former content of {disks} of {name}"),
            Part::Writes => format!("the copy of {disks} of {name} on {}", self.node),
            Part::Snapshot => {
                let names = Vec::from_iter(instance.snapshots.iter().map(|snapshot| snapshot.name.as_str()));
                format!("snapshot {} of {name}", names.join(", "))
            }
        }
    }
}
