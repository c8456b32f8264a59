//! The master's HTTP client, for identity providers and notification targets.

use std::{sync::Arc, time::Duration};

use openidconnect::url::{Host, Url};
use rustls::pki_types::CertificateDer;
use ureq::{
    Agent, Proxy,
    tls::{Certificate, RootCerts, TlsConfig},
};

pub(crate) fn is_loopback(url: &Url) -> bool {
    url.host().is_some_and(|host| match host {
        Host::Domain(name) => name == "localhost",
        Host::Ipv4(address) => address.is_loopback(),
        Host::Ipv6(address) => address.is_loopback(),
    })
}

pub(crate) fn tls_config(trusted: &[CertificateDer<'_>]) -> TlsConfig {
    let trusted = trusted.iter().map(|certificate| Certificate::from_der(certificate).to_owned());
    TlsConfig::builder()
        .root_certs(RootCerts::Specific(Arc::new(trusted.collect())))
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .build()
}

/// Returns a client that follows no redirect, and uses the environment's proxy unless the server is local.
pub(crate) fn agent(tls: TlsConfig, is_local: bool, timeout: Duration) -> Agent {
    Agent::config_builder()
        .max_redirects(0)
        .http_status_as_error(false)
        .proxy(Proxy::try_from_env().filter(|_| !is_local))
        .tls_config(tls)
        .user_agent(format!("muster/{}", muster_host::VERSION))
        .timeout_global(Some(timeout))
        .build()
        .new_agent()
}
