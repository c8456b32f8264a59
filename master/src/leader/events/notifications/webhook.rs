//! Sends webhooks, signed as Standard Webhooks specifies, and heartbeats.

use std::{
    io::Read,
    time::{Duration, SystemTime},
};

use aws_lc_rs::hmac;
use base64::{Engine, prelude::BASE64_STANDARD};
use http::{Request, Response, header::RETRY_AFTER};
use muster_host::wall_clock_ms;
use muster_outbound::{Body, HttpClient, HttpError, ProxyRules, Timeout, Trust};
use tokio::task::spawn_blocking;

use super::{
    failure::{Cause, Failure},
    format::Payload,
    message::Message,
    target::Target,
};

const TIMEOUT: Duration = Duration::from_secs(10);
/// The part of a refusal's body that is read for its reason.
const REASON_BYTES_MAX: u64 = 8 * 1024;

pub(super) async fn send(target: &Target, message: &Message) -> Result<(), Failure> {
    let Payload { body, headers } = target.format()?.render(message);
    let time = wall_clock_ms() / 1000;
    let mut head =
        Request::builder().method("POST").header("webhook-id", &message.id).header("webhook-timestamp", time);
    for (name, value) in headers {
        head = head.header(name, value);
    }
    if let Some(key) = target.signing_key()? {
        let signed = format!("{}.{time}.{body}", message.id);
        let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), signed.as_bytes());
        head = head.header("webhook-signature", format!("v1,{}", BASE64_STANDARD.encode(signature)));
    }
    request(target.clone(), head, Some(body)).await
}

pub(super) async fn heartbeat(target: &Target) -> Result<(), Failure> {
    request(target.clone(), Request::builder(), None).await
}

async fn request(target: Target, head: http::request::Builder, body: Option<String>) -> Result<(), Failure> {
    let sent = spawn_blocking(move || {
        let url = target.url()?;
        let trust = if url.scheme() == "https" { target.trust()? } else { Trust::nothing() };
        let mut request = head.uri(url.as_str()).body(()).map_err(|_| HttpError::Url.to_string())?;
        request.headers_mut().extend(target.headers()?);
        let client = HttpClient::new(trust, ProxyRules::Daemon);
        let response = match body {
            Some(body) => client.send(request.map(|()| body), Timeout::Total(TIMEOUT)),
            None => client.send(request, Timeout::Total(TIMEOUT)),
        };
        match response {
            Ok(response) if response.status().is_success() => Ok(()),
            Ok(response) => Err(refusal(response)),
            Err(HttpError::Timeout) => Err(format!("no answer within {} s", TIMEOUT.as_secs()).into()),
            Err(error) => Err(error.to_string().into()),
        }
    });
    sent.await.map_err(|error| error.to_string())?
}

fn refusal(response: Response<Body>) -> Failure {
    let (head, body) = response.into_parts();
    let retry_after = head.headers.get(RETRY_AFTER).and_then(|it| it.to_str().ok());
    let cause = Cause::of_status(head.status.as_u16(), retry_after, SystemTime::now());
    let mut bytes = Vec::new();
    // The status says enough if the body breaks off.
    let _whole = body.into_reader().take(REASON_BYTES_MAX).read_to_end(&mut bytes);
    let said = plain(&String::from_utf8_lossy(&bytes));
    let separator = if said.is_empty() { "" } else { ": " };
    Failure { cause, reason: format!("the server answered {}{separator}{said}", head.status) }
}

/// Returns a body as one line, and without tags if it is an HTML page.
fn plain(body: &str) -> String {
    let mut parts = vec![body];
    if body.trim_start().starts_with('<') {
        parts = body.split('<').filter_map(|part| Some(part.split_once('>')?.1)).collect();
    }
    Vec::from_iter(parts.iter().flat_map(|part| part.split_whitespace())).join(" ")
}
