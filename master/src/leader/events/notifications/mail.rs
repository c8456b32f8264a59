//! Sends mail over SMTP.

use std::{error::Error, time::Duration};

use lettre::{
    AsyncSmtpTransport, AsyncTransport, Tokio1Executor,
    message::header::{self, ContentType, HeaderName, HeaderValue},
    transport::smtp::{
        authentication::Credentials,
        client::{Certificate, CertificateStore, Tls, TlsParameters},
        extension::ClientId,
    },
};
use muster_core::model::Cluster;
use muster_proto::v1::ProblemState;
use tokio::time::timeout;

use super::{message::Message, target::Target};

/// For the whole session.
const TIMEOUT: Duration = Duration::from_secs(20);

type Failure = Box<dyn Error + Send + Sync>;

/// Sends the messages as one mail.
pub(super) async fn send(cluster: &Cluster, target: &Target, messages: &[Message]) -> Result<(), String> {
    let session = async {
        let (transport, mail) = (transport(cluster, target)?, compose(cluster, target, messages)?);
        Ok::<_, Failure>(transport.send(mail).await?)
    };
    match timeout(TIMEOUT, session).await {
        Ok(sent) => sent.map(drop).map_err(|error| error.to_string()),
        Err(_) => Err(format!("the server did not accept the mail within {} s", TIMEOUT.as_secs())),
    }
}

fn transport(cluster: &Cluster, target: &Target) -> Result<AsyncSmtpTransport<Tokio1Executor>, Failure> {
    let (host, port) = target.server()?;
    let mut trust = TlsParameters::builder(host.clone());
    if target.get("ca").is_some() {
        trust = trust.certificate_store(CertificateStore::None);
        for certificate in target.certificates()? {
            trust = trust.add_root_certificate(Certificate::from_der(certificate.to_vec())?);
        }
    }
    let tls = match target.get("tls") {
        Some("none") => Tls::None,
        Some("implicit") => Tls::Wrapper(trust.build()?),
        Some(_) | None => Tls::Required(trust.build()?),
    };
    let mut builder = AsyncSmtpTransport::<Tokio1Executor>::builder_dangerous(host)
        .port(port)
        .tls(tls)
        .hello_name(ClientId::Domain(cluster.master.to_string()));
    if let Some((user, password)) = target.get("user").zip(target.get("password")) {
        builder = builder.credentials(Credentials::new(user.to_owned(), password.to_owned()));
    }
    Ok(builder.build())
}

fn compose(cluster: &Cluster, target: &Target, messages: &[Message]) -> Result<lettre::Message, Failure> {
    let (from, to) = target.addresses()?;
    let first = messages.first().ok_or("there is no message")?;
    let urgency = |it: &&Message| {
        it.problem
            .as_ref()
            .map(|it| (it.state() == ProblemState::Closed, !it.finding.as_ref().is_some_and(|it| it.error)))
    };
    let subject = &messages.iter().min_by_key(urgency).unwrap_or(first).subject;
    let more = if messages.len() > 1 { format!(", and {} more", messages.len() - 1) } else { String::new() };
    // Mailboxes drop a repeated ID, so it must change when a retry carries more events.
    let id = format!("<{}.{}.{}@{}>", first.id, messages.len(), target.uuid.simple(), cluster.name);
    let mail = lettre::Message::builder()
        .from(from)
        .mailbox(header::To::from(to))
        .subject(format!("{subject}{more}"))
        .message_id(Some(id))
        .raw_header(HeaderValue::new(
            HeaderName::new_from_ascii_str("Auto-Submitted"),
            "auto-generated".to_owned(),
        ))
        .header(header::MIME_VERSION_1_0)
        .header(ContentType::TEXT_PLAIN);
    Ok(mail.body(Vec::from_iter(messages.iter().map(Message::body)).join("\n----\n\n"))?)
}
