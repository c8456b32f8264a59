//! The server certificate: the site's own, or a self-signed one that is created when the site has provided nothing.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use muster_host::{
    FileError, MODE_PRIVATE, PEM_BYTES_MAX, UserFile, UserFileError, failed, make_private_dir, write_atomic,
};
use rcgen::{CertificateParams, KeyPair};
use rustls::{
    ServerConfig,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    sign::{CertifiedKey, SingleCertAndKey},
};
use time::{Duration, OffsetDateTime};

const CERTIFICATE: &str = "cert.pem";
const KEY: &str = "key.pem";
/// Clients that know it would have to be told of a new one.
const LIFETIME: Duration = Duration::days(3650);

/// A certificate that cannot be served.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CertificateError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Read(#[from] UserFileError),
    #[error("cannot create a certificate")]
    Make(#[from] rcgen::Error),
    #[error("{} is not a valid PEM file", .path.display())]
    Pem { path: PathBuf, source: rustls::pki_types::pem::Error },
    #[error(
        "neither {CERTIFICATE} nor {KEY} in {} contains {what}; add it, or move both files away and restart to get a self-signed certificate",
        .directory.display()
    )]
    Missing { directory: PathBuf, what: &'static str },
    #[error("cannot use the private key in {}; it must be RSA with 2048 to 4096 bits, ECDSA or Ed25519", .path.display())]
    Key { path: PathBuf, source: rustls::Error },
    #[error("the private key in {} does not match the certificate; the server certificate must be the first in its file", .0.display())]
    Mismatch(PathBuf),
    #[error("cannot set up TLS")]
    Tls(#[from] rustls::Error),
}

/// A certificate chain, and the TLS configuration that serves it.
pub(crate) struct Certificate {
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) tls: Arc<ServerConfig>,
}

/// Loads the certificate and its key, which are created only if neither file exists.
pub(crate) fn load(directory: &Path) -> Result<Certificate, CertificateError> {
    let paths = [directory.join(CERTIFICATE), directory.join(KEY)];
    if !exists(&paths[0])? && !exists(&paths[1])? {
        make_private_dir(directory)?;
        create(&paths[0], &paths[1])?;
    }
    read(directory)
}

/// Reads the certificate and its key. Either file may hold both.
pub(crate) fn read(directory: &Path) -> Result<Certificate, CertificateError> {
    let paths = [directory.join(CERTIFICATE), directory.join(KEY)];
    let (mut chain, mut keys) = (Vec::new(), Vec::new());
    for path in &paths {
        if !exists(path)? {
            continue;
        }
        let file = UserFile::read(path, PEM_BYTES_MAX)?;
        if chain.is_empty() {
            chain = sections(path, &file)?;
        }
        keys.extend(sections::<PrivateKeyDer<'static>>(path, &file)?.into_iter().map(|key| (path, key)));
    }
    let missing = |what| CertificateError::Missing { directory: directory.to_owned(), what };
    if chain.is_empty() {
        return Err(missing("a certificate in PEM format"));
    }
    let provider = muster_proto::transport::crypto_provider();
    let mut certified = Err(missing("an unencrypted private key in PEM format"));
    // A site that replaces the certificate by a combined file leaves the old key beside it.
    for (path, key) in keys {
        certified = certified.or_else(|_| certify(&provider, &chain, path, key));
    }
    let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let resolver = Arc::new(SingleCertAndKey::from(certified?));
    Ok(Certificate { chain, tls: Arc::new(builder.with_no_client_auth().with_cert_resolver(resolver)) })
}

/// Whether anything has this name, even a link whose target is missing.
fn exists(path: &Path) -> Result<bool, FileError> {
    match path.symlink_metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        found => found.map(|_| true).map_err(failed("check for", path)),
    }
}

fn sections<T: PemObject>(path: &Path, file: &UserFile) -> Result<Vec<T>, CertificateError> {
    let sections = T::pem_slice_iter(file.text().as_bytes()).collect::<Result<_, _>>();
    sections.map_err(|source| CertificateError::Pem { path: path.to_owned(), source })
}

