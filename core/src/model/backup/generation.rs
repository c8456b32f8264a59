//! Backup generations: the numbered exports of one instance on one node, which share a directory.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    access::Caller,
    hooks::timestamp,
    model::{Consistency, Export},
    names::{GenerationName, ScheduleName},
    params::{HvParams, Overrides},
};

/// Most generations of one instance on one node. A restore opens two files for each link of its chain.
pub const GENERATIONS_MAX: usize = 200;
/// The largest disk of a generation, so that one cluster holds the refcount table of its image.
pub const BACKUP_DISK_MIB_MAX: u64 = 128 << 20;

/// The properties that make an export a generation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generation {
    /// Names the directory on the node.
    pub directory: Uuid,
    /// Above all numbers that its instance, or its instance's name, had on the node at the time.
    pub number: u32,
    /// The schedule that prunes it. `--keep` prunes those that have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<ScheduleName>,
    /// How it was taken, and the space that it added. Pruning changes neither.
    pub is_incremental: bool,
    pub stored_bytes: u64,
    /// Whether the guest's file systems were frozen.
    pub was_frozen: bool,
    /// The effective values of the hypervisor parameters on which the installed system depends.
    pub hardware: Overrides<HvParams>,
    /// The UUID of the remote to which it has yet to be uploaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending_upload: Option<Uuid>,
    /// The user who has asked for that upload; `None` if the master has, or a release before 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upload_requester: Option<Box<Requester>>,
}

/// The origin of a request that the master repeats until it succeeds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requester {
    pub caller: Caller,
    pub reason: String,
}

impl GenerationName {
    /// Returns the time as sortable text, and the number.
    pub fn parts(&self) -> Option<(&str, u32)> {
        let mut parts = self.as_str().split('-');
        Some((parts.next()?, parts.next()?.parse().ok()?))
    }

    /// Returns the name of a file of the disk at an index, such as `NAME.sda.qcow2`.
    pub fn file(&self, index: usize, extension: &str) -> String {
        format!("{self}.{}.{extension}", Export::disk_name(index))
    }
}

impl Export {
    /// Returns its number, if it is a generation.
    pub fn number(&self) -> Option<u32> {
        self.generation.as_ref().map(|it| it.number)
    }

    pub fn pending_upload(&self) -> Option<Uuid> {
        self.generation.as_ref()?.pending_upload
    }

    pub fn upload_requester(&self) -> Option<&Requester> {
        self.generation.as_ref()?.upload_requester.as_deref()
    }

    /// Returns `TIME-NUMBER-ID` for a generation. The ID tells it from a failed attempt whose files are still there.
    pub fn generation_name(&self) -> Option<GenerationName> {
        let time = timestamp(self.created_ms).replace(['-', ':'], "");
        GenerationName::parse(&format!(
            "{}Z-{}-{:08x}",
            time.split('.').next()?,
            self.number()?,
            self.uuid.as_fields().0
        ))
        .ok()
    }

    /// Returns the name of its directory on the node.
    pub fn directory(&self) -> Uuid {
        self.generation.as_ref().map_or(self.uuid, |it| it.directory)
    }

    /// Returns the file with the image of the disk at an index.
    pub fn image_file(&self, index: usize) -> String {
        self.generation_name().map_or_else(|| Export::image(index), |name| name.file(index, "qcow2"))
    }

    pub fn consistency(&self) -> Consistency {
        match &self.generation {
            _ if self.did_shutdown => Consistency::Stopped,
            Some(Generation { was_frozen: true, .. }) => Consistency::Frozen,
            Some(_) | None => Consistency::Crash,
        }
    }
}
