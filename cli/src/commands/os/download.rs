//! Downloads a file over HTTP or HTTPS. No message contains the credentials or the query of a URL.

use std::{io::Read, sync::Arc, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD};
use percent_encoding::percent_decode_str;
use ureq::{
    Agent, Error, Proxy,
    http::{Response, Uri, header},
    tls::{Certificate, RootCerts, TlsConfig},
};

const CONNECT_LIMIT: Duration = Duration::from_secs(30);
/// The longest time without any data. The whole download has no limit.
const STALL_LIMIT: Duration = Duration::from_secs(60);
const REDIRECTS_MAX: usize = 10;

/// Returns a URL without its user, password, query and fragment.
pub(super) fn shown(url: &str) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    // The last @ counts, wherever it is: a password may contain an unescaped / or ?.
    let (before, after) = rest.rsplit_once('@').unwrap_or(("", rest));
    let place =
        if before.contains(['?', '#']) { "..." } else { after.split(['?', '#']).next().unwrap_or_default() };
    format!("{scheme}://{place}")
}

fn parse(url: &str) -> Result<Uri, String> {
    let uri: Uri = url.parse().map_err(|_| "the URL is not valid".to_owned())?;
    match (uri.scheme_str(), uri.host()) {
        (Some("http" | "https"), Some(_)) => Ok(uri),
        _ => Err("only http and https URLs are supported".to_owned()),
    }
}