/// Pairs a key with the chain. The library's own check cannot parse X.509 version 1, which Ganeti generates, so this one looks for
/// the encoded public key in the certificate.
fn certify(
    provider: &CryptoProvider,
    chain: &[CertificateDer<'static>],
    path: &Path,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, CertificateError> {
    let key = provider.key_provider.load_private_key(key);
    let key = key.map_err(|source| CertificateError::Key { path: path.to_owned(), source })?;
    let is_in = |public: &[u8], leaf: &[u8]| leaf.windows(public.len()).any(|part| part == public);
    if key.public_key().zip(chain.first()).is_some_and(|(public, leaf)| !is_in(&public, leaf)) {
        return Err(CertificateError::Mismatch(path.to_owned()));
    }
    Ok(CertifiedKey::new(chain.to_vec(), key))
}

pub(crate) fn host_name() -> Result<String, FileError> {
    let path = Path::new("/proc/sys/kernel/hostname");
    Ok(fs::read_to_string(path).map_err(failed("read", path))?.trim().to_owned())
}

/// Creates both files. The key is in the certificate's file until it has its own, so a crash at any point leaves a usable pair.
fn create(certificate: &Path, key: &Path) -> Result<(), CertificateError> {
    let mut wanted = CertificateParams::new(vec![host_name()?, "localhost".to_owned()])?;
    let now = OffsetDateTime::now_utc();
    (wanted.not_before, wanted.not_after) = (now - Duration::days(1), now + LIFETIME);
    let pair = KeyPair::generate()?;
    let (public, private) = (wanted.self_signed(&pair)?.pem(), pair.serialize_pem());
    write_atomic(certificate, format!("{public}{private}").as_bytes(), MODE_PRIVATE)?;
    write_atomic(key, private.as_bytes(), MODE_PRIVATE)?;
    write_atomic(certificate, public.as_bytes(), MODE_PRIVATE)?;
    tracing::info!(certificate = %certificate.display(), "created a self-signed certificate");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair() -> (String, String) {
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        (made.cert.pem(), made.signing_key.serialize_pem())
    }

    /// Loads these files, and checks that none of them was changed and none was added.
    fn load_unchanged(files: &[(&str, &str)]) -> Result<(), String> {
        let folder = tempfile::tempdir().unwrap();
        files.iter().for_each(|(name, text)| fs::write(folder.path().join(name), text).unwrap());
        let loaded = load(folder.path()).map(drop).map_err(|error| error.to_string());
        for (name, text) in files {
            assert_eq!(fs::read_to_string(folder.path().join(name)).unwrap(), *text);
        }
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), files.len());
        loaded
    }

    #[test]
    fn the_sites_files_are_served_or_refused_but_never_replaced() {
        let ((certificate, key), (_, other_key)) = (pair(), pair());
        let combined = format!("\u{feff}{key}{certificate}").replace('\n', "\r\n");
        load_unchanged(&[(CERTIFICATE, &certificate), (KEY, &key)]).unwrap();
        load_unchanged(&[(CERTIFICATE, &combined)]).unwrap();
        load_unchanged(&[(KEY, &combined)]).unwrap();
        load_unchanged(&[(CERTIFICATE, &combined), (KEY, &other_key)]).unwrap();
        for (files, why) in [
            (&[(CERTIFICATE, &*certificate)][..], "contains an unencrypted private key"),
            (&[(KEY, &*key)], "contains a certificate"),
            (&[(CERTIFICATE, &*certificate), (KEY, &*other_key)], "does not match the certificate"),
        ] {
            let error = load_unchanged(files).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn files_are_created_only_in_place_of_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let link = folder.path().join(CERTIFICATE);
        std::os::unix::fs::symlink("/nonexistent/cert.pem", &link).unwrap();
        assert!(load(folder.path()).is_err() && link.is_symlink());
        fs::remove_file(&link).unwrap();
        load(folder.path()).unwrap();
        assert!(!fs::read_to_string(&link).unwrap().contains("PRIVATE KEY"));
        load(folder.path()).unwrap();
    }
}
