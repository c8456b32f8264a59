//! Reads the file or URL of `gnt-os add` into the messages of an upload.

use std::{
    fs::File,
    io::{self, Read},
};

use muster_client::sums::Digest;
use muster_proto::v1::{FileChunk, FileEnd, UploadImageRequest, upload_image_request::Part};
use percent_encoding::percent_decode_str;
use tokio::sync::mpsc;

use super::{digests::Sha512Check, download, meter::Meter};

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

    /// Sends all chunks, and the end if the digest is right. Stops without an error if the master ends the upload. Blocks.
    pub(super) fn send(
        &self,
        parts: &mpsc::Sender<UploadImageRequest>,
        sha512: Option<Digest>,
    ) -> Result<(), String> {
        let send = |part| parts.blocking_send(UploadImageRequest { part: Some(part) }).is_ok();
        let (mut reader, total) = self.open()?;
        let mut meter = Meter::start(total);
        let (mut done, mut check) = (0, sha512.map(Sha512Check::new));
        let stopped = |done: u64, cause: &dyn ToString| {
            let (of, cause) =
                (total.map(|total| format!(" of {total}")).unwrap_or_default(), cause.to_string());
            let action = if self.is_url() { "the download broke off" } else { "reading failed" };
            format!("{action} after {done}{of} bytes: {cause}")
        };
        while let Some(chunk) = FileChunk::read(&mut reader).map_err(|error| stopped(done, &error))? {
            done += chunk.file_bytes();
            if let Some(check) = &mut check {
                check.update(&chunk);
            }
            if !send(Part::Chunk(chunk)) {
                return Ok(());
            }
            meter.advance(done);
        }
        if total.is_some_and(|total| done < total) {
            return Err(stopped(done, &io::Error::from(io::ErrorKind::UnexpectedEof)));
        }
        check.map_or(Ok(()), Sha512Check::finish)?;
        meter.finish(done);
        send(Part::End(FileEnd { file_bytes: done }));
        Ok(())
    }
}
