//! The cluster's certificate authority, and the generation of keys and signing requests.
//!
//! Only the public key is taken from a signing request. The signer alone decides the certificate's contents.
use std::{net::IpAddr, path::Path};

use muster_host::{FileError, MODE_PRIVATE, write_atomic};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData,
    SanType, SerialNumber,
};
use rustls::pki_types::{CertificateDer, CertificateSigningRequestDer, pem::PemObject};
use time::{Duration, OffsetDateTime};
use uuid::Uuid;
use x509_parser::{certification_request::X509CertificationRequest, prelude::FromDer};

use super::{
    identity::{Fingerprint, Identity, MASTER_DNS_NAME},
    tls::crypto_provider,
};
use crate::v1;

/// How long a CA lives.
pub const CA_LIFETIME: Duration = Duration::days(3650);
/// How long a certificate of a daemon or client lives.
pub const LEAF_LIFETIME: Duration = Duration::days(365);
/// Certificates start this long before they are made, so that a host whose clock is behind accepts them, and one whose clock
/// was ahead at its start.
pub const START_EARLIER: Duration = Duration::days(1);
/// A signing request by us has about 250 bytes; more than this isn't worth parsing.
pub const CSR_BYTES_MAX: usize = 8 * 1024;

/// The library refused to make a certificate.
pub(super) fn make(source: rcgen::Error) -> PkiError {
    PkiError::Make { what: "certificate", source }
}

/// An error in creating or reading a key or certificate.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PkiError {
    /// The text is not a certificate.
    #[error("cannot read the CA certificate")]
    CaCertificate,
    /// The text is not a private key.
    #[error("cannot read the private key")]
    Key(#[source] rcgen::Error),
    /// Certificate and key do not belong together.
    #[error("the CA's private key does not match its certificate")]
    KeyMismatch,
    /// The request is damaged, or its signature was made with another key.
    #[error("the signing request is not valid")]
    Request(#[source] rcgen::Error),
    /// The request is longer than [`CSR_BYTES_MAX`].
    #[error("the signing request has {0} bytes; the limit is {CSR_BYTES_MAX}")]
    RequestTooLong(usize),
    /// The request's key is not ECDSA P-256.
    #[error("the signing request's key is not an ECDSA P-256 key")]
    RequestKeyType,
    /// A certificate can't be parsed.
    #[error("cannot read the certificate")]
    Certificate,
    /// The library refused to make it.
    #[error("could not create the {what}")]
    Make {
        /// What was being made.
        what: &'static str,
        /// The cause.
        #[source]
        source: rcgen::Error,
    },
    /// A client that checks names would take the certificate's holder for a master.
    #[error("a data certificate cannot have the name {MASTER_DNS_NAME}, which is reserved for masters")]
    ReservedName,
    /// The system's random numbers failed.
    #[error("cannot generate a random serial number")]
    Random,
}

/// A private key in PEM. It never leaves the host that made it.
#[derive(Clone)]
pub struct PrivateKeyPem(String);

impl PrivateKeyPem {
    /// Wraps a key read from a file.
    pub fn new(pem: String) -> Self {
        Self(pem)
    }

    /// The text, to be stored.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Stores the key, mode 0600.
    pub fn save(&self, path: &Path) -> Result<(), FileError> {
        write_atomic(path, self.0.as_bytes(), MODE_PRIVATE)
    }
}

impl std::fmt::Debug for PrivateKeyPem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PrivateKeyPem(..)")
    }
}

/// Makes a new key and a signing request for it, in DER. The name is a remark for whoever looks at the request.
pub fn new_key_and_csr(name: &str) -> Result<(PrivateKeyPem, Vec<u8>), PkiError> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(make)?;
    let request = request(&key, name)?;
    Ok((PrivateKeyPem(key.serialize_pem()), request))
}

/// Makes a signing request for a key, in DER.
pub fn csr_of(key: &PrivateKeyPem) -> Result<Vec<u8>, PkiError> {
    request(&KeyPair::from_pem(key.as_str()).map_err(PkiError::Key)?, "")
}

/// The fingerprint of a key's public half, as [`Fingerprint::of_key`] finds it in certificates.
pub fn key_fingerprint(key: &PrivateKeyPem) -> Result<Fingerprint, PkiError> {
    let key = KeyPair::from_pem(key.as_str()).map_err(PkiError::Key)?;
    Ok(Fingerprint::of(&key.subject_public_key_info()))
}

/// The same of the key in a certificate in PEM.
pub fn certificate_key_fingerprint(pem: &str) -> Result<Fingerprint, PkiError> {
    let der = CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| PkiError::Certificate)?;
    Fingerprint::of_key(&der).map_err(|_| PkiError::Certificate)
}

