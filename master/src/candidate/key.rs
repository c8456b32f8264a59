//! This daemon's own key, which identifies it to the other master candidates and identifies its host to clients.

use std::{net::IpAddr, path::Path};

use muster_host::{FileError, read_text};
use muster_proto::transport::{
    Ca, Fingerprint, Identity, LEAF_LIFETIME, PkiError, PrivateKeyPem, TlsError, TlsState, csr_of,
    key_fingerprint, new_key_and_csr,
};
use uuid::Uuid;

use crate::pki::cluster_keys::moment;

/// The file in the master's directory.
pub(super) const FILE: &str = "member.key";

/// An error in loading or creating this daemon's key.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OwnKeyError {
    /// The file can't be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// The library refused it.
    #[error("cannot use this daemon's key")]
    Pki(#[from] PkiError),
    /// The certificate is not usable.
    #[error("cannot use this daemon's certificate")]
    Tls(#[from] TlsError),
}

/// This daemon's private key.
pub(crate) struct OwnKey {
    key: PrivateKeyPem,
    pub(crate) fingerprint: Fingerprint,
    /// By a CA that is thrown away: the other candidates look at the key alone.
    pub(crate) tls: TlsState,
}

impl OwnKey {
    /// Reads the key, or makes one that is not on the disk yet.
    pub(crate) fn load(directory: &Path, now_ms: u64) -> Result<Self, OwnKeyError> {
        let path = directory.join(FILE);
        let there = path.try_exists().map_err(muster_host::failed("check for", &path))?;
        let key = if there { PrivateKeyPem::new(read_text(&path)?) } else { new_key_and_csr("master")?.0 };
        let (ca, nobody) =
            (Ca::create(Uuid::nil(), moment(now_ms))?, Identity::master(Uuid::nil(), Uuid::nil()));
        let certificate = ca.sign_at(&csr_of(&key)?, &nobody, None, moment(now_ms), LEAF_LIFETIME)?;
        let tls = TlsState::new(&ca.certificate_pem(), &certificate.pem, &key)?;
        Ok(Self { fingerprint: key_fingerprint(&key)?, key, tls })
    }

    pub(crate) fn save(&self, directory: &Path) -> Result<(), FileError> {
        self.key.save(&directory.join(FILE))
    }

    /// Has the port show a certificate for this key by which clients know the cluster's master daemons.
    pub(crate) fn certify(
        &self,
        port: &TlsState,
        ca: &Ca,
        identity: &Identity,
        address: Option<IpAddr>,
        now_ms: u64,
    ) -> Result<(), OwnKeyError> {
        let signed = ca.sign_at(&csr_of(&self.key)?, identity, address, moment(now_ms), LEAF_LIFETIME)?;
        Ok(port.replace(&ca.certificate_pem(), &signed.pem, &self.key)?)
    }
}
