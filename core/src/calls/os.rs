//! The inputs of OS definitions that are not part of a guest's specification, which nodes save.

use serde::{Deserialize, Serialize};

use crate::{
    names::NodeName,
    node_access::FilePath,
    os_image::OsImage,
    params::{Overrides, PrivateOsParams, SecretOsParams},
};

/// The context in which a node runs an OS definition. It is empty in calls of releases before 0.2.0.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OsContext {
    /// The uploaded image to install, which the node has fetched. It takes the place of a definition.
    pub image: Option<OsImage>,
    /// The dumps that `import` restores, which then runs instead of `create`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dumps: Option<Dumps>,
    pub private: Overrides<PrivateOsParams>,
    /// These take precedence over public and private parameters of the same name.
    pub secret: SecretOsParams,
    /// The primary node, and then the secondary nodes.
    pub nodes: Vec<NodeName>,
    /// The instance's times, in milliseconds since 1970.
    pub created_ms: u64,
    pub modified_ms: u64,
}

/// The dumps of a Ganeti export, in a directory that must be below one of `roots`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dumps {
    pub path: FilePath,
    pub roots: Vec<FilePath>,
    /// The file of each disk.
    pub files: Vec<DumpName>,
}

/// The file name of a dump, which cannot lead out of its directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DumpName(String);

impl DumpName {
    pub fn parse(text: &str) -> Option<Self> {
        let is_plain = text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
        (is_plain && (1..=255).contains(&text.len()) && !text.starts_with('.'))
            .then(|| DumpName(text.to_owned()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}