/// The same of the key in a signing request in DER.
pub fn csr_key_fingerprint(csr_der: &[u8]) -> Result<Fingerprint, PkiError> {
    let (_, request) = X509CertificationRequest::from_der(csr_der).map_err(|_| PkiError::Certificate)?;
    Ok(Fingerprint::of(request.certification_request_info.subject_pki.raw))
}

fn request(key: &KeyPair, name: &str) -> Result<Vec<u8>, PkiError> {
    let make = |source| PkiError::Make { what: "signing request", source };
    let mut params = CertificateParams::default();
    params.distinguished_name = common_name(name);
    Ok(params.serialize_request(key).map_err(make)?.der().to_vec())
}

/// A certificate made by a [`Ca`].
#[derive(Debug, Clone)]
pub struct Signed {
    /// The certificate.
    pub pem: String,
    /// The certificate in DER.
    pub der: Vec<u8>,
    /// The certificate's fingerprint.
    pub fingerprint: Fingerprint,
    /// Start and end of its validity.
    pub validity: Validity,
}

/// The start of a CA's common name; the cluster's UUID follows.
const CA_NAME: &str = "muster CA";

/// Whether a PEM text holds nothing but certificates that name a CA of this cluster. Their signatures are not checked.
pub fn is_ca_of(text: &str, cluster: &str) -> bool {
    let name = format!("CN={CA_NAME} {cluster}");
    let is_ours = |section: &pem::Pem| {
        let parsed = x509_parser::parse_x509_certificate(section.contents());
        parsed.is_ok_and(|(_, certificate)| certificate.subject().to_string().starts_with(&name))
    };
    // An empty file has nothing to lose.
    pem::parse_many(text)
        .is_ok_and(|all| all.iter().all(is_ours) && (!all.is_empty() || text.trim().is_empty()))
}

/// The certificate authority of a cluster, with its key.
pub struct Ca {
    certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
}

impl Ca {
    /// Makes the CA of a new cluster.
    pub fn create(cluster: Uuid, now: OffsetDateTime) -> Result<Self, PkiError> {
        let make = |source| PkiError::Make { what: "CA certificate", source };
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(make)?;
        let mut params = CertificateParams::default();
        params.not_before = now - START_EARLIER;
        params.not_after = now + CA_LIFETIME;
        let serial = new_serial()?;
        // Each has a name of its own, by which it is told from the one before.
        let mark = hex::encode(&serial.to_bytes()[..4]);
        params.serial_number = Some(serial);
        params.distinguished_name = common_name(&format!("{CA_NAME} {cluster} {mark}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key).map_err(make)?;
        Ok(Self { certificate: certificate.der().clone(), issuer: Issuer::new(params, key) })
    }

    /// Reads a CA from the text of its two files.
    pub fn from_pem(certificate_pem: &str, key_pem: &str) -> Result<Self, PkiError> {
        let certificate = CertificateDer::from_pem_slice(certificate_pem.as_bytes())
            .map_err(|_| PkiError::CaCertificate)?;
        let key = KeyPair::from_pem(key_pem).map_err(PkiError::Key)?;
        let (_, parsed) =
            x509_parser::parse_x509_certificate(&certificate).map_err(|_| PkiError::CaCertificate)?;
        if *parsed.public_key().subject_public_key.data != *key.public_key_raw() {
            return Err(PkiError::KeyMismatch);
        }
        let issuer = Issuer::from_ca_cert_der(&certificate, key).map_err(|_| PkiError::CaCertificate)?;
        Ok(Self { certificate, issuer })
    }

    /// When the CA's certificate is valid.
    pub fn validity(&self) -> Result<Validity, PkiError> {
        Validity::of(&self.certificate)
    }

    /// SHA-256 of the certificate: what an enrolment token carries.
    pub fn digest(&self) -> Fingerprint {
        Fingerprint::of(&self.certificate)
    }

    /// The certificate.
    pub fn certificate_pem(&self) -> String {
        certificate_pem(&self.certificate)
    }

    /// The key; leaves this host only towards a master candidate.
    pub fn key_pem(&self) -> PrivateKeyPem {
        PrivateKeyPem(self.issuer.key().serialize_pem())
    }

    /// Signs a certificate for the key in the request, which must be signed by that key. Everything else in the
    /// request is disregarded.
    pub fn sign(
        &self,
        csr_der: &[u8],
        identity: &Identity,
        now: OffsetDateTime,
        lifetime: Duration,
    ) -> Result<Signed, PkiError> {
        self.sign_at(csr_der, identity, None, now, lifetime)
    }

    /// The same, with the address at which a master is reached: clients that were not written here check that.
    pub fn sign_at(
        &self,
        csr_der: &[u8],
        identity: &Identity,
        address: Option<IpAddr>,
        now: OffsetDateTime,
        lifetime: Duration,
    ) -> Result<Signed, PkiError> {
        let uri = identity.to_string();
        let mut params = CertificateParams::default();
        params.subject_alt_names = vec![SanType::URI(uri.as_str().try_into().map_err(make)?)];
        if let Some(name) = identity.dns_name() {
            params.subject_alt_names.push(SanType::DnsName(name.try_into().map_err(make)?));
        }
        params.subject_alt_names.extend(address.map(SanType::IpAddress));
        params.distinguished_name =
            common_name(uri.split_once('/').map_or(uri.as_str(), |(_, holder)| holder));
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        self.sign_leaf(csr_der, params, now, lifetime)
    }

    /// Signs a certificate of this kind for the key in the request; what all leaves have in common is filled in here.
    pub(super) fn sign_leaf(
        &self,
        csr_der: &[u8],
        mut params: CertificateParams,
        now: OffsetDateTime,
        lifetime: Duration,
    ) -> Result<Signed, PkiError> {
        if csr_der.len() > CSR_BYTES_MAX {
            return Err(PkiError::RequestTooLong(csr_der.len()));
        }
        let request = CertificateSigningRequestParams::from_der(&CertificateSigningRequestDer::from(csr_der))
            .map_err(PkiError::Request)?;
        if *request.public_key.algorithm() != PKCS_ECDSA_P256_SHA256 {
            return Err(PkiError::RequestKeyType);
        }
        params.not_before = now - START_EARLIER;
        params.not_after = now + lifetime;
        params.serial_number = Some(new_serial()?);
        params.is_ca = IsCa::ExplicitNoCa;
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let certificate = CertificateSigningRequestParams { params, public_key: request.public_key }
            .signed_by(&self.issuer)
            .map_err(make)?;
        Ok(Signed {
            pem: certificate.pem(),
            der: certificate.der().to_vec(),
            fingerprint: Fingerprint::of(certificate.der()),
            validity: Validity { not_before: now - START_EARLIER, not_after: now + lifetime },
        })
    }
}

impl std::fmt::Debug for Ca {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Ca").field("digest", &self.digest()).finish_non_exhaustive()
    }
}

/// The validity period of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    /// The first moment.
    pub not_before: OffsetDateTime,
    /// The last moment.
    pub not_after: OffsetDateTime,
}

