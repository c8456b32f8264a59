//! The digests that the file of `gnt-os add` must have.
//!
//! The node verifies SHA-256, which it computes anyway. SHA-512 is verified here.

use std::{io::Read, path::Path};

use muster_client::sums::{self, Algorithm, Digest};
use muster_host::{UserFile, error_chain};
use tokio::sync::oneshot;

use super::source::Source;
use crate::args::ImageChecks;

/// Room for tens of thousands of entries.
const SUMS_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// The digests from the command line or from a sums file.
pub(super) struct Expected {
    pub(super) sha256: Option<Digest>,
    pub(super) sha512: Option<Digest>,
}

impl Expected {
    /// Reads the sums file, if there is one.
    pub(super) async fn resolve(checks: ImageChecks, image: &Source) -> Result<Self, String> {
        let Some(sums) = checks.sums.map(Source) else {
            return Ok(Expected { sha256: checks.sha256, sha512: checks.sha512 });
        };
        let (shown, name, (report, reported)) = (sums.shown(), image.file_name(), oneshot::channel());
        // A plain thread, because the runtime would wait for a blocked read at exit.
        let reader = std::thread::Builder::new().spawn(move || drop(report.send(listed(&sums, &name))));
        reader.map_err(|error| error.to_string())?;
        let listed = reported.await.unwrap_or_else(|error| Err(error.to_string()));
        let listed = listed.map_err(|why| format!("cannot use the sums file {shown}: {why}"))?;
        let of = |algorithm| listed.iter().find(|digest| digest.algorithm() == algorithm).cloned();
        Ok(Expected { sha256: of(Algorithm::Sha256), sha512: of(Algorithm::Sha512) })
    }
}

/// Returns the digests that a sums file has for a name. Blocks.
fn listed(sums: &Source, name: &str) -> Result<Vec<Digest>, String> {
    let (mut reader, mut bytes) = (sums.open()?.0.take(SUMS_BYTES_MAX + 1), Vec::new());
    reader.read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    if reader.limit() == 0 {
        return Err(format!("it is larger than the limit of {SUMS_BYTES_MAX} bytes"));
    }
    let file = UserFile::decode(Path::new(&sums.file_name()), bytes).map_err(|error| error_chain(&error))?;
    sums::digests_of(file.text(), name).map_err(|error| error.to_string())
}
