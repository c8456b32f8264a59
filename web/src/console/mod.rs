//! The web console: HTML pages rendered on the server from the master's current state. Everything works without JavaScript; with
//! it, pages update live.

mod actions;
mod assets;
mod explain;
mod forms;
mod hooks;
mod instance_forms;
mod instances;
mod job;
mod jobs;
mod list;
mod live;
mod matrix;
mod nodes;
mod overview;
mod page;
mod request;
mod screen;
mod sessions;
mod terminals;

use std::{net::IpAddr, sync::Arc};

use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header, request::Parts};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use maud::{Markup, html};
use muster_client::Master;
use muster_proto::transport::Forwarded;
use tokio::{
    sync::Semaphore,
    time::{Duration, timeout},
};

pub(crate) use self::sessions::is_from_here;
use self::{
    page::{Page, document, plain, redirect},
    request::{PageRequest, address},
    sessions::{Sessions, User, is_from_elsewhere},
};
use crate::{
    answer::{Body, Refusal},
    login::Logins,
    rapi::{query, segments},
};

/// The largest form.
const FORM_BYTES_MAX: usize = 64 << 10;
/// A form has so long to arrive.
const FORM_LIMIT: Duration = Duration::from_secs(10);
/// Pages that are made at a time; others wait their turn, no longer than this.
const PAGES_MAX: usize = 16;
const TURN_LIMIT: Duration = Duration::from_secs(20);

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
    master: Master,
    logins: Arc<Logins>,
    sessions: Sessions,
    live: live::Live,
    terminals: terminals::Terminals,
    health: overview::Health,
    turns: Semaphore,
}

impl Console {
    pub(crate) fn new(master: Master, logins: Arc<Logins>) -> Arc<Self> {
        Arc::new(Self {
            live: live::Live::new(master.clone()),
            master,
            logins,
            sessions: Sessions::default(),
            terminals: terminals::Terminals::default(),
            health: overview::Health::default(),
            turns: Semaphore::new(PAGES_MAX),
        })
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
            (&Method::GET, [name]) if assets::find(name).is_some() => {
                return assets::find(name).ok_or_else(Refusal::not_found);
            }
            (&Method::GET, _) => {}
            (&Method::POST, _) if is_from_here(&head.headers) => {}
            (&Method::POST, _) => {
                return Err(Refusal::new(StatusCode::FORBIDDEN, "cross-site requests are refused"));
            }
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
            return self.login(&values, from).await;
        }
        let Some(person) = self.sessions.person(&head.headers, &self.logins)? else {
            return match (is_sent, &path[..]) {
                (false, ["login"]) => Ok(login_page(&values, None)),
                (false, ["live"]) => Err(Refusal::new(StatusCode::UNAUTHORIZED, "not logged in")),
                _ => Ok(redirect(
                    &address("/console/login", &[("next", if is_sent { "" } else { &asked })]),
                    None,
                )),
            };
        };
        let visit = self.visit(&person, values);
        match (is_sent, &path[..]) {
            (false, ["login"]) => Ok(redirect(next(visit.value("next")), None)),
            (true, ["logout"]) => Ok(self.log_out(&head.headers)),
            (false, ["live"]) => self.follow(&person, &visit).await,
            (true, ["instances", name, "terminal"]) => self.terminals.type_in(&person, &visit, name).await,
            // It takes the guest's console from whoever else wants it.
            (false, ["instances", _, "terminal"]) if is_from_elsewhere(&head.headers) => {
                Err(Refusal::new(StatusCode::FORBIDDEN, "open the console from the instance's page"))
            }
            (false, ["instances", name, "terminal"]) => {
                let page = self.terminals.page(&person, &visit, name).await?;
                Ok(document(&visit, &page, &person, &asked).await)
            }
            (true, path) => actions::submit(&visit, &person, path, &asked).await,
            (false, _) => Ok(document(&visit, &self.page(&visit, &asked).await?, &person, &asked).await),
        }
    }

    /// What changes on a page from now on.
    async fn follow(self: &Arc<Self>, person: &User, visit: &PageRequest) -> Result<Response<Body>, Refusal> {
        let page = visit.value("page");
        let path = segments(page.split('?').next().unwrap_or_default())?;
        match path.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["console", "instances", name, "terminal"] => self.terminals.follow(person, visit, name).await,
            _ => Ok(live::follow(self, visit.clone(), page)),
        }
    }

    fn visit(&self, person: &User, values: Vec<(String, String)>) -> PageRequest {
        let asks_for = Forwarded { role: person.role, user: person.name.clone(), node: "web".to_owned() };
        PageRequest { master: self.master.asking_for(asks_for), role: person.role, values }
    }

    /// Makes the page of an address.
    pub(crate) async fn page(&self, visit: &PageRequest, address: &str) -> Result<Page, Refusal> {
        let (path, values) = address.split_once('?').unwrap_or((address, ""));
        let path = segments(path)?;
        let path: Vec<&str> = path.iter().skip(1).map(String::as_str).collect();
        let visit = &PageRequest { values: query(values)?, ..visit.clone() };
        let busy = |_| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "too many page requests; try again");
        let _turn = timeout(TURN_LIMIT, self.turns.acquire()).await.map_err(busy)?;
        match &path[..] {
            [] => overview::page(visit, &self.health).await,
            ["jobs"] => jobs::page(visit).await,
            ["jobs", id] => job::page(visit, id).await,
            ["instances"] => instances::list(visit).await,
            ["instances", name] => instances::page(visit, name).await,
            ["nodes"] => nodes::list(visit).await,
            ["nodes", name] => nodes::page(visit, name).await,
            ["hooks"] => hooks::page(visit).await,
            ["hooks", "runs"] => hooks::runs(visit).await,
            path => actions::page(visit, path).await,
        }
    }

    async fn login(&self, values: &[(String, String)], from: IpAddr) -> Result<Response<Body>, Refusal> {
        let value = |name: &str| {
            let found = values.iter().find(|(known, _)| known == name);
            found.map(|(_, value)| value.as_str()).unwrap_or_default()
        };
        let name = value("name");
        match self.logins.login(from, name, value("password")).await {
            Ok((_, stamp)) => {
                tracing::info!(user = name, "logged in to the console");
                Ok(redirect(next(value("next")), Some(&self.sessions.begin(name, stamp)?)))
            }
            Err(refusal) if refusal.status == StatusCode::UNAUTHORIZED => {
                tracing::info!(user = name, "console login failed");
                Ok(login_page(values, Some(&refusal.explain)))
            }
            Err(refusal) => Err(refusal),
        }
    }

    fn log_out(&self, headers: &HeaderMap) -> Response<Body> {
        redirect("/console/login", Some(&self.sessions.end(headers)))
    }
}

