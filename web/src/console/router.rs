//! The entry of every console request: it checks the method, the origin and the session, and dispatches by path.

use std::{net::IpAddr, sync::Arc, time::Duration};

use http::{HeaderValue, Method, Request, Response, StatusCode, header, request::Parts};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use maud::{Markup, html};
use muster_client::Master;
use muster_proto::transport::Role;
use tokio::time::timeout;

use super::{
    actions, assets,
    guest::{Device, Guests},
    live::Live,
    login,
    pages::Pages,
    request::{Values, address},
    sessions::{Sessions, User, is_from_elsewhere, is_from_here},
    ui::{document, plain, redirect},
};
use crate::{
    answer::{Body, Refusal},
    login::Logins,
    rapi::{query, segments},
    settings::Settings,
};

/// The largest form.
const FORM_BYTES_MAX: usize = 64 << 10;
/// A form has so long to arrive.
const FORM_LIMIT: Duration = Duration::from_secs(10);

/// Nothing is loaded from elsewhere, no page stands in another one's frame, and no answer stays in a cache.
const HEADERS: [(header::HeaderName, &str); 7] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; \
         frame-ancestors 'none'; base-uri 'none'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::REFERRER_POLICY, "same-origin"),
    (header::HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    (header::HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    (header::CACHE_CONTROL, "no-store"),
];

/// Whether a request is for a page: an address of the console, or the root in a browser.
pub(crate) fn is_for_people(request: &Request<Incoming>) -> bool {
    let accept = request.headers().get(header::ACCEPT).and_then(|kinds| kinds.to_str().ok());
    match request.uri().path() {
        "/" => accept.is_some_and(|kinds| kinds.contains("text/html")),
        path => path == "/console" || path.starts_with("/console/"),
    }
}

/// The console's request handler and shared state.
pub(crate) struct Console {
    logins: Arc<Logins>,
    sessions: Sessions,
    pages: Arc<Pages>,
    live: Arc<Live>,
    guests: Guests,
}

impl Console {
    pub(crate) fn new(master: Master, logins: Arc<Logins>, settings: Settings) -> Arc<Self> {
        let pages = Arc::new(Pages::new(master.clone()));
        let live = Live::start(master, pages.clone());
        Arc::new(Self { logins, sessions: Sessions::default(), pages, live, guests: Guests::new(settings) })
    }

    pub(crate) async fn answer(
        self: &Arc<Self>,
        head: &Parts,
        body: Incoming,
        from: IpAddr,
    ) -> Response<Body> {
        let answer = self.try_answer(head, body, from).await;
        let mut response = answer.unwrap_or_else(|refusal| trouble(&refusal));
        for (name, value) in HEADERS {
            response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
        }
        response
    }

    async fn try_answer(
        self: &Arc<Self>,
        head: &Parts,
        body: Incoming,
        from: IpAddr,
    ) -> Result<Response<Body>, Refusal> {
        let path = segments(head.uri.path())?;
        let path: Vec<&str> = path.iter().skip(1).map(String::as_str).collect();
        let asked = head.uri.path_and_query().map(ToString::to_string).unwrap_or_default();
        match (&head.method, &path[..]) {
            (&Method::GET, ["assets", _, name]) => return assets::find(name).ok_or_else(Refusal::not_found),
            (&Method::POST, _) | (&Method::GET, ["instances", _, _, "socket"])
                if !is_from_here(&head.headers) =>
            {
                return Err(Refusal::new(StatusCode::FORBIDDEN, "cross-site requests are refused"));
            }
            // These connect to a guest, and a serial console has only one user.
            (&Method::GET, ["instances", _, "terminal" | "screen"] | ["live"])
                if is_from_elsewhere(&head.headers) =>
            {
                return Err(Refusal::new(StatusCode::FORBIDDEN, "open the console from the instance's page"));
            }
            (&Method::GET | &Method::POST, _) => {}
            _ => {
                return Err(Refusal::new(
                    StatusCode::METHOD_NOT_ALLOWED,
                    "method not allowed: use GET to read a page",
                ));
            }
        }
        let is_sent = head.method == Method::POST;
        let values = if is_sent { form(body).await? } else { query(head.uri.query().unwrap_or_default())? };
        if let (true, ["login"]) = (is_sent, &path[..]) {
            return login::submit(&self.logins, &self.sessions, &values, from).await;
        }
        let Some(person) = self.sessions.person(&head.headers, &self.logins)? else {
            return match (is_sent, &path[..]) {
                (false, ["login"]) => Ok(login::page(&values, None)),
                (false, ["live"] | ["instances", _, _, "socket"]) => {
                    Err(Refusal::new(StatusCode::UNAUTHORIZED, "not logged in"))
                }
                _ => Ok(redirect(
                    &address("/console/login", &[("next", if is_sent { "" } else { &asked })]),
                    None,
                )),
            };
        };
        let value =
            |name: &str| values.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value);
        match (is_sent, &path[..]) {
            // These work without a master.
            (false, ["login"]) => Ok(redirect(login::next(value("next")), None)),
            (true, ["logout"]) => Ok(redirect("/console/login", Some(&self.sessions.end(&head.headers)))),
            (false, ["live"]) => self.follow(&person, value("page")).await,
            (false, ["vendor", file @ ..]) => self.guests.vendor().file(file).await,
            (_, path) => self.dispatch(head, &person, path, values).await,
        }
    }

    async fn dispatch(
        self: &Arc<Self>,
        head: &Parts,
        user: &User,
        path: &[&str],
        values: Values,
    ) -> Result<Response<Body>, Refusal> {
        let visit = self.pages.request(user, values).await?;
        let asked = head.uri.path_and_query().map_or("", |it| it.as_str());
        let device = path.get(2).copied().and_then(Device::named);
        match (head.method == Method::POST, path, device) {
            (true, ["instances", name, _], Some(Device::Serial)) => {
                self.guests.emulated.type_in(&visit, name).await
            }
            (true, ..) => actions::submit(&visit, path).await,
            (false, ["instances", name, _], Some(device)) => {
                self.guests.page(&visit, name, device, asked).await
            }
            (false, ["instances", name, _, "socket"], Some(device)) => {
                let (console, headers) = (self.clone(), head.headers.clone());
                let is_allowed = move || {
                    let user = console.sessions.person(&headers, &console.logins);
                    user.is_ok_and(|user| user.is_some_and(|user| user.role >= Role::Operator))
                };
                self.guests.socket(head, &visit, name, device, is_allowed)
            }
            (false, ..) => Ok(document(&visit, &self.pages.render(&visit, path).await?, asked)),
        }
    }

    /// Streams the changes of a page.
    async fn follow(&self, user: &User, page: &str) -> Result<Response<Body>, Refusal> {
        let path = segments(page.split('?').next().unwrap_or_default())?;
        match path.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["console", "instances", name, "terminal"] => {
                self.guests.emulated.follow(&self.pages.request(user, Vec::new()).await?, name).await
            }
            _ => Ok(self.live.follow(user, page)),
        }
    }
}

/// Reads the values of a posted form.
async fn form(body: Incoming) -> Result<Vec<(String, String)>, Refusal> {
    let limited = http_body_util::Limited::new(body, FORM_BYTES_MAX);
    let slow = |_| Refusal::new(StatusCode::REQUEST_TIMEOUT, "timed out reading the form");
    let read = timeout(FORM_LIMIT, limited.collect()).await.map_err(slow)?;
    let read = read.map_err(|error| Refusal::bad(format!("cannot read the form: {error}")))?.to_bytes();
    query(str::from_utf8(&read).map_err(|_| Refusal::bad("the form is not valid UTF-8"))?)
}

/// A page that can't be shown.
fn trouble(refusal: &Refusal) -> Response<Body> {
    let title = match refusal.status {
        StatusCode::NOT_FOUND => "Page not found",
        StatusCode::SERVICE_UNAVAILABLE => "Temporarily unavailable",
        StatusCode::FORBIDDEN => "Access denied",
        _ => "Request failed",
    };
    let explain: Markup = html! {
        h1 { (title) }
        p { (refusal.explain) }
        p { a href="/console" { "Go to the overview" } }
    };
    plain(refusal.status, title, &explain)
}
