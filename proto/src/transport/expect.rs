//! A client's verification of the server's identity. Only the certificate counts, not the address.
use std::{
    collections::BTreeSet,
    sync::{Arc, RwLock},
};

use muster_host::{lock_read, lock_write};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor,
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
    sign::SingleCertAndKey,
    version::TLS13,
};
use uuid::Uuid;

use super::{
    identity::{Fingerprint, Identity, IdentityError, IdentityKind},
    tls::{ALPN, Material, TlsState, crypto_provider, holds_key, only_tls13, refusal},
};

/// The fingerprints by which a node is accepted: the current certificate, and the next one until it is confirmed.
/// Clones share the set, so that a channel's later reconnects see what changed.
#[derive(Debug, Clone, Default)]
pub struct Pins(Arc<RwLock<BTreeSet<Fingerprint>>>);

impl Pins {
    /// A set of accepted fingerprints.
    pub fn new(fingerprints: impl IntoIterator<Item = Fingerprint>) -> Self {
        Self(Arc::new(RwLock::new(fingerprints.into_iter().collect())))
    }

    /// Accepts these and no others, from the next connection on.
    pub fn replace(&self, fingerprints: impl IntoIterator<Item = Fingerprint>) {
        *lock_write(&self.0) = fingerprints.into_iter().collect();
    }

    /// Whether the fingerprint is accepted.
    pub fn contains(&self, fingerprint: &Fingerprint) -> bool {
        lock_read(&self.0).contains(fingerprint)
    }
}

/// The identity that the server must have.
#[derive(Debug, Clone)]
pub enum ExpectedPeer {
    /// This node, with one of these certificates, whoever signed it and whenever.
    Node {
        /// The node.
        node: Uuid,
        /// Its certificates.
        accepted: Pins,
    },
    /// A master of this cluster, by a CA that is believed.
    Master {
        /// The cluster.
        cluster: Uuid,
    },
    /// The master daemon that holds this key, whoever signed its certificate and whenever.
    Key {
        /// The fingerprint of the key.
        key: Fingerprint,
    },
    /// The master of the cluster whose CA has this digest: all that a host knows that is about to enrol.
    CaDigest {
        /// SHA-256 of the CA's certificate.
        digest: Fingerprint,
    },
    /// A master whose certificate one of these CAs has signed.
    SignedMaster { roots: Arc<RootCertStore> },
}

/// Why the server is not the one expected.
#[derive(Debug, thiserror::Error)]
enum Unexpected {
    #[error("the server is {found}, not node {node}")]
    NotNode { node: Uuid, found: Identity },
    #[error("the server is {found}, not a master of cluster {cluster}")]
    NotMaster { cluster: Uuid, found: Identity },
    #[error("the server is {found}, not a master")]
    NotAnyMaster { found: Identity },
    #[error("the server is not the master daemon with the key {key}")]
    Key { key: Fingerprint },
    #[error("the certificate {fingerprint} of node {node} is not accepted, or is no longer accepted")]
    Fingerprint { node: Uuid, fingerprint: Fingerprint },
    #[error("the server's CA is not the CA in the token (digest {digest})")]
    CaDigest { digest: Fingerprint },
    #[error(transparent)]
    Identity(IdentityError),
}

/// A client's TLS credentials and the server that it expects. Read anew for each connection.
#[derive(Debug, Clone)]
pub struct ClientTls {
    own: Option<TlsState>,
    expect: ExpectedPeer,
}

impl ClientTls {
    /// A client with a certificate.
    pub fn new(own: &TlsState, expect: ExpectedPeer) -> Self {
        Self { own: Some(own.clone()), expect }
    }

    /// A host that is about to enrol: no certificate yet, and only the CA's digest to go by.
    pub fn enrolment(digest: Fingerprint) -> Self {
        Self { own: None, expect: ExpectedPeer::CaDigest { digest } }
    }

