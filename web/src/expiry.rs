//! Reports the dates of the server certificate to the master, which warns before it expires.

use std::time::Duration;

use muster_client::{Master, ask};
use muster_host::tasks::{self, Task};
use muster_proto::{
    transport::Validity,
    v1::{CertificateDates, ReportCertificateRequest},
};
use tokio::time::sleep;
use tonic::Code;

use crate::settings::Settings;

/// The master keeps reports only in memory, and a new one closes the problems that it cannot confirm within a minute.
const PERIOD: Duration = Duration::from_secs(20);
/// The pause after a refusal, which the master logs or audits each time.
const REFUSED_PAUSE: Duration = Duration::from_secs(3600);

/// Reports the certificate periodically and after each reload. `server` names this console, as `HOST:PORT`.
pub(crate) fn report(master: Master, mut settings: Settings, server: String) {
    Task::optional("certificate-report").spawn(async move {
        loop {
            let leaf = settings.borrow_and_update().certificate.chain.first().map(|it| Validity::of(it));
            let pause = match leaf {
                Some(Ok(validity)) => send(&master, &server, validity.into()).await,
                Some(Err(_)) | None => {
                    tracing::warn!(
                        "cannot read the dates of the server certificate: its expiry will not be announced"
                    );
                    REFUSED_PAUSE
                }
            };
            tokio::select! {
                () = tasks::idle(sleep(pause)) => {}
                Ok(()) = settings.changed() => {}
            }
        }
    });
}

/// Sends one report, and returns the pause before the next.
async fn send(master: &Master, server: &str, dates: CertificateDates) -> Duration {
    let CertificateDates { not_before_ms, not_after_ms } = dates;
    let call = |master: Master| {
        let request = ReportCertificateRequest { server: server.to_owned(), not_before_ms, not_after_ms };
        async move { master.logins().report_certificate(request).await }
    };
    let Err(status) = ask(master, call).await else { return PERIOD };
    tracing::debug!(error = status.message(), "cannot report the server certificate");
    if matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated) {
        REFUSED_PAUSE
    } else {
        PERIOD
    }
}
