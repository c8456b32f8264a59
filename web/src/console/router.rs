//! The entry of every console request: it checks the method, the origin and the session, and dispatches by path.

use std::{net::IpAddr, sync::Arc, time::Duration};

use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header, request::Parts};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use maud::{Html, html};
use muster_proto::transport::Role;
use tokio::time::{sleep, timeout};

use super::{
    actions, assets,
    book::Book,
    guest::{Device, Guests},
    live::{self, Live},
    login::{self, value_of},
    pages::{Pages, audit, backup_files, help},
    request::{Values, address},
    rights::{Rights, Roles},
    routes, second_factor,
    sessions::{Sessions, is_from_elsewhere, is_from_here},
    sso,
    ui::{document, plain, redirect},
};
use crate::{
    answer::{Body, Refusal},
    auth::{Authenticator, Credential, User},
    rapi::{query, segments},
    settings::Settings,
};

/// The largest form.
const FORM_BYTES_MAX: usize = 64 << 10;
/// A form has so long to arrive.
const FORM_LIMIT: Duration = Duration::from_secs(10);
/// Between two checks of the session behind a live page.
const SESSION_CHECK_PERIOD: Duration = Duration::from_secs(2);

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
    auth: Arc<Authenticator>,
    sessions: Sessions,
    pages: Arc<Pages>,
    live: Arc<Live>,
    guests: Guests,
    settings: Settings,
}

impl Console {
    pub(crate) fn new(auth: Arc<Authenticator>, settings: Settings) -> Arc<Self> {
        let pages = Arc::new(Pages::new(auth.gateway.clone()));
        let live = Live::start(auth.gateway.clone(), pages.clone());
        Arc::new(Self {
            auth,
            sessions: Sessions::default(),
            pages,
            live,
            guests: Guests::new(settings.clone()),
            settings,
        })
    }

