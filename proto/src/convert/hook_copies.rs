//! Converts the origins of hook copies between protobuf and core types.

use muster_core::{
    hooks::{HookOrigin, check_set_path},
    names::NodeName,
};

use crate::v1;

/// The limit of a message of `NodeHookCopyService`: a list of 10,000 entries with the longest paths takes 6 MiB.
pub const COPY_MESSAGE_BYTES_MAX: usize = 8 << 20;

/// An invalid origin in a protobuf message, with the name of the wrong field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the origin of hook copies has an invalid {0}")]
pub struct OriginWireError(&'static str);

impl From<HookOrigin> for v1::HookOrigin {
    fn from(origin: HookOrigin) -> Self {
        v1::HookOrigin {
            id: origin.id.to_string(),
            name: origin.name.to_string(),
            digest: origin.digest.to_string(),
            scripts: origin.scripts.into_iter().collect(),
        }
    }
}

impl TryFrom<v1::HookOrigin> for HookOrigin {
    type Error = OriginWireError;

    fn try_from(wire: v1::HookOrigin) -> Result<Self, OriginWireError> {
        // These become paths on a node.
        if wire.scripts.iter().any(|script| script.starts_with("lib/") || check_set_path(script).is_err()) {
            return Err(OriginWireError("script"));
        }
        Ok(HookOrigin {
            id: wire.id.parse().map_err(|_| OriginWireError("ID"))?,
            name: NodeName::parse(&wire.name).map_err(|_| OriginWireError("name"))?,
            digest: wire.digest.parse().map_err(|_| OriginWireError("digest"))?,
            scripts: wire.scripts.into_iter().collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_is_a_name_in_a_hook_directory() {
        let wire = |script: &str| v1::HookOrigin {
            id: uuid::Uuid::nil().to_string(),
            name: "node1".to_owned(),
            digest: "0".repeat(64),
            scripts: vec![script.to_owned()],
        };
        let origin = HookOrigin::try_from(wire("global-pre.d/10-x")).unwrap();
        assert_eq!(v1::HookOrigin::from(origin), wire("global-pre.d/10-x"));
        for wrong in ["10-x", "lib/x", "../x", "global-pre.d/../x", "/global-pre.d/10-x"] {
            assert_eq!(HookOrigin::try_from(wire(wrong)), Err(OriginWireError("script")), "{wrong}");
        }
    }
}
