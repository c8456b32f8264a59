//! Translates TLS errors into messages that an operator can act on.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "enums of rustls, which may grow; what is not named is shown as it is"
)]
use std::{error::Error, io};

use rustls::{AlertDescription, CertificateError};

/// Why TLS failed, in words.
pub(crate) fn tls_reason(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidCertificate(reason) => certificate_reason(reason),
        rustls::Error::AlertReceived(alert) => alert_reason(*alert),
        rustls::Error::InvalidMessage(_) => "the peer does not support TLS".to_owned(),
        rustls::Error::NoApplicationProtocol => "the peer does not support HTTP/2".to_owned(),
        other => other.to_string(),
    }
}

/// The TLS error inside an I/O error, in words.
pub(crate) fn tls_reason_in(error: &io::Error) -> Option<String> {
    let inner: &(dyn Error + 'static) = error.get_ref()?;
    inner.downcast_ref::<rustls::Error>().map(tls_reason)
}

fn certificate_reason(reason: &CertificateError) -> String {
    use CertificateError as Reason;
    match reason {
        Reason::Expired | Reason::ExpiredContext { .. } => "certificate expired".to_owned(),
        Reason::NotValidYet | Reason::NotValidYetContext { .. } => {
            "certificate not yet valid (check the clocks)".to_owned()
        }
        Reason::UnknownIssuer => {
            "certificate signed by an unknown CA: either another cluster's, or this cluster's new CA, which \
             `gnt-cluster client-cert ca` prints"
                .to_owned()
        }
        Reason::BadSignature => "invalid signature on the certificate or handshake".to_owned(),
        Reason::Other(inner) => inner.0.to_string(),
        other => other.to_string(),
    }
}

/// TLS 1.3 gives a refused certificate's holder one number; this is what the number can mean here.
fn alert_reason(alert: AlertDescription) -> String {
    let refused = match alert {
        AlertDescription::CertificateExpired => "it is expired or not yet valid",
        AlertDescription::CertificateRevoked => "it has been revoked",
        AlertDescription::UnknownCA => "it is signed by an unknown CA",
        AlertDescription::CertificateUnknown | AlertDescription::AccessDenied => {
            "its identity is not the expected one"
        }
        AlertDescription::BadCertificate
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::DecryptError => "it is damaged or not meant for this use",
        AlertDescription::CertificateRequired => return "the peer requires a certificate".to_owned(),
        AlertDescription::ProtocolVersion => return "the peer does not support TLS 1.3".to_owned(),
        AlertDescription::NoApplicationProtocol => return "the peer does not support HTTP/2".to_owned(),
        other => return format!("the peer aborted the handshake: {other:?}"),
    };
    format!("the peer rejected our certificate: {refused}")
}