    fn book(&self) -> Book {
        Book(self.settings.borrow().config.manual_dir.clone())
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
            // These start a reader, and are audited in the user's name.
            (&Method::GET, ["backups", _, "files" | "download"]) if is_from_elsewhere(&head.headers) => {
                return Err(Refusal::new(
                    StatusCode::FORBIDDEN,
                    "open the files from the page of the instance's backups",
                ));
            }
            (&Method::GET | &Method::POST, _) => {}
            _ => {
                return Err(Refusal::new(
                    StatusCode::METHOD_NOT_ALLOWED,
                    "method not allowed: use GET to read a page",
                ));
            }
        }
        if !routes::exists(&head.method, &path) {
            return Err(Refusal::not_found());
        }
        let is_sent = head.method == Method::POST;
        if is_sent && (path == ["upload-image"] || path == ["import-ova"]) {
            return Box::pin(self.upload(head, &path, body, from)).await;
        }
        let values = if is_sent { form(body).await? } else { query(head.uri.query().unwrap_or_default())? };
        match (is_sent, &path[..]) {
            (true, ["login"]) => login::submit(&self.auth, &self.sessions, &values, from).await,
            (false, ["second-factor"]) => Ok(second_factor::enrolment_page(None)),
            (false, ["sso"]) => sso::begin(&self.auth, &head.headers, &values, from).await,
            (false, ["sso", "callback"]) => sso::finish(&self.auth, &head.headers, &values, from).await,
            (_, path) => self.with_session(head, path, values, from).await,
        }
    }

    /// Takes an image or a part of an OVA. The form values are in the URL, because the body is the file.
    async fn upload(
        &self,
        head: &Parts,
        path: &[&str],
        body: Incoming,
        from: IpAddr,
    ) -> Result<Response<Body>, Refusal> {
        let credential = self.sessions.person(&head.headers, &self.auth.logins)?;
        let credential = credential.ok_or_else(|| Refusal::new(StatusCode::UNAUTHORIZED, "not logged in"))?;
        let values = query(head.uri.query().unwrap_or_default())?;
        let visit = self.pages.request(&User { credential, address: from }, values).await?;
        if path == ["import-ova"] {
            Box::pin(actions::ova::import(&visit, head, body)).await
        } else {
            actions::upload(&visit, head, body).await
        }
    }

    /// Answers for the user of the cookie, or asks for a login.
    async fn with_session(
        self: &Arc<Self>,
        head: &Parts,
        path: &[&str],
        values: Values,
        from: IpAddr,
    ) -> Result<Response<Body>, Refusal> {
        let next = value_of(&values, "next").to_owned();
        let mut objection = None;
        let credential = self.sessions.person(&head.headers, &self.auth.logins)?;
        let has_session = credential.is_some();
        if let Some(credential) = credential {
            let user = User { credential, address: from };
            match self.for_user(head, &user, path, values).await {
                // The master refuses a name of the users file that is also a stored user, and says so.
                Err(refusal) if refusal.status == StatusCode::UNAUTHORIZED => {
                    objection = matches!(user.credential, Credential::File { .. }).then_some(refusal);
                }
                answer => return answer,
            }
        }
        let mut response = match path {
            ["live"] | ["instances", _, _, "socket"] => {
                return Err(Refusal::new(StatusCode::UNAUTHORIZED, "not logged in"));
            }
            _ if path == ["login"] || objection.is_some() => {
                login::page(&self.auth, &next, objection.as_ref()).await
            }
            _ => {
                let asked = head.uri.path_and_query().filter(|_| head.method == Method::GET);
                redirect(&address("/console/login", &[("next", asked.map_or("", |it| it.as_str()))]), None)
            }
        };
        if has_session {
            response
                .headers_mut()
                .extend(self.sessions.end(&head.headers).parse().ok().map(|it| (header::SET_COOKIE, it)));
        }
        Ok(response)
    }

    async fn for_user(
        self: &Arc<Self>,
        head: &Parts,
        user: &User,
        path: &[&str],
        values: Values,
    ) -> Result<Response<Body>, Refusal> {
        // For the users file, all but the last work without a master.
        match path {
            ["login"] => {
                user.connect(&self.auth.gateway).await?;
                Ok(redirect(login::next(value_of(&values, "next")), None))
            }
            ["logout"] => {
                login::log_out(&self.auth, user).await;
                Ok(redirect("/console/login", Some(&self.sessions.end(&head.headers))))
            }
            ["live"] => self.follow(&head.headers, user, value_of(&values, "page")).await,
            ["vendor", file @ ..] => {
                user.connect(&self.auth.gateway).await?;
                self.guests.vendor().file(file).await
            }
            ["manual", file @ ..] => {
                user.connect(&self.auth.gateway).await?;
                self.book().file(file).await
            }
            _ => Box::pin(self.dispatch(head, user, path, values)).await,
        }
    }

    async fn dispatch(
        self: &Arc<Self>,
        head: &Parts,
        user: &User,
        path: &[&str],
        values: Values,
    ) -> Result<Response<Body>, Refusal> {
        let mut visit = self.pages.request(user, values).await?;
        // The built-in pages are for a host without the book. A browser keeps the link's section across the redirect.
        if let ["help", name @ ..] = path
            && let Some(address) = help::path_of(name).and_then(|page| self.book().address_of(page))
        {
            return Ok(redirect(&address, None));
        }
        let asked = head.uri.path_and_query().map_or("", |it| it.as_str());
        let device = path.get(2).copied().and_then(Device::named);
        if let (["instances", name, ..], Some(_)) = (path, device) {
            visit = visit.for_instance(name).await?;
        }
        match (head.method == Method::POST, path, device) {
            (true, ["instances", name, _], Some(Device::Serial)) => {
                self.guests.emulated.type_in(&visit, name).await
            }
            (true, ..) => Box::pin(actions::submit(&visit, &self.auth, path)).await,
            (false, ["instances", name, _], Some(device)) => {
                self.guests.page(&visit, name, device, asked).await
            }
            (false, ["instances", name, _, "socket"], Some(device)) => {
                let (console, headers) = (self.clone(), head.headers.clone());
                let is_allowed = move || match console.sessions.person(&headers, &console.auth.logins) {
                    Ok(Some(Credential::File { role, .. })) => role >= Role::Operator,
                    // The master ends the stream.
                    Ok(Some(Credential::Secret(_))) => true,
                    Ok(None) | Err(_) => false,
                };
                self.guests.socket(head, &visit, name, device, is_allowed)
            }
            (false, ["backups", name, "download"], _) => {
                Box::pin(backup_files::download(&visit, head, name)).await
            }
            (false, ["audit.csv"], _) => Box::pin(audit::download(&visit)).await,
            (false, ..) => Ok(document(&visit, &self.pages.render(&visit, path).await?, asked)),
        }
    }

    /// Streams the changes of a page.
    async fn follow(
        self: &Arc<Self>,
        headers: &HeaderMap,
        user: &User,
        page: &str,
    ) -> Result<Response<Body>, Refusal> {
        let roles = match Rights::fetch(&self.auth.gateway, user).await {
            Err(refusal) if refusal.status == StatusCode::SERVICE_UNAVAILABLE => {
                return Ok(live::interrupted(refusal.explain));
            }
            fetched => fetched?.1.roles,
        };
        let path = segments(page.split('?').next().unwrap_or_default())?;
        let events = match path.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["console", "instances", name, "terminal"] => {
                let visit = self.pages.request(user, Vec::new()).await?.for_instance(name).await?;
                self.guests.emulated.follow(&visit, name).await?
            }
            _ => self.live.follow(user, roles.clone(), page),
        };
        Ok(live::until(events, self.clone().session_change(headers.clone(), user.clone(), roles)))
    }

    /// Waits until a session can no longer be shown to have these roles.
    async fn session_change(self: Arc<Self>, headers: HeaderMap, user: User, roles: Roles) {
        loop {
            sleep(SESSION_CHECK_PERIOD).await;
            let credential = self.sessions.person(&headers, &self.auth.logins).ok().flatten();
            if credential.as_ref() != Some(&user.credential)
                || !Rights::fetch(&self.auth.gateway, &user)
                    .await
                    .is_ok_and(|(_, rights)| rights.roles == roles)
            {
                return;
            }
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
    let explain: Html = html! {
        h1 { (title) }
        p { (refusal.explain) }
        p { a href="/console" { "Go to the overview" } }
    };
    plain(refusal.status, title, &explain)
}
