//! Reads the file or URL of `gnt-os add` into the messages of an upload.

use std::{fs::File, io::Read};

use muster_client::{digest_check::DigestCheck, sums::Digest};
use muster_core::ovf::Algorithm;
use muster_proto::v1::UploadImageRequest;
use percent_encoding::percent_decode_str;
use tokio::sync::mpsc;

use super::{download, upload};

/// A local path or a URL.
#[derive(Debug, Clone)]
pub(super) struct Source(pub(super) String);

impl Source {
    fn is_url(&self) -> bool {
        self.0.split_once("://").is_some_and(|(scheme, _)| !scheme.contains('/'))
    }

    /// Returns the name for messages.
    pub(super) fn shown(&self) -> String {
        if self.is_url() { download::shown(&self.0) } else { self.0.clone() }
    }

    /// Returns the last part of the path, under which a sums file lists it.
    pub(super) fn file_name(&self) -> String {
        let last = |path: &str| path.rsplit('/').next().unwrap_or_default().to_owned();
        if self.is_url() {
            return percent_decode_str(&last(&self.shown())).decode_utf8_lossy().into_owned();
        }
        last(&self.0)
    }

    pub(super) fn open(&self) -> Result<(Box<dyn Read>, Option<u64>), String> {
        if self.is_url() {
            return download::open(&self.0);
        }
        let file = File::open(&self.0).map_err(|error| error.to_string())?;
        let length = file.metadata().ok().filter(std::fs::Metadata::is_file).map(|metadata| metadata.len());
        Ok((Box::new(file), length))
    }

    /// Opens and sends it. Blocks.
    pub(super) fn send(
        &self,
        parts: &mpsc::Sender<UploadImageRequest>,
        sha512: Option<Digest>,
    ) -> Result<(), String> {
        let action = if self.is_url() { "the download broke off" } else { "reading failed" };
        let check = sha512.map(|digest| DigestCheck::new(Algorithm::Sha512, digest.hex()));
        upload::send(parts, self.open()?, check, action)
    }
}
