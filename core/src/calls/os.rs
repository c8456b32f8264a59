//! The inputs of OS definitions that are not part of a guest's specification, which nodes save.

use serde::{Deserialize, Serialize};

use crate::{
    names::NodeName,
    os_image::OsImage,
    params::{Overrides, PrivateOsParams, SecretOsParams},
};

/// The context in which a node runs an OS definition. It is empty in calls of releases before 0.2.0.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OsContext {
    /// The uploaded image to install, which the node has fetched. It takes the place of a definition.
    pub image: Option<OsImage>,
    pub private: Overrides<PrivateOsParams>,
    /// These take precedence over public and private parameters of the same name.
    pub secret: SecretOsParams,
    /// The primary node, and then the secondary nodes.
    pub nodes: Vec<NodeName>,
    /// The instance's times, in milliseconds since 1970.
    pub created_ms: u64,
    pub modified_ms: u64,
}
