//! Sends HTTP requests, each on a connection of its own. No redirect is followed, and no error quotes a URL.

use std::{sync::Arc, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD};
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;
use ureq::{
    Agent, AsSendBody, Body, Error, Proxy,
    http::{self, HeaderValue, Request, Response, Uri, header, request::Parts},
    unversioned::{
        resolver::DefaultResolver,
        transport::{ConnectProxyConnector, Connector, TcpConnector},
    },
};

use crate::{
    proxy::{self, ProxyRules},
    transport::{FirstToAnswer, Tls},
    trust::{Trust, explain_tls},
};

/// The time limits of one request.
#[derive(Debug, Clone, Copy)]
pub enum Timeout {
    /// For all of it, up to the end of the response.
    Total(Duration),
    /// For the connection, and for each wait for data.
    Stall { connect: Duration, data: Duration },
}

/// The reason why a request got no response.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    #[error("the URL is not valid")]
    Url,
    #[error("the server did not answer in time")]
    Timeout,
    #[error("{0}")]
    Failed(String),
}

impl From<Error> for HttpError {
    fn from(error: Error) -> Self {
        if let Error::Io(error) = &error {
            let tls = error.get_ref().and_then(|it| it.downcast_ref());
            return HttpError::Failed(tls.map_or_else(|| error.to_string(), explain_tls));
        }
        if matches!(error, Error::BadUri(_) | Error::Http(_)) {
            return HttpError::Url;
        }
        if matches!(error, Error::Timeout(_)) {
            HttpError::Timeout
        } else {
            HttpError::Failed(error.to_string())
        }
    }
}

/// A blocking HTTP client.
pub struct HttpClient {
    tls: Arc<ClientConfig>,
    rules: ProxyRules,
}

/// Returns the value of an `Authorization` header for `USER:PASSWORD`.
pub fn basic_authorization(credentials: &[u8]) -> HeaderValue {
    let text = format!("Basic {}", BASE64_STANDARD.encode(credentials));
    let mut value = HeaderValue::try_from(text).expect("base64 is valid in a header");
    value.set_sensitive(true);
    value
}

/// Moves the URL's credentials into a header, unless the request has one. ureq would send them without decoding.
fn take_credentials(head: &mut Parts) -> Result<(), http::Error> {
    let uri = head.uri.clone();
    let Some((credentials, host)) = uri.authority().and_then(|it| it.as_str().rsplit_once('@')) else {
        return Ok(());
    };
    let mut decoded = Vec::from_iter(percent_decode_str(credentials));
    decoded.extend((!credentials.contains(':')).then_some(b':'));
    head.headers.entry(header::AUTHORIZATION).or_insert(basic_authorization(&decoded));
    let (scheme, path) =
        (uri.scheme_str().unwrap_or_default(), uri.path_and_query().map_or("/", |it| it.as_str()));
    head.uri = Uri::builder().scheme(scheme).authority(host).path_and_query(path).build()?;
    Ok(())
}

impl HttpClient {
    pub fn new(trust: Trust, rules: ProxyRules) -> Self {
        HttpClient { tls: Arc::new(trust.into_config()), rules }
    }

    /// Sends a request, and returns the response whatever its status.
    ///
    /// # Errors
    /// If there is no response.
    pub fn send(
        &self,
        request: Request<impl AsSendBody>,
        timeout: Timeout,
    ) -> Result<Response<Body>, HttpError> {
        let proxy = proxy::choose(request.uri(), self.rules, |name| std::env::var(name).ok());
        let proxy = proxy.map_err(HttpError::Failed)?;
        let name = proxy.as_ref().map(|it| format!("{}:{}", it.host(), it.port()));
        match (self.send_through(proxy, request, timeout), name) {
            (Err(HttpError::Failed(why)), Some(name)) => {
                Err(HttpError::Failed(format!("through the proxy {name}: {why}")))
            }
            (sent, _) => sent,
        }
    }

    fn send_through(
        &self,
        proxy: Option<Proxy>,
        request: Request<impl AsSendBody>,
        timeout: Timeout,
    ) -> Result<Response<Body>, HttpError> {
        let (mut head, body) = request.into_parts();
        take_credentials(&mut head).map_err(|_| HttpError::Url)?;
        let config = Agent::config_builder()
            .max_redirects(0)
            .http_status_as_error(false)
            .proxy(proxy)
            .user_agent(format!("muster/{}", muster_host::VERSION));
        let config = match timeout {
            Timeout::Total(limit) => config.timeout_global(Some(limit)),
            Timeout::Stall { connect, data } => config
                .timeout_resolve(Some(connect))
                .timeout_connect(Some(connect))
                .timeout_per_read(Some(data))
                .timeout_per_write(Some(data)),
        };
        let connector =
            ().chain(ConnectProxyConnector::default())
                .chain(FirstToAnswer)
                .chain(TcpConnector::default())
                .chain(Tls(self.tls.clone()));
        let agent = Agent::with_parts(config.build(), connector, DefaultResolver::default());
        Ok(agent.run(Request::from_parts(head, body))?)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead, BufReader},
        net::TcpListener,
    };

    use super::*;

    /// Returns the sorted head of the request that a server gets. `AT` stands for the server's address.
    fn head(url: &str, proxy: Option<&str>) -> Vec<String> {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let at = server.local_addr().unwrap().to_string();
        let request = Request::get(url.replace("AT", &at)).body(()).unwrap();
        let proxy = proxy.map(|it| Proxy::new(&it.replace("AT", &at)).unwrap());
        let reader = std::thread::spawn(move || {
            let lines = BufReader::new(server.accept().unwrap().0).lines();
            Vec::from_iter(lines.map(Result::unwrap).take_while(|line| !line.is_empty()))
        });
        let client = HttpClient::new(Trust::nothing(), ProxyRules::Curl);
        client.send_through(proxy, request, Timeout::Total(Duration::from_secs(60))).unwrap_err();
        let mut lines = reader.join().unwrap();
        lines.retain(|it| {
            !["accept", "user-agent", "proxy-connection"]
                .iter()
                .any(|name| it.to_lowercase().starts_with(name))
        });
        lines.sort();
        lines.iter().map(|line| line.replace(&at, "AT")).collect()
    }

    fn basic(name: &str, credentials: &str) -> String {
        format!("{name}: Basic {}", BASE64_STANDARD.encode(credentials))
    }

    #[test]
    fn the_credentials_of_a_url_are_decoded_and_sent_once() {
        let expected = basic("authorization", "ann@example.org:ab#d==");
        assert_eq!(
            head("http://ann%40example.org:ab%23d==@AT/in", None),
            ["GET /in HTTP/1.1", &expected, "host: AT"]
        );
    }

    #[test]
    fn a_proxy_gets_plain_http_whole_and_https_through_a_tunnel() {
        let (own, proxy) = (basic("authorization", "u:"), basic("proxy-authorization", "p@x:y"));
        assert_eq!(
            head("http://u@a.test:81/in?x=1", Some("http://p%40x:y@AT")),
            ["GET http://a.test:81/in?x=1 HTTP/1.1", &own, "host: a.test:81", &proxy]
        );
        assert_eq!(
            head("https://u@a.test/in", Some("AT")),
            ["CONNECT a.test:443 HTTP/1.1", "Host: a.test:443"]
        );
    }
}
