//! The lineages and checksums with which a primary can resync only what has changed.

use std::{io, net::IpAddr, os::unix::fs::MetadataExt, path::PathBuf};

use muster_core::calls::ResyncOffer;
use muster_host::{MODE_PRIVATE, error_chain, read_if_there, remove_file_durably, write_atomic};
use muster_proto::transport::DataPeer;
use uuid::Uuid;

use super::{Serving, ServingError};
use crate::disk_data::checksums::{self, Hasher};

/// The directory of the tokens, beside that of the servers.
pub(super) const LINEAGES: &str = "lineages";

impl Serving {
    /// Returns the path of a replica's random token, whose content is opaque.
    fn lineage_file(&self, copy: Uuid) -> PathBuf {
        self.state.with_file_name(LINEAGES).join(copy.to_string())
    }

    /// Returns the offer for a replica that is served, with checksums if their peer and address are given. Without an offer,
    /// the primary copies everything.
    pub(crate) fn offer(&self, copy: Uuid, checksums: Option<(&str, IpAddr)>) -> Option<ResyncOffer> {
        // A shared volume is served only once, as the target of a move.
        self.disks.of(copy).ok().filter(|volume| !volume.reference.is_shared())?;
        let warn = |error: &io::Error| tracing::warn!(%copy, error = error_chain(error), "a resync will copy everything");
        self.try_offer(copy, checksums).inspect_err(warn).ok()
    }

    fn try_offer(&self, copy: Uuid, checksums: Option<(&str, IpAddr)>) -> io::Result<ResyncOffer> {
        let volume = self.disks.of(copy).map_err(io::Error::other)?;
        let (path, file) = (self.lineage_file(copy), volume.open_read().map_err(io::Error::other)?);
        let mut token = read_if_there(&path).map_err(io::Error::other)?.unwrap_or_default();
        if token.is_empty() {
            token.extend(Uuid::new_v4().as_bytes());
            write_atomic(&path, &token, MODE_PRIVATE).map_err(io::Error::other)?;
        }
        // An administrator may have replaced the file.
        let metadata = file.metadata()?;
        if metadata.is_file() {
            token.extend(format!("{} {:?}", metadata.ino(), metadata.created().ok()).bytes());
        }
        let listen = |(peer, address)| {
            let peer = DataPeer::new(&self.certificates, peer).map_err(io::Error::other)?;
            let file = volume.open_sparse().map_err(io::Error::other)?;
            let replica = Hasher::new(file, volume.size().map_err(io::Error::other)?);
            self.runtime.block_on(checksums::offer(replica, address, peer))
        };
        Ok(ResyncOffer {
            lineage: Uuid::new_v5(&copy, &token),
            checksum_port: checksums.map(listen).transpose()?,
        })
    }

    /// Lists the volumes that have a lineage.
    pub(crate) fn with_lineage(&self) -> io::Result<Vec<Uuid>> {
        let names = super::names(&self.state.with_file_name(LINEAGES))?;
        Ok(names.iter().filter_map(|name| super::file_uuid(name)).collect())
    }

    /// Ends a volume's lineage, before anything but a mirror writes to it.
    pub(super) fn end_lineage(&self, copy: Uuid) -> Result<(), ServingError> {
        let path = self.lineage_file(copy);
        if path.exists() {
            remove_file_durably(&path)?;
        }
        Ok(())
    }
}
