//! Verifies a server's certificate against a CA file, or against the host's CAs.
//!
//! As with curl, the file may also hold the server's own certificate. rustls alone refuses that if it has `CA:TRUE`, which is
//! the default of `openssl req -x509`.

use std::sync::Arc;

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms},
    pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject},
    server::ParsedCertificate,
};
use x509_parser::prelude::{FromDer, X509Certificate};

fn provider() -> CryptoProvider {
    crypto::aws_lc_rs::default_provider()
}

/// The certificates that vouch for a server.
#[derive(Debug)]
pub struct Trust {
    listed: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    fn new(listed: Vec<CertificateDer<'static>>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(listed.iter().cloned());
        Trust { listed, roots, algorithms: provider().signature_verification_algorithms }
    }

    /// Trusts no server, for a connection without TLS.
    pub fn nothing() -> Self {
        Trust::new(Vec::new())
    }

    /// Reads the host's CAs, or those that `SSL_CERT_FILE` and `SSL_CERT_DIR` name.
    pub fn system() -> Self {
        Trust::new(rustls_native_certs::load_native_certs().certs)
    }

    /// Parses a CA file. Returns `None` unless it has certificates, and all of them are valid.
    pub fn from_pem(pem: &str) -> Option<Self> {
        let trust =
            Trust::new(CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>().ok()?);
        (!trust.listed.is_empty() && trust.roots.len() == trust.listed.len()).then_some(trust)
    }

    /// Verifies the chain of a server that has proved to own the key of the chain's first certificate.
    ///
    /// # Errors
    /// Says why the server is not trusted.
    pub fn verify(&self, chain: &[Vec<u8>], host: &str) -> Result<(), String> {
        let name = ServerName::try_from(host).map_err(|_| format!("{host} is not a valid host name"))?;
        let chain = Vec::from_iter(chain.iter().map(|it| CertificateDer::from_slice(it)));
        let (own, others) = chain.split_first().ok_or("the server sent no certificate")?;
        let verified = self.verify_server_cert(own, others, &name, &[], UnixTime::now());
        verified.map(drop).map_err(|error| explain_tls(&error))
    }

    pub(crate) fn into_config(self) -> ClientConfig {
        ClientConfig::builder_with_provider(Arc::new(provider()))
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self))
            .with_no_client_auth()
    }
}

/// Describes an error of TLS for an admin.
pub fn explain_tls(error: &Error) -> String {
    if let Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) = error
    {
        return "the server's certificate is self-signed or from an unknown CA, and no CA file lists it"
            .to_owned();
    }
    if let Error::InvalidCertificate(cause) = error {
        return format!("the server's certificate is not valid: {cause}");
    }
    format!("TLS failed: {error}")
}

/// Verifies a certificate that the CA file itself lists. It needs no issuer, but must be current and name the host.
fn verify_listed(der: &CertificateDer<'_>, host: &ServerName<'_>, now: UnixTime) -> Result<(), Error> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)?;
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < certificate.validity().not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > certificate.validity().not_after.timestamp() {
        return Err(CertificateError::Expired.into());
    }
    // curl falls back to the common name only in a certificate without alternative names.
    let mut common_names = certificate.subject().iter_common_name().filter_map(|it| it.as_str().ok());
    if matches!(certificate.subject_alternative_name(), Ok(None))
        && common_names.any(|name| name.eq_ignore_ascii_case(&host.to_str()))
    {
        return Ok(());
    }
    verify_server_name(&ParsedCertificate::try_from(der)?, host)
}

fn is_self_issued(der: &CertificateDer<'_>) -> bool {
    X509Certificate::from_der(der).is_ok_and(|(_, it)| it.subject() == it.issuer())
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.listed.iter().any(|it| it == own) {
            return verify_listed(own, host, now).map(|()| ServerCertVerified::assertion());
        }
        let parsed = ParsedCertificate::try_from(own)?;
        match verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            self.algorithms.all,
        ) {
            // rustls would complain of `CA:TRUE`, which is not what the admin has to change.
            Err(_) if is_self_issued(own) => Err(CertificateError::UnknownIssuer.into()),
            Err(error) => Err(error),
            Ok(()) => verify_server_name(&parsed, host).map(|()| ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, Certificate, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd,
    };

    use super::*;

    /// Describes a certificate as `openssl req -x509` makes it.
    fn params(names: &[&str]) -> CertificateParams {
        let mut params =
            CertificateParams::new(Vec::from_iter(names.iter().map(|it| it.to_string()))).unwrap();
        params.distinguished_name.push(DnType::CommonName, "common.test");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    }

    fn self_signed(params: &CertificateParams) -> Certificate {
        params.self_signed(&KeyPair::generate().unwrap()).unwrap()
    }

    fn verdict(listed: &Certificate, shown: &Certificate, host: &str) -> String {
        let trust = Trust::from_pem(&listed.pem()).unwrap();
        trust.verify(&[shown.der().to_vec()], host).err().unwrap_or_else(|| "trusted".to_owned())
    }

    #[test]
    fn a_listed_certificate_is_trusted_for_its_own_names_while_it_is_valid() {
        let (own, unnamed) = (self_signed(&params(&["a.test", "127.0.0.1"])), self_signed(&params(&[])));
        let mut expired = params(&["a.test"]);
        expired.not_after = date_time_ymd(2020, 1, 1);
        let (expired, other) = (self_signed(&expired), self_signed(&params(&["a.test"])));
        for (listed, shown, host, expected) in [
            (&own, &own, "a.test", "trusted"),
            (&own, &own, "127.0.0.1", "trusted"),
            (&own, &own, "common.test", "not valid for name"),
            (&unnamed, &unnamed, "Common.test", "trusted"),
            (&unnamed, &unnamed, "a.test", "not valid for"),
            (&expired, &expired, "a.test", "Expired"),
            (&own, &other, "a.test", "self-signed"),
        ] {
            let found = verdict(listed, shown, host);
            assert!(found.contains(expected), "{host}: {found}");
        }
    }

    #[test]
    fn a_ca_vouches_only_for_the_names_that_it_has_signed() {
        let key = KeyPair::generate().unwrap();
        let ca = params(&[]).self_signed(&key).unwrap();
        let server = CertificateParams::new(["a.test".to_owned()]).unwrap();
        let server = server.signed_by(&KeyPair::generate().unwrap(), &Issuer::new(params(&[]), key)).unwrap();
        assert_eq!([&ca, &server].map(|listed| verdict(listed, &server, "a.test")), ["trusted"; 2]);
        assert!(verdict(&ca, &server, "b.test").contains("not valid for name"));
        assert!(verdict(&self_signed(&params(&[])), &server, "a.test").contains("unknown CA"));
        assert!(Trust::from_pem("").is_none());
    }
}
