//! Converts uploaded images and the inputs of OS definitions between protobuf and core types.

use muster_core::{
    calls::OsContext,
    ops::DiskUpload,
    os_image::{ImageContent, ImageFormat, OsImage, Sha256Hex},
    params::{OsParams, Overrides, SecretOsParams},
};

use super::{WireError, fields, message::Field, params};
use crate::v1;

impl From<ImageContent> for v1::ImageContent {
    fn from(ImageContent { sha256, format, file_bytes, virtual_bytes }: ImageContent) -> Self {
        v1::ImageContent {
            sha256: sha256.to_string(),
            format: format.as_str().to_owned(),
            file_bytes,
            virtual_bytes,
        }
    }
}

impl TryFrom<v1::ImageContent> for ImageContent {
    type Error = WireError;

    fn try_from(wire: v1::ImageContent) -> Result<Self, WireError> {
        let v1::ImageContent { sha256, format, file_bytes, virtual_bytes } = wire;
        let no_digest = || WireError::wrong("content.sha256", &sha256, "expected 64 hexadecimal digits");
        let no_format = || WireError::wrong("content.format", &format, "expected raw, qcow2 or iso");
        Ok(ImageContent {
            sha256: Sha256Hex::parse(&sha256).ok_or_else(no_digest)?,
            format: ImageFormat::parse(&format).ok_or_else(no_format)?,
            file_bytes,
            virtual_bytes,
        })
    }
}

impl Field for Sha256Hex {
    type Wire = String;
    fn read(field: &'static str, wire: String) -> Result<Self, WireError> {
        Sha256Hex::parse(&wire)
            .ok_or_else(|| WireError::wrong(field, &wire, "expected 64 hexadecimal digits"))
    }
    fn write(self) -> String {
        self.to_string()
    }
}

impl Field for DiskUpload {
    type Wire = v1::DiskUpload;
    fn read(_field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        Ok(DiskUpload {
            disk: wire.disk,
            node: Field::read("uploads.node", wire.node)?,
            upload: Field::read("uploads.upload", wire.upload)?,
            content: Field::read("uploads.content", wire.content)?,
        })
    }
    fn write(self) -> Self::Wire {
        let DiskUpload { disk, node, upload, content } = self;
        v1::DiskUpload { disk, node: node.write(), upload: upload.write(), content: content.write() }
    }
}

impl Field for ImageContent {
    type Wire = Option<v1::ImageContent>;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        wire.ok_or(WireError::Missing { field })?.try_into()
    }
    fn write(self) -> Self::Wire {
        Some(self.into())
    }
}

impl From<OsImage> for v1::OsImage {
    fn from(
        OsImage { uuid, name, content, created_ms, source_sha256, project: _, captured_from: _ }: OsImage,
    ) -> Self {
        v1::OsImage {
            uuid: uuid.write(),
            name: name.write(),
            content: content.write(),
            created_ms,
            source_sha256: source_sha256.write(),
            project: None,
        }
    }
}

impl TryFrom<v1::OsImage> for OsImage {
    type Error = WireError;

    fn try_from(
        v1::OsImage { uuid, name, content, created_ms, source_sha256, project: _ }: v1::OsImage,
    ) -> Result<Self, WireError> {
        Ok(OsImage {
            uuid: Field::read("image.uuid", uuid)?,
            name: Field::read("image.name", name)?,
            content: Field::read("image.content", content)?,
            created_ms,
            source_sha256: Field::read("image.source_sha256", source_sha256)?,
            project: None,
            captured_from: None,
        })
    }
}

impl Field for SecretOsParams {
    type Wire = std::collections::HashMap<String, String>;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        fields::params(field, Overrides::from_pairs(params::bounded(field, wire)?)).map(SecretOsParams)
    }
    fn write(self) -> Self::Wire {
        params::map(self.0.iter())
    }
}

impl Field for Box<OsContext> {
    type Wire = Option<v1::OsContext>;
    fn read(_field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        let v1::OsContext { image, dumps, private_params, secret_params, nodes, created_ms, modified_ms } =
            wire.unwrap_or_default();
        Ok(Box::new(OsContext {
            image: image.map(TryInto::try_into).transpose()?,
            dumps: Field::read("context.dumps", dumps)?,
            private: fields::params("context.private_params", Overrides::from_pairs(private_params))?,
            secret: SecretOsParams(fields::params(
                "context.secret_params",
                Overrides::from_pairs(secret_params),
            )?),
            nodes: Field::read("context.nodes", nodes)?,
            created_ms,
            modified_ms,
        }))
    }
    fn write(self) -> Self::Wire {
        let OsContext { image, dumps, private, secret, nodes, created_ms, modified_ms } = *self;
        Some(v1::OsContext {
            image: image.map(Into::into),
            dumps: dumps.write(),
            private_params: private.to_map(),
            secret_params: secret.0.to_map(),
            nodes: nodes.write(),
            created_ms,
            modified_ms,
        })
    }
}

impl Field for OsImage {
    type Wire = Option<v1::OsImage>;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        wire.ok_or(WireError::Missing { field })?.try_into()
    }
    fn write(self) -> Self::Wire {
        Some(self.into())
    }
}

impl Field for Overrides<OsParams> {
    type Wire = std::collections::BTreeMap<String, String>;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        fields::params(field, Overrides::from_pairs(wire))
    }
    fn write(self) -> Self::Wire {
        self.to_map()
    }
}
