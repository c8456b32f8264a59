//! Disk and ISO images that were uploaded with `gnt-os add`. The configuration describes them, and nodes store their files.

use std::fmt;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    names::{InstanceName, OsName},
    tags::Tags,
};

/// Most images of the site.
pub const IMAGES_MAX: usize = 256;
/// Most images of one project.
pub const PROJECT_IMAGES_MAX: usize = 32;

/// The file format of an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ImageFormat {
    Raw,
    Qcow2,
    /// ISO 9660, for a CD-ROM drive.
    Iso,
}

impl ImageFormat {
    /// Returns its name, which for a disk is the one that `qemu-img` uses.
    pub fn as_str(self) -> &'static str {
        match self {
            ImageFormat::Raw => "raw",
            ImageFormat::Qcow2 => "qcow2",
            ImageFormat::Iso => "iso",
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        [ImageFormat::Raw, ImageFormat::Qcow2, ImageFormat::Iso]
            .into_iter()
            .find(|format| format.as_str() == text)
    }
}

/// A SHA-256 digest in lower-case hexadecimal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Sha256Hex(String);

impl Sha256Hex {
    /// Returns the stand-in for the digest of a file that does not exist yet.
    pub(crate) fn unknown() -> Self {
        Sha256Hex("0".repeat(64))
    }

    /// Parses 64 hexadecimal digits in either case.
    pub fn parse(text: &str) -> Option<Self> {
        (text.len() == 64 && text.bytes().all(|b| b.is_ascii_hexdigit()))
            .then(|| Sha256Hex(text.to_ascii_lowercase()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Sha256Hex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The properties of an image's file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageContent {
    pub sha256: Sha256Hex,
    pub format: ImageFormat,
    pub file_bytes: u64,
    /// The size of the disk that it holds.
    pub virtual_bytes: u64,
}

impl ImageContent {
    pub fn file_mib(&self) -> u64 {
        self.file_bytes.div_ceil(1024 * 1024)
    }

    /// Returns the size of the smallest disk that it fits on, in MiB.
    pub fn disk_mib_min(&self) -> u64 {
        self.virtual_bytes.div_ceil(1024 * 1024)
    }
}

/// An uploaded image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OsImage {
    /// Names its file on the nodes.
    pub uuid: Uuid,
    pub name: OsName,
    pub content: ImageContent,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// The digest of the file as it was sent, if the client gave it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_sha256: Option<Sha256Hex>,
    /// The only project that may use it; `None` for an image of the site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<Uuid>,
    /// `None` for an uploaded image, and for one that a release before 0.5.0 has captured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub captured_from: Option<Box<CapturedFrom>>,
}

/// The instance of whose disk an image was made, as it was then.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CapturedFrom {
    pub instance: InstanceName,
    pub uuid: Uuid,
    pub tags: Tags,
}

impl OsImage {
    /// Returns the digest of its file, which a capture does not know before its commit.
    pub fn digest(&self) -> Option<&Sha256Hex> {
        Some(&self.content.sha256).filter(|digest| **digest != Sha256Hex::unknown())
    }

    /// Whether it goes into a CD-ROM drive, instead of onto a disk.
    pub fn is_iso(&self) -> bool {
        self.content.format == ImageFormat::Iso
    }
}