    /// Returns the settings of a client that has a token in place of a certificate; `None` if the text has no CA.
    pub fn without_certificate(ca_pem: &str) -> Option<Self> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(
            pem::parse_many(ca_pem).ok()?.into_iter().map(|it| it.into_contents().into()),
        );
        (!roots.is_empty())
            .then(|| Self { own: None, expect: ExpectedPeer::SignedMaster { roots: roots.into() } })
    }

    /// For one connection.
    pub fn config(&self) -> Arc<ClientConfig> {
        let material = self.own.as_ref().map(TlsState::material);
        let roots = material.as_ref().map(|material| material.roots.clone());
        let verifier = ServerVerifier { roots, expect: self.expect.clone() };
        let builder = ClientConfig::builder_with_provider(crypto_provider())
            .with_protocol_versions(&[&TLS13])
            .expect("the provider's suites include TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match material.as_deref() {
            Some(Material { key, .. }) => {
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key.clone())))
            }
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![ALPN.to_vec()];
        config.resumption = Resumption::disabled();
        Arc::new(config)
    }
}

#[derive(Debug)]
struct ServerVerifier {
    roots: Option<Arc<RootCertStore>>,
    expect: ExpectedPeer,
}

impl ServerVerifier {
    /// The CAs that must have signed the server's certificate: our own cluster's, or during enrolment the one in the server's
    /// chain with the right digest. None where the certificate or its key is known.
    fn anchor(
        &self,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<Option<Arc<RootCertStore>>, rustls::Error> {
        match &self.expect {
            ExpectedPeer::Node { .. } | ExpectedPeer::Key { .. } => Ok(None),
            ExpectedPeer::Master { .. } => match &self.roots {
                Some(roots) => Ok(Some(roots.clone())),
                None => Err(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)),
            },
            ExpectedPeer::SignedMaster { roots } => Ok(Some(roots.clone())),
            ExpectedPeer::CaDigest { digest } => {
                let ca = intermediates.iter().find(|certificate| Fingerprint::of(certificate) == *digest);
                let ca = ca.ok_or_else(|| refusal(Unexpected::CaDigest { digest: *digest }))?;
                let mut roots = RootCertStore::empty();
                roots.add(ca.clone().into_owned())?;
                Ok(Some(Arc::new(roots)))
            }
        }
    }

    fn check(&self, certificate: &CertificateDer<'_>) -> Result<(), Unexpected> {
        let found = Identity::from_certificate(certificate);
        let fingerprint = Fingerprint::of(certificate);
        match &self.expect {
            ExpectedPeer::Node { node, accepted } => match found {
                Ok(Identity { kind: IdentityKind::Node { node: found }, .. }) if found == *node => {
                    let known = accepted.contains(&fingerprint);
                    known.then_some(()).ok_or(Unexpected::Fingerprint { node: *node, fingerprint })
                }
                Ok(found) => Err(Unexpected::NotNode { node: *node, found }),
                Err(error) => Err(Unexpected::Identity(error)),
            },
            ExpectedPeer::Master { cluster } => match found {
                Ok(Identity { cluster: found, kind: IdentityKind::Master { .. } }) if found == *cluster => {
                    Ok(())
                }
                Ok(found) => Err(Unexpected::NotMaster { cluster: *cluster, found }),
                Err(error) => Err(Unexpected::Identity(error)),
            },
            ExpectedPeer::Key { key } => match (found, Fingerprint::of_key(certificate)) {
                (Ok(Identity { kind: IdentityKind::Master { .. }, .. }), Ok(found)) if found == *key => {
                    Ok(())
                }
                (Ok(_), Ok(_)) => Err(Unexpected::Key { key: *key }),
                (Err(error), _) | (_, Err(error)) => Err(Unexpected::Identity(error)),
            },
            ExpectedPeer::CaDigest { .. } | ExpectedPeer::SignedMaster { .. } => match found {
                Ok(Identity { kind: IdentityKind::Master { .. }, .. }) => Ok(()),
                Ok(found) => Err(Unexpected::NotAnyMaster { found }),
                Err(error) => Err(Unexpected::Identity(error)),
            },
        }
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(anchor) = self.anchor(intermediates)? {
            let parsed = ParsedCertificate::try_from(end_entity)?;
            let algorithms = crypto_provider().signature_verification_algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&parsed, &anchor, intermediates, now, algorithms)?;
        }
        self.check(end_entity).map_err(refusal)?;
        Ok(ServerCertVerified::assertion())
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
