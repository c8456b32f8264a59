//! The HTTP client for the identity provider: bounded in time and size, and without redirects.

use std::time::{Duration, Instant};

use openidconnect::{HttpRequest, HttpResponse, SyncHttpClient, url::Url};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use ureq::tls::TlsConfig;

use crate::leader::http_client::{agent, is_loopback, tls_config};

/// The time for all requests of one step of a login.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(15);
const RESPONSE_BYTES_MAX: u64 = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub(super) enum TransportError {
    #[error("{0} is not an https URL")]
    Insecure(String),
    #[error("its CA certificates are not valid PEM")]
    Ca(#[from] rustls::pki_types::pem::Error),
    #[error(transparent)]
    Request(#[from] ureq::Error),
}

pub(super) struct Transport {
    tls: TlsConfig,
    /// Whether the issuer is on loopback. No other may direct the master to a plain HTTP service of its host.
    is_local: bool,
    deadline: Instant,
}

impl Transport {
    pub(super) fn new(issuer: &str, ca_pem: Option<&str>) -> Result<Self, TransportError> {
        let trusted: Vec<_> = match ca_pem {
            Some(pem) => CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>()?,
            None => rustls_native_certs::load_native_certs().certs,
        };
        let tls = tls_config(&trusted);
        let is_local = Url::parse(issuer).is_ok_and(|url| is_loopback(&url));
        Ok(Self { tls, is_local, deadline: Instant::now() + EXCHANGE_TIMEOUT })
    }

    pub(super) fn check_url(&self, text: &str) -> Result<(), TransportError> {
        match Url::parse(text) {
            Ok(url) if url.scheme() == "https" => Ok(()),
            Ok(url) if url.scheme() == "http" && self.is_local && is_loopback(&url) => Ok(()),
            Ok(_) | Err(_) => Err(TransportError::Insecure(text.to_owned())),
        }
    }
}

impl SyncHttpClient for Transport {
    type Error = TransportError;

    fn call(&self, request: HttpRequest) -> Result<HttpResponse, TransportError> {
        self.check_url(&request.uri().to_string())?;
        let agent =
            agent(self.tls.clone(), self.is_local, self.deadline.saturating_duration_since(Instant::now()));
        let response =
            if request.body().is_empty() { agent.run(request.map(drop)) } else { agent.run(request) };
        let (head, body) = response?.into_parts();
        Ok(HttpResponse::from_parts(head, body.into_with_config().limit(RESPONSE_BYTES_MAX).read_to_vec()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_needs_an_issuer_and_an_endpoint_on_loopback() {
        for (issuer, endpoint, is_allowed) in [
            ("https://id.example.org", "https://keys.example.org", true),
            ("https://id.example.org", "http://id.example.org", false),
            ("https://id.example.org", "http://127.0.0.1", false),
            ("http://localhost:1", "http://[::1]:1/token", true),
            ("http://localhost:1", "http://localhost@example.org", false),
            ("http://localhost:1", "javascript://localhost", false),
        ] {
            let checked = Transport::new(issuer, Some("")).unwrap().check_url(endpoint);
            assert_eq!(checked.is_ok(), is_allowed, "{issuer} {endpoint}");
        }
    }
}