fn is_https(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

/// Resolves the target of a redirect. Credentials stay only if it names no host.
fn redirected(from: &Uri, location: &str) -> Result<Uri, String> {
    let scheme = from.scheme_str().unwrap_or_default();
    let origin = format!("{scheme}://{}", from.authority().map_or("", |authority| authority.as_str()));
    let has_scheme = location.split(['/', '?', '#']).next().is_some_and(|first| first.contains(':'));
    let url = match location {
        _ if has_scheme => location.to_owned(),
        _ if location.starts_with("//") => format!("{scheme}:{location}"),
        _ if location.starts_with('/') => format!("{origin}{location}"),
        _ if location.starts_with('?') => format!("{origin}{}{location}", from.path()),
        _ => {
            let (mut directory, mut rest) = (parent(from.path()), location.trim_start_matches("./"));
            while let Some(below) = rest.strip_prefix("../") {
                (directory, rest) = (parent(directory), below);
            }
            format!("{origin}{directory}/{rest}")
        }
    };
    let to = parse(&url).map_err(|why| format!("cannot follow the redirect to {}: {why}", shown(&url)))?;
    if is_https(from) && !is_https(&to) {
        return Err(format!("refusing the redirect from https to {}", shown(&url)));
    }
    Ok(to)
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

/// Returns the header for a URL's credentials. ureq would send them without decoding.
fn authorization(uri: &Uri) -> Option<String> {
    let (credentials, _) = uri.authority()?.as_str().rsplit_once('@')?;
    let mut decoded = Vec::from_iter(percent_decode_str(credentials));
    decoded.extend((!credentials.contains(':')).then_some(b':'));
    Some(format!("Basic {}", BASE64_STANDARD.encode(decoded)))
}

/// Returns the proxy for a URL as curl chooses it. ureq's own choice ignores the scheme.
fn proxy(uri: &Uri) -> Result<Option<Proxy>, String> {
    let own = if is_https(uri) { ["https_proxy", "HTTPS_PROXY"] } else { ["http_proxy", "HTTP_PROXY"] };
    let variable = |name| Some((name, std::env::var(name).ok().filter(|value| !value.is_empty())?));
    let Some((name, value)) = own.into_iter().chain(["all_proxy", "ALL_PROXY"]).find_map(variable) else {
        return Ok(None);
    };
    let exceptions = ["no_proxy", "NO_PROXY"].into_iter().find_map(variable);
    if exceptions.is_some_and(|(_, list)| muster_host::bypasses_proxy(&list, uri.host().unwrap_or_default()))
    {
        return Ok(None);
    }
    let proxy = Proxy::new(&value).ok().filter(|_| !value.starts_with("socks"));
    proxy.map(Some).ok_or_else(|| format!("{name} is not the URL of an HTTP proxy"))
}

fn tls() -> TlsConfig {
    let trusted = rustls_native_certs::load_native_certs().certs;
    let trusted = trusted.iter().map(|certificate| Certificate::from_der(certificate).to_owned());
    TlsConfig::builder()
        .root_certs(RootCerts::Specific(Arc::new(trusted.collect())))
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .build()
}

fn get(uri: &Uri, proxy: Option<Proxy>, tls: &TlsConfig) -> Result<Response<ureq::Body>, String> {
    let config = Agent::config_builder()
        .max_redirects(0)
        .http_status_as_error(false)
        .proxy(proxy)
        .tls_config(tls.clone())
        .user_agent(format!("muster/{}", muster_host::VERSION))
        .timeout_resolve(Some(CONNECT_LIMIT))
        .timeout_connect(Some(CONNECT_LIMIT))
        .timeout_per_read(Some(STALL_LIMIT))
        .timeout_per_write(Some(STALL_LIMIT));
    let request = config.build().new_agent().get(uri);
    let request =
        authorization(uri).into_iter().fold(request, |it, value| it.header(header::AUTHORIZATION, value));
    request.call().map_err(|error| {
        let host = uri.host().unwrap_or_default();
        if let Error::Io(error) = error {
            format!("the connection to {host} failed: {error}")
        } else if matches!(error, Error::BadUri(_) | Error::Http(_)) {
            "the URL is not valid".to_owned()
        } else {
            format!("the request to {host} failed: {error}")
        }
    })
}

/// Starts a download. Returns the body, and its length if the server states it. Blocks.
pub(super) fn open(url: &str) -> Result<(Box<dyn Read>, Option<u64>), String> {
    let (mut uri, tls) = (parse(url)?, tls());
    for _ in 0..=REDIRECTS_MAX {
        let response = get(&uri, proxy(&uri)?, &tls)?;
        let location = response.headers().get(header::LOCATION).and_then(|location| location.to_str().ok());
        match (response.status().as_u16(), location) {
            (200, _) => {
                let length = response.body().content_length();
                return Ok((Box::new(response.into_body().into_reader()), length));
            }
            (301..=303 | 307 | 308, Some(location)) => uri = redirected(&uri, location)?,
            _ => {
                return Err(format!(
                    "{} responded with {}",
                    uri.host().unwrap_or_default(),
                    response.status()
                ));
            }
        }
    }
    Err(format!("the server redirected more than {REDIRECTS_MAX} times"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_shown_without_secrets() {
        for (url, expected) in [
            ("https://example.org/a.qcow2", "https://example.org/a.qcow2"),
            ("https://me:secret@example.org:8443/a?token=secret#secret", "https://example.org:8443/a"),
            ("http://me:se/cr@et@example.org/a", "http://example.org/a"),
            ("http://example.org/a?user=me@secret", "http://..."),
        ] {
            assert_eq!(shown(url), expected);
        }
    }

    #[test]
    fn credentials_are_decoded_and_sent_once() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let uri = parse(&format!("http://u%40x:p%2Fw@{}/", server.local_addr().unwrap())).unwrap();
        let headers = std::thread::spawn(move || {
            let lines = std::io::BufRead::lines(std::io::BufReader::new(server.accept().unwrap().0));
            Vec::from_iter(lines.map(Result::unwrap).take_while(|line| !line.is_empty()))
        });
        get(&uri, None, &tls()).unwrap_err();
        let sent =
            Vec::from_iter(headers.join().unwrap().into_iter().filter(|it| it.starts_with("authorization")));
        assert_eq!(sent, [format!("authorization: Basic {}", BASE64_STANDARD.encode("u@x:p/w"))]);
    }

    #[test]
    fn redirects_are_resolved_and_never_leave_https() {
        let from = parse("https://me:secret@example.org/a/b/c?x=1").unwrap();
        for (location, expected) in [
            ("https://example.net/d", "https://example.net/d"),
            ("//example.net/d", "https://example.net/d"),
            ("/d?next=http://x", "https://me:secret@example.org/d?next=http://x"),
            ("d", "https://me:secret@example.org/a/b/d"),
            ("../d", "https://me:secret@example.org/a/d"),
            ("http://example.net/d?secret", "refusing the redirect from https to http://example.net/d"),
            (
                "ftp://example.net/d",
                "cannot follow the redirect to ftp://example.net/d: only http and https URLs are supported",
            ),
        ] {
            assert_eq!(redirected(&from, location).map_or_else(|why| why, |uri| uri.to_string()), expected);
        }
    }
}
