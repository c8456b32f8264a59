//! References to the storage behind disks.

use std::{borrow::Cow, fmt};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::disk_template::DiskTemplate;

/// The name of a storage pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct PoolName(Cow<'static, str>);

impl PoolName {
    /// Files in each node's own storage directory.
    pub const FILE: PoolName = PoolName(Cow::Borrowed("file"));
    /// Files in a directory that all nodes share.
    pub const SHARED_FILE: PoolName = PoolName(Cow::Borrowed("sharedfile"));

    /// Returns the pool with this name.
    pub fn parse(text: &str) -> Option<Self> {
        [PoolName::FILE, PoolName::SHARED_FILE].into_iter().find(|pool| pool.as_str() == text)
    }

    /// Returns the pool in which a template creates its volumes.
    pub fn of(template: DiskTemplate) -> Self {
        if template.is_shared() { PoolName::SHARED_FILE } else { PoolName::FILE }
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for PoolName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl TryFrom<String> for PoolName {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        PoolName::parse(&text).ok_or_else(|| format!("there is no storage pool {text:?}"))
    }
}

/// A volume in a storage pool: the data of a disk, or of one of its replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRef {
    pub pool: PoolName,
    /// Stored and transmitted as text, so that a pool with other names needs no new format.
    pub name: Uuid,
}

impl VolumeRef {
    /// Names a new volume of an instance with this template.
    pub fn new(template: DiskTemplate, name: Uuid) -> Self {
        VolumeRef { pool: PoolName::of(template), name }
    }
}
