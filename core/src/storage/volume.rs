//! References to the volumes behind disks.

use std::{fmt, sync::Arc};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    kind::PoolKind,
    params::{PoolParams, Syntax},
    pools::{Pool, PoolName},
};
use crate::{disk_template::DiskTemplate, names::InstanceName, params::ParamError};

/// The name of a volume in its pool: that of a file, a logical volume or an image.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct VolumeId(String);

impl VolumeId {
    /// Names a new volume of the disk at an index.
    pub fn generate(kind: PoolKind, cluster: Uuid, uuid: Uuid, index: usize) -> Self {
        let name = kind.volume_name.replace("{cluster}", &cluster.simple().to_string());
        VolumeId(name.replace("{uuid}", &uuid.to_string()).replace("{index}", &index.to_string()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for VolumeId {
    type Error = ParamError;

    fn try_from(text: String) -> Result<Self, ParamError> {
        Syntax::Name
            .check(&text)
            .map_err(|expected| ParamError(format!("invalid volume name {text:?}: expected {expected}")))?;
        Ok(VolumeId(text))
    }
}

impl fmt::Display for VolumeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A volume in a storage pool: the data of a disk, or of one of its replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRef {
    pub pool: PoolName,
    /// Identifies the volume in calls and reports.
    pub name: Uuid,
    /// `None` for the file `<name>.raw` in a built-in pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub info: Option<Arc<VolumeInfo>>,
}

/// The properties of a volume that a node needs, even after its disk has left the configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeInfo {
    pub kind: PoolKind,
    pub id: VolumeId,
    /// The part that the disk uses. The volume is larger if its pool rounds up.
    pub size_mib: u64,
    /// Whether it existed before its disk.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adopted: bool,
    /// The instance's name when the volume was created.
    pub origin: InstanceName,
    /// A provider's `VOL_UUID`. Like `label`, it never changes, because a provider may find the volume by it.
    pub serial: Uuid,
    /// A provider's `VOL_CNAME`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    #[serde(default, skip_serializing_if = "PoolParams::is_empty")]
    pub params: PoolParams,
}

impl VolumeInfo {
    /// Returns the end of a label that only the volume with this serial has.
    fn label_suffix(serial: Uuid) -> String {
        format!("-{:08x}", serial.as_fields().0)
    }

    /// Returns the label without the suffix that makes it unique.
    pub fn label_stem(&self) -> Option<&str> {
        let label = self.label.as_deref()?;
        Some(label.strip_suffix(&Self::label_suffix(self.serial)).unwrap_or(label))
    }

    /// Gives it a label that addresses no other volume.
    pub(crate) fn set_unique_label(&mut self, stem: Option<&str>) {
        self.label = stem.map(|stem| format!("{stem}{}", Self::label_suffix(self.serial)));
    }

    /// Whether a user has chosen its whole label, so that another volume may have it too.
    pub fn may_share_label(&self) -> bool {
        self.label.is_some() && self.label_stem() == self.label.as_deref()
    }
}

impl VolumeRef {
    /// Names a file in the built-in pool of a template.
    pub fn new(template: DiskTemplate, name: Uuid) -> Self {
        VolumeRef { pool: PoolName::built_in(template), name, info: None }
    }

    /// Whether it is a plain file in its node's storage directory, which is the built-in pool `file`. A node's state
    /// report lists only those volumes, and their UUID alone names them.
    pub fn is_in_storage_dir(&self) -> bool {
        *self == VolumeRef::from(self.name)
    }

    pub fn kind(&self) -> PoolKind {
        let built_in = || Pool::built_in(&self.pool).map_or(PoolKind::FILE, |pool| pool.kind);
        self.info.as_ref().map_or_else(built_in, |info| info.kind)
    }

    pub fn id(&self) -> VolumeId {
        self.info.as_ref().map_or_else(|| VolumeId(format!("{}.raw", self.name)), |info| info.id.clone())
    }

    pub fn is_shared(&self) -> bool {
        self.kind().is_shared()
    }

    pub fn is_adopted(&self) -> bool {
        self.info.as_ref().is_some_and(|info| info.adopted)
    }

    /// Names a new volume with the same pool, size and parameters, for the disk at an index.
    #[must_use]
    pub fn sibling(&self, cluster: Uuid, name: Uuid, index: usize) -> Self {
        let info = self.info.as_deref().filter(|_| !self.pool.is_built_in()).map(|info| {
            let id = VolumeId::generate(info.kind, cluster, name, index);
            let mut sibling = VolumeInfo { id, adopted: false, serial: name, ..info.clone() };
            sibling.set_unique_label(info.label_stem());
            Arc::new(sibling)
        });
        VolumeRef { pool: self.pool.clone(), name, info }
    }

    pub fn set_size(&mut self, size_mib: u64) {
        if let Some(info) = &mut self.info {
            Arc::make_mut(info).size_mib = size_mib;
        }
    }
}

/// Names a file in the pool `file`, as the calls of releases before 0.2.0 do for every volume.
impl From<Uuid> for VolumeRef {
    fn from(name: Uuid) -> Self {
        VolumeRef::new(DiskTemplate::File, name)
    }
}

/// The stored form of a volume in a call: a bare UUID where that says everything, as in releases before 0.2.0.
pub(crate) mod compact {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use uuid::Uuid;

    use super::VolumeRef;

    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Stored {
        Bare(Uuid),
        Full(VolumeRef),
    }

    pub(crate) fn serialize<S: Serializer>(volume: &VolumeRef, to: S) -> Result<S::Ok, S::Error> {
        if volume.is_in_storage_dir() { volume.name.serialize(to) } else { volume.serialize(to) }
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<VolumeRef, D::Error> {
        Ok(match Stored::deserialize(from)? {
            Stored::Bare(name) => name.into(),
            Stored::Full(volume) => volume,
        })
    }
}
