//! An example image, and example secrets for a guest's setup.

use uuid::Uuid;

use super::params;
use crate::{
    cloud_init::{CloudInitChange, SshKey, UserData},
    model::Cluster,
    names::OsName,
    os_image::{ImageContent, ImageFormat, OsImage, Sha256Hex},
    params::{ParamChange, PrivateOsParams},
};

/// The text that all secrets in examples contain.
pub const SECRET: &str = "hunter2";

/// Returns the image `debian13`, which fits on a disk of 16 MiB.
pub fn image() -> OsImage {
    let sha256 = Sha256Hex::parse(&"5a".repeat(32)).expect("it has 64 digits");
    OsImage {
        source_sha256: None,
        project: None,
        uuid: Uuid::from_u128(0xdeb13),
        name: OsName::parse("debian13").expect("it is a valid name"),
        content: ImageContent {
            sha256,
            format: ImageFormat::Qcow2,
            file_bytes: 4 << 20,
            virtual_bytes: 16 << 20,
        },
        created_ms: 1,
        captured_from: None,
    }
}

/// Adds [`image`] to a cluster.
pub fn with_image(mut cluster: Cluster) -> Cluster {
    cluster.images.insert(image().name, image());
    cluster
}

/// Returns a change that sets an SSH key, and user data with [`SECRET`].
pub fn cloud_init() -> CloudInitChange {
    let user_data = UserData::parse(&format!("#cloud-config\npassword: {SECRET}\n")).ok();
    CloudInitChange { enabled: None, ssh_keys: Some(vec![SshKey::example(1)]), user_data }
}

/// Returns a change that sets a private OS parameter to [`SECRET`].
pub fn private_params() -> ParamChange<PrivateOsParams> {
    params(&format!("password={SECRET}"))
}
