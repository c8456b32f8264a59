//! Sends webhooks, signed as Standard Webhooks specifies, and heartbeats.

use std::time::Duration;

use base64::{Engine, prelude::BASE64_STANDARD};
use http::header::AUTHORIZATION;
use muster_host::wall_clock_ms;
use openidconnect::url::Url;
use percent_encoding::percent_decode_str;
use ring::hmac;
use tokio::task::spawn_blocking;

use super::{message::Message, target::Target};
use crate::leader::http_client::{agent, is_loopback, tls_config};

const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn send(target: &Target, message: &Message) -> Result<(), String> {
    let (body, time) = (message.json.to_string(), wall_clock_ms() / 1000);
    let key = hmac::Key::new(hmac::HMAC_SHA256, &target.signing_key()?);
    let signature = hmac::sign(&key, format!("{}.{time}.{body}", message.id).as_bytes());
    let head = http::Request::builder()
        .method("POST")
        .header("content-type", "application/json")
        .header("webhook-id", &message.id)
        .header("webhook-timestamp", time)
        .header("webhook-signature", format!("v1,{}", BASE64_STANDARD.encode(signature)));
    request(target.clone(), head, body).await
}

pub(super) async fn heartbeat(target: &Target) -> Result<(), String> {
    request(target.clone(), http::Request::builder(), ()).await
}

/// Turns a URL's credentials into the value of a header. The HTTP library would send them with their percent signs.
fn take_credentials(url: &mut Url) -> Option<String> {
    if url.username().is_empty() && url.password().is_none() {
        return None;
    }
    let pair = format!("{}:{}", url.username(), url.password().unwrap_or_default());
    url.set_username("").and(url.set_password(None)).ok()?;
    Some(format!("Basic {}", BASE64_STANDARD.encode(Vec::from_iter(percent_decode_str(&pair)))))
}

async fn request(
    target: Target,
    mut head: http::request::Builder,
    body: impl ureq::AsSendBody + Send + 'static,
) -> Result<(), String> {
    let sent = spawn_blocking(move || {
        let mut url = target.url()?;
        if let Some(value) = take_credentials(&mut url) {
            head = head.header(AUTHORIZATION, value);
        }
        let trusted = if url.scheme() == "https" { target.certificates()? } else { Vec::new() };
        let request = head.uri(url.as_str()).body(body).map_err(|error| error.to_string())?;
        let response = agent(tls_config(&trusted), is_loopback(&url), TIMEOUT).run(request);
        match response.map(|it| it.status()) {
            Ok(status) if status.is_success() => Ok(()),
            Ok(status) => Err(format!("the server answered {status}")),
            Err(ureq::Error::Timeout(_)) => Err(format!("no answer within {} s", TIMEOUT.as_secs())),
            Err(ureq::Error::Io(error)) => Err(error.to_string()),
            Err(error) => Err(error.to_string()),
        }
    });
    sent.await.map_err(|error| error.to_string())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_credentials_of_a_url_are_decoded() {
        let mut url = Url::parse("https://ann%40example.org:ab%23d==@example.org/in").unwrap();
        let expected = format!("Basic {}", BASE64_STANDARD.encode("ann@example.org:ab#d=="));
        assert_eq!((take_credentials(&mut url), url.as_str()), (Some(expected), "https://example.org/in"));
        assert_eq!(take_credentials(&mut url), None);
    }
}