/// Where somebody wanted to go before he had to log in: a page of the console, and nothing else.
fn next(wanted: &str) -> &str {
    let is_page =
        wanted.strip_prefix("/console").is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '?']));
    if is_page && !wanted.chars().any(|c| c.is_control() || c == '\\') { wanted } else { "/console" }
}

/// What a form sent.
async fn form(body: Incoming) -> Result<Vec<(String, String)>, Refusal> {
    let limited = http_body_util::Limited::new(body, FORM_BYTES_MAX);
    let slow = |_| Refusal::new(StatusCode::REQUEST_TIMEOUT, "timed out reading the form");
    let read = timeout(FORM_LIMIT, limited.collect()).await.map_err(slow)?;
    let read = read.map_err(|error| Refusal::bad(format!("cannot read the form: {error}")))?.to_bytes();
    query(str::from_utf8(&read).map_err(|_| Refusal::bad("the form is not valid UTF-8"))?)
}

fn login_page(values: &[(String, String)], wrong: Option<&str>) -> Response<Body> {
    let next = values.iter().find(|(name, _)| name == "next").map(|(_, value)| value.as_str());
    let status = if wrong.is_some() { StatusCode::UNAUTHORIZED } else { StatusCode::OK };
    plain(
        status,
        "Log in",
        &html! {
            h1 { "Muster" }
            form .card method="post" action="/console/login" {
                @if let Some(wrong) = wrong { p .error role="alert" { (wrong) } }
                input type="hidden" name="next" value=(next.unwrap_or_default());
                label { "Username" input name="name" autocomplete="username" required autofocus; }
                label { "Password" input name="password" type="password" autocomplete="current-password" required; }
                button .primary { "Log in" }
            }
        },
    )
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_the_login_nobody_is_sent_elsewhere() {
        for (wanted, to) in [
            ("/console/jobs/17?x=1", "/console/jobs/17?x=1"),
            ("/console?x", "/console?x"),
            ("", "/console"),
            ("https://elsewhere/console", "/console"),
            ("//elsewhere", "/console"),
            ("/consoles", "/console"),
            ("/console/\\elsewhere", "/console"),
            ("/console/\r\nset-cookie: x", "/console"),
        ] {
            assert_eq!(next(wanted), to, "{wanted}");
        }
    }
}
