//! A daemon's certificate and key, its cluster's CA, and the rustls configuration built from them. TLS 1.3 only.
//!
//! Sessions are never resumed, because a resumed session would skip the check of the peer's certificate.
use std::{
    path::Path,
    sync::{Arc, LazyLock, RwLock},
};

use muster_core::names::NodeName;
use muster_host::{PEM_BYTES_MAX, UserFile, UserFileError, lock_read, lock_write};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, OtherError, RootCertStore, ServerConfig,
    SignatureScheme,
    client::danger::HandshakeSignatureValid,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, PrivateKeyDer, UnixTime, pem::PemObject},
    server::{
        NoServerSessionStorage,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::{CertifiedKey, SingleCertAndKey},
    version::TLS13,
};

use super::{
    identity::{Fingerprint, Identity, IdentityError},
    pki::{PkiError, PrivateKeyPem, Validity},
};

/// The only application protocol.
pub(crate) const ALPN: &[u8] = b"h2";

/// The one cryptography provider. Never taken from the process default, which another library could set.
pub fn crypto_provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> =
        LazyLock::new(|| Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    PROVIDER.clone()
}

/// The reason why a certificate, key and CA cannot be used together.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file can't be read.
    #[error(transparent)]
    File(#[from] UserFileError),
    /// The text is not a PEM file of this kind.
    #[error("cannot read the {what}")]
    Pem {
        /// What was being read.
        what: &'static str,
        /// The cause.
        #[source]
        source: rustls::pki_types::pem::Error,
    },
    /// The certificate names nobody in a cluster.
    #[error("cannot use the certificate")]
    Identity(#[from] IdentityError),
    /// The certificate's dates can't be read.
    #[error("cannot use the certificate")]
    Validity(#[source] PkiError),
    /// The data certificate is another node's.
    #[error("the data certificate is for {found:?}, not for {expected}")]
    DataName {
        /// In the certificate.
        found: String,
        /// Whom it must be for.
        expected: NodeName,
    },
    /// Key and certificate do not belong together, or one is not usable.
    #[error("the private key does not match the certificate")]
    Key(#[source] rustls::Error),
    /// The CA certificate is not usable as a trust anchor.
    #[error("cannot use the CA certificate")]
    Ca(#[source] rustls::Error),
    /// There is no CA certificate in the text.
    #[error("there is no CA certificate")]
    NoCa,
}

/// A daemon's or client's TLS material. Cheap to clone; clones see a replacement, which applies to the next connection.
#[derive(Clone, Debug)]
pub struct TlsState {
    current: Arc<RwLock<Arc<Material>>>,
}

#[derive(Debug)]
pub(crate) struct Material {
    identity: Identity,
    fingerprint: Fingerprint,
    key_fingerprint: Fingerprint,
    validity: Validity,
    pub(crate) roots: Arc<RootCertStore>,
    pub(crate) key: Arc<CertifiedKey>,
    server: Arc<ServerConfig>,
}

impl TlsState {
    /// Takes certificates and key in PEM. Of several CAs all are believed, and the first has signed the certificate. Dates are
    /// not checked: a daemon with an expired certificate must start.
    pub fn new(ca_pem: &str, certificate_pem: &str, key: &PrivateKeyPem) -> Result<Self, TlsError> {
        let material = Material::new(ca_pem, certificate_pem, key)?;
        Ok(Self { current: Arc::new(RwLock::new(Arc::new(material))) })
    }

    /// Reads the three files.
    pub fn load(ca: &Path, certificate: &Path, key: &Path) -> Result<Self, TlsError> {
        let read = |path| UserFile::read(path, PEM_BYTES_MAX);
        Self::new(
            read(ca)?.text(),
            read(certificate)?.text(),
            &PrivateKeyPem::new(read(key)?.text().to_owned()),
        )
    }

    /// Uses another certificate and key from the next connection on; on an error nothing changes.
    pub fn replace(&self, ca_pem: &str, certificate_pem: &str, key: &PrivateKeyPem) -> Result<(), TlsError> {
        let material = Arc::new(Material::new(ca_pem, certificate_pem, key)?);
        *lock_write(&self.current) = material;
        Ok(())
    }

    /// Who the certificate stands for.
    pub fn identity(&self) -> Identity {
        self.material().identity.clone()
    }

    /// The certificate's fingerprint.
    pub fn fingerprint(&self) -> Fingerprint {
        self.material().fingerprint
    }

    /// The fingerprint of the key.
    pub fn key_fingerprint(&self) -> Fingerprint {
        self.material().key_fingerprint
    }

    /// From when to when the certificate is valid.
    pub fn validity(&self) -> Validity {
        self.material().validity
    }

    pub(crate) fn server_config(&self) -> Arc<ServerConfig> {
        self.material().server.clone()
    }

    pub(crate) fn material(&self) -> Arc<Material> {
        lock_read(&self.current).clone()
    }
}

impl Material {
    fn new(ca_pem: &str, certificate_pem: &str, key: &PrivateKeyPem) -> Result<Self, TlsError> {
        let pem = |what| move |source| TlsError::Pem { what, source };
        let authorities = CertificateDer::pem_slice_iter(ca_pem.as_bytes()).collect::<Result<Vec<_>, _>>();
        let authorities = authorities.map_err(pem("CA certificate"))?;
        let certificate =
            CertificateDer::from_pem_slice(certificate_pem.as_bytes()).map_err(pem("certificate"))?;
        let key = PrivateKeyDer::from_pem_slice(key.as_str().as_bytes()).map_err(pem("private key"))?;
        let identity = Identity::from_certificate(&certificate)?;
        let fingerprint = Fingerprint::of(&certificate);
        let key_fingerprint = Fingerprint::of_key(&certificate)?;
        let validity = Validity::of(&certificate).map_err(TlsError::Validity)?;

        let mut roots = RootCertStore::empty();
        authorities.iter().try_for_each(|ca| roots.add(ca.clone())).map_err(TlsError::Ca)?;
        let roots = Arc::new(roots);
        let ca = authorities.into_iter().next().ok_or(TlsError::NoCa)?;
        // The CA is sent along, so that a host that only knows its digest can check the chain.
        let key =
            CertifiedKey::from_der(vec![certificate, ca], key, &crypto_provider()).map_err(TlsError::Key)?;
        let key = Arc::new(key);
        let server = Arc::new(server_config(&key));
        Ok(Self { identity, fingerprint, key_fingerprint, validity, roots, key, server })
    }
}

fn server_config(key: &Arc<CertifiedKey>) -> ServerConfig {
    let mut config = ServerConfig::builder_with_provider(crypto_provider())
        .with_protocol_versions(&[&TLS13])
        .expect("the provider's suites include TLS 1.3")
        .with_client_cert_verifier(Arc::new(AnyMember))
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(key.clone())));
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config
}

/// Lets everybody through whose certificate names a member, or who has none. Who has signed it is not looked at: at each
/// request the gate asks whether this very certificate, or its key, is accepted.
#[derive(Debug)]
struct AnyMember;

impl ClientCertVerifier for AnyMember {
    fn client_auth_mandatory(&self) -> bool {
        // A host that is about to enrol has no certificate; the roles table refuses it everything else.
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        Identity::from_certificate(end_entity).map_err(refusal)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(only_tls13())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        holds_key(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        crypto_provider().signature_verification_algorithms.supported_schemes()
    }
}

/// Whether the other side holds the key of the certificate that it shows.
pub(crate) fn holds_key(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, rustls::Error> {
    let algorithms = &crypto_provider().signature_verification_algorithms;
    rustls::crypto::verify_tls13_signature(message, certificate, signature, algorithms)
}

pub(crate) fn only_tls13() -> rustls::Error {
    rustls::Error::General("only TLS 1.3 is supported".to_owned())
}

/// A certificate refused for a reason of our own.
pub(crate) fn refusal(reason: impl std::error::Error + Send + Sync + 'static) -> rustls::Error {
    rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(reason))))
}
