//! The data that an instance's cloud-init seed is built from. The node builds the seed itself, from the guest's
//! specification.

mod interfaces;
mod ssh_key;
mod user_data;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

pub use self::{
    interfaces::InterfaceNumbers,
    ssh_key::{SSH_KEYS_MAX, SshKey},
    user_data::{USER_DATA_BYTES_MAX, UserData},
};

/// An invalid SSH key or invalid user data. It never repeats the input, which may be a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CloudInitError(String);

/// The cloud-init settings of an instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloudInit {
    /// The `instance-id`. cloud-init repeats its first-boot setup whenever this changes.
    pub id: Uuid,
    /// In a guest's specification, the cluster's default keys follow the instance's own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ssh_keys: Vec<SshKey>,
    #[serde(default, skip_serializing_if = "UserData::is_empty")]
    pub user_data: UserData,
    #[serde(default, skip_serializing_if = "InterfaceNumbers::is_empty")]
    pub interfaces: InterfaceNumbers,
    /// Stands for the keys in a node's state report, which has no room for them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reported_keys: Option<Uuid>,
}

impl CloudInit {
    /// Returns earlier settings with the present keys, so that going back revives no removed key.
    pub(crate) fn restored(earlier: Option<Box<Self>>, present: Option<&Self>) -> Option<Box<Self>> {
        let mut restored = earlier?;
        if let Some(present) = present {
            restored.ssh_keys.clone_from(&present.ssh_keys);
        }
        Some(restored)
    }

    /// Returns settings without keys and user data.
    pub fn new(id: Uuid) -> Self {
        CloudInit {
            id,
            ssh_keys: Vec::new(),
            user_data: UserData::default(),
            interfaces: InterfaceNumbers::default(),
            reported_keys: None,
        }
    }

    /// Returns a digest of the set of keys.
    pub fn keys_digest(&self) -> Uuid {
        self.reported_keys.unwrap_or_else(|| {
            let keys = BTreeSet::from_iter(self.ssh_keys.iter().map(SshKey::to_string));
            Uuid::new_v5(&Uuid::nil(), Vec::from_iter(keys).join("\n").as_bytes())
        })
    }

    /// Whether the seed of a running guest has other keys than the `configured` one, as far as its node has reported them.
    pub fn has_other_keys(&self, configured: &CloudInit) -> bool {
        self.reported_keys.is_some_and(|digest| digest != configured.keys_digest())
    }
}

/// A change of an instance's cloud-init settings. Absent fields are left unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CloudInitChange {
    /// Whether the instance has a seed. Keys and user data imply that it has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Replaces the instance's own keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ssh_keys: Option<Vec<SshKey>>,
    /// Empty data removes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_data: Option<UserData>,
}

impl CloudInitChange {
    /// Hides the user data.
    pub(crate) fn redact(&mut self) {
        self.user_data = self.user_data.as_ref().map(UserData::redacted);
    }

    pub fn is_empty(&self) -> bool {
        *self == CloudInitChange::default()
    }

    /// Whether it supplies a key or user data.
    pub fn has_content(&self) -> bool {
        self.ssh_keys.as_ref().is_some_and(|keys| !keys.is_empty())
            || self.user_data.as_ref().is_some_and(|data| !data.is_empty())
    }
}