impl Validity {
    /// Reads it from a certificate in DER.
    pub fn of(der: &[u8]) -> Result<Self, PkiError> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).map_err(|_| PkiError::Certificate)?;
        let moment =
            |seconds| OffsetDateTime::from_unix_timestamp(seconds).map_err(|_| PkiError::Certificate);
        Ok(Self {
            not_before: moment(parsed.validity().not_before.timestamp())?,
            not_after: moment(parsed.validity().not_after.timestamp())?,
        })
    }

    /// Reads it from a certificate in PEM.
    pub fn of_pem(pem: &str) -> Result<Self, PkiError> {
        let der = CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| PkiError::Certificate)?;
        Self::of(&der)
    }

    /// Whether two thirds of the lifetime have passed, or it has not begun: the signer's clock was then ahead.
    pub fn renewal_due(&self, now: OffsetDateTime) -> bool {
        now < self.not_before || now >= self.not_before + (self.not_after - self.not_before) * 2 / 3
    }

    /// Whole days until the end; negative after it.
    pub fn days_left(&self, now: OffsetDateTime) -> i64 {
        (self.not_after - now).whole_seconds().div_euclid(Duration::DAY.whole_seconds())
    }
}

impl From<Validity> for v1::CertificateDates {
    fn from(validity: Validity) -> Self {
        let ms = |moment: OffsetDateTime| u64::try_from(moment.unix_timestamp()).unwrap_or(0) * 1000;
        v1::CertificateDates { not_before_ms: ms(validity.not_before), not_after_ms: ms(validity.not_after) }
    }
}

/// Returns when the certificate of a daemon or client expires that was signed at this time.
pub fn leaf_expiry_ms(signed_ms: u64) -> u64 {
    signed_ms.saturating_add(LEAF_LIFETIME.whole_seconds().unsigned_abs() * 1000)
}

/// Puts a certificate in DER into PEM.
pub fn certificate_pem(der: &[u8]) -> String {
    pem::encode_config(
        &pem::Pem::new("CERTIFICATE", der),
        pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF),
    )
}

fn common_name(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    // X.509 allows 64 characters.
    distinguished.push(DnType::CommonName, name.chars().take(64).collect::<String>());
    distinguished
}

fn new_serial() -> Result<SerialNumber, PkiError> {
    let mut bytes = [0; 16];
    crypto_provider().secure_random.fill(&mut bytes).map_err(|_| PkiError::Random)?;
    // Positive, and of full length whatever was drawn.
    bytes[0] = bytes[0] & 0x7f | 0x40;
    Ok(SerialNumber::from_slice(&bytes))
}
