//! Routes each request to the console or to Ganeti's remote API. For the API, it also authenticates the user, parses the request
//! and calls the master on that user's behalf.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use http::{HeaderMap, Method, Request, Response, StatusCode, header, request::Parts};
use http_body_util::BodyExt;
use hyper::body::{Bytes, Incoming};
use muster_client::{Master, ask};
use muster_host::web::TOKEN_PREFIX;
use muster_proto::{
    transport::Role,
    v1::{ListProjectsRequest, PasswordProof},
};
use serde_json::Value;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout, timeout_at},
};

use crate::{
    answer::{Body, JSON, METRICS, Refusal, cut, refused, whole},
    auth::{Authenticator, Credential, User, is_secret},
    console::{self, Console},
    login::Logins,
    metrics,
    rapi::{self, ApiRequest, opcodes::Names},
    settings::Settings,
};

/// The largest body; one that makes instances has some kilobytes.
const BODY_BYTES_MAX: usize = 256 << 10;
/// The largest body without a login: enough for a list of fields, too little for strangers to fill the memory.
const ANONYMOUS_BODY_BYTES_MAX: usize = 8 << 10;
/// The nesting at which `serde_json` stops.
const JSON_DEPTH_MAX: usize = 127;
/// So much is read of one that nobody wants.
const SKIPPED_BYTES_MAX: usize = 32 << 20;
/// A body has so long to arrive.
const BODY_LIMIT: Duration = Duration::from_secs(10);
/// Requests at a time that the master is asked for; others wait their turn,
const REQUESTS_MAX: usize = 16;
/// but no longer than this.
const TURN_LIMIT: Duration = Duration::from_secs(30);
/// Clients at a time that wait for jobs. The master takes 256 calls of a connection, and the others must not wait for these.
const WAITS_MAX: usize = 128;
/// Who waits for a change is told after so long that there was none, and asks again.
const WAIT_LIMIT: Duration = Duration::from_secs(20);
/// Answers that are made and not sent yet, in KiB: slow clients must not fill the memory.
const ANSWERS_KIB_MAX: u32 = 64 << 10;

/// The top-level request handler, with its concurrency limits.
pub(crate) struct Site {
    auth: Arc<Authenticator>,
    console: Arc<Console>,
    settings: Settings,
    requests: Semaphore,
    waits: Semaphore,
    answers: Arc<Semaphore>,
}

/// An answer, with the room that it takes until it is sent.
struct Sending {
    text: String,
    _room: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Sending {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl Site {
    pub(crate) fn new(master: Master, logins: Arc<Logins>, settings: Settings) -> Self {
        let auth = Authenticator::new(master, logins);
        Self {
            console: Console::new(auth.clone(), settings.clone()),
            auth,
            settings,
            requests: Semaphore::new(REQUESTS_MAX),
            waits: Semaphore::new(WAITS_MAX),
            answers: Arc::new(Semaphore::new(usize::try_from(ANSWERS_KIB_MAX).unwrap_or(usize::MAX))),
        }
    }

    pub(crate) async fn answer(&self, request: Request<Incoming>, address: SocketAddr) -> Response<Body> {
        if console::is_for_people(&request) {
            let (head, body) = request.into_parts();
            return self.console.answer(&head, body, address.ip()).await;
        }
        let (method, path) = (request.method().clone(), cut(request.uri().path().to_owned()));
        let answer = match self.ask(request, address.ip()).await {
            Ok(ask) => self.carry_out(ask).await,
            Err(refusal) => Err(refusal),
        };
        answer.unwrap_or_else(|refusal| {
            tracing::info!(%address, %method, path, status = refusal.status.as_u16(), explain = refusal.explain, "refused");
            refused(&refusal)
        })
    }

    /// Asks the master when it is this request's turn, which ends when there is room for the answer.
    async fn carry_out(&self, mut ask: ApiRequest) -> Result<Response<Body>, Refusal> {
        let _turn = if ask.waits() {
            ask.until = Instant::now() + WAIT_LIMIT;
            // Who gets no place has waited all the same, and is told how things are.
            timeout_at(ask.until, self.waits.acquire()).await.ok()
        } else {
            Some(timeout(TURN_LIMIT, self.requests.acquire()).await.map_err(|_| busy("requests"))?)
        };
        let (kind, text) = if ask.method == Method::GET && ask.path == ["metrics"] {
            (METRICS, metrics::page(&ask.master).await?)
        } else {
            (JSON, rapi::answer(&ask).await?.to_string())
        };
        let size = u32::try_from(text.len() / 1024 + 1).unwrap_or(u32::MAX).min(ANSWERS_KIB_MAX);
        let room = timeout(TURN_LIMIT, self.answers.clone().acquire_many_owned(size)).await;
        let Ok(Ok(room)) = room else { return Err(busy("responses waiting for slow clients")) };
        Ok(whole(kind, Bytes::from_owner(Sending { text, _room: room })))
    }

    /// Reads a request and finds out who sends it.
    async fn ask(&self, request: Request<Incoming>, from: IpAddr) -> Result<ApiRequest, Refusal> {
        let (head, mut body) = request.into_parts();
        let known = self.person(&head, from).await;
        let has_login = head.headers.contains_key(header::AUTHORIZATION);
        let bytes_max = if has_login { BODY_BYTES_MAX } else { ANONYMOUS_BODY_BYTES_MAX };
        let body = timeout(BODY_LIMIT, async {
            if known.is_ok() {
                return read(&mut body, bytes_max).await;
            }
            skip(&mut body).await;
            Ok(Vec::new())
        })
        .await;
        let (path, master) = known?;
        let too_slow = |_| Refusal::new(StatusCode::REQUEST_TIMEOUT, "timed out reading the request body");
        let body = match body.map_err(too_slow)??.trim_ascii() {
            [] => Value::Null,
            _ if !rapi::is_read(&head.method, &path) && !is_json(&head.headers) => {
                let given = head
                    .headers
                    .get(header::CONTENT_TYPE)
                    .map_or("missing".to_owned(), |kind| format!("{kind:?}"));
                let explain = format!("the Content-Type header is {given}; the body must be {JSON}");
                return Err(Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, explain));
            }
            text => serde_json::from_slice(text).map_err(|error| not_json(&error))?,
        };
        let query = rapi::query(head.uri.query().unwrap_or_default())?;
        let names = if self.settings.borrow().config.ganeti_opcodes { Names::Ganeti } else { Names::Muster };
        Ok(ApiRequest { master, names, method: head.method, path, query, body, until: Instant::now() })
    }

    /// What is asked for, and on whose behalf.
    async fn person(&self, head: &Parts, from: IpAddr) -> Result<(Vec<String>, Master), Refusal> {
        let path = rapi::segments(head.uri.path())?;
        let is_read = rapi::is_read(&head.method, &path);
        if !is_read {
            check_origin(&head.headers)?;
        }
        let user = self.user(head, &path, from).await?;
        if let (false, Credential::File { name, role: Role::Reader }) = (is_read, &user.credential) {
            return Err(Refusal::forbidden(format!("{name} has read-only access")));
        }
        let (master, _) = match user.connect(&self.auth.gateway).await {
            // The cached session has ended, but the password may still be right.
            Err(refusal)
                if refusal.status == StatusCode::UNAUTHORIZED && self.auth.forget(&user.credential) =>
            {
                self.user(head, &path, from).await?.connect(&self.auth.gateway).await?
            }
            connected => connected?,
        };
        Ok((path, master))
    }

    async fn user(&self, head: &Parts, path: &[String], address: IpAddr) -> Result<User, Refusal> {
        let is_open = self.settings.borrow().config.open_reads
            && rapi::is_read(&head.method, path)
            && !rapi::needs_login(path);
        let credential = match authorization(&head.headers)? {
            Some(Authorization::Bearer(token)) => Credential::Secret(token),
            Some(Authorization::Basic(proof)) => self.auth.basic(address, proof).await?,
            None if is_open => {
                if !rapi::is_constant(path) {
                    self.require_single_project().await?;
                }
                Credential::File { name: "anybody".to_owned(), role: Role::Reader }
            }
            None => return Err(Refusal::new(StatusCode::UNAUTHORIZED, "username and password are required")),
        };
        Ok(User { credential, address })
    }

    /// Refuses anonymous reads once there are projects: a confined user would see the others by omitting the password.
    async fn require_single_project(&self) -> Result<(), Refusal> {
        let _turn = timeout(TURN_LIMIT, self.requests.acquire()).await.map_err(|_| busy("requests"))?;
        let list = |master: Master| async move {
            master.access().list_projects(ListProjectsRequest::default()).await
        };
        if ask(&self.auth.gateway, list).await?.projects.len() > 1 {
            return Err(Refusal::new(
                StatusCode::UNAUTHORIZED,
                "username and password are required: open_reads does not apply to a cluster with projects",
            ));
        }
        Ok(())
    }
}

/// Lists all routes. A resource of the remote API answers every method, if only with 501.
pub(crate) fn routes() -> Vec<String> {
    let console = console::ROUTES.iter().map(|(method, path)| format!("{method} /console/{path}"));
    let api = rapi::RESOURCES.iter().map(|path| format!("* /{path}"));
    console.chain(api).chain(["GET /metrics".to_owned()]).collect()
}

fn busy(with: &str) -> Refusal {
    let limit = TURN_LIMIT.as_secs();
    Refusal::new(
        StatusCode::SERVICE_UNAVAILABLE,
        format!("timed out after {limit} s: too many {with}; try again later"),
    )
}

/// Refuses a change that a page of another origin sent: browsers add a remembered password to it. Other clients name no origin.
fn check_origin(headers: &HeaderMap) -> Result<(), Refusal> {
    let named = ["origin", "sec-fetch-site"].into_iter().find_map(|name| Some((name, headers.get(name)?)));
    match named {
        Some((name, value)) if !console::is_from_here(headers) => Err(Refusal::new(
            StatusCode::FORBIDDEN,
            format!("the {name} header is {value:?}; changes from another origin are refused"),
        )),
        Some(_) | None => Ok(()),
    }
}

fn is_json(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok()?.split(';').next());
    kind.is_some_and(|kind| kind.trim().eq_ignore_ascii_case(JSON))
}

fn not_json(error: &serde_json::Error) -> Refusal {
    let mut explain = format!("the body is not valid JSON: {error}");
    if explain.contains("recursion limit") {
        explain.push_str(&format!("; the limit is {JSON_DEPTH_MAX} levels of nesting"));
    }
    Refusal::bad(explain)
}

async fn read(body: &mut Incoming, bytes_max: usize) -> Result<Vec<u8>, Refusal> {
    let mut kept = Vec::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| Refusal::bad(format!("cannot read the request body: {error}")))?;
        let Ok(data) = frame.into_data() else { continue };
        if kept.len() + data.len() > bytes_max {
            skip(body).await;
            let explain = format!("the body is longer than {bytes_max} bytes");
            return Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, explain));
        }
        kept.extend_from_slice(&data);
    }
    Ok(kept)
}

/// Throws a body away: clients listen only when they have sent all.
async fn skip(body: &mut Incoming) {
    let mut length = 0;
    while let Some(Ok(frame)) = body.frame().await {
        length += frame.data_ref().map_or(0, Bytes::len);
        if length > SKIPPED_BYTES_MAX {
            break;
        }
    }
}

/// The content of an `Authorization` header.
enum Authorization {
    Basic(PasswordProof),
    Bearer(String),
}

fn authorization(headers: &HeaderMap) -> Result<Option<Authorization>, Refusal> {
    let Some(value) = headers.get(header::AUTHORIZATION) else { return Ok(None) };
    let (scheme, content) = value.to_str().ok().and_then(|text| text.split_once(' ')).unwrap_or_default();
    let content = content.trim();
    if scheme.eq_ignore_ascii_case("bearer") {
        if !is_secret(content, TOKEN_PREFIX) {
            return Err(Refusal::new(
                StatusCode::UNAUTHORIZED,
                "the bearer token is not an API token of Muster",
            ));
        }
        return Ok(Some(Authorization::Bearer(content.to_owned())));
    }
    let read = || {
        let decoded =
            BASE64_STANDARD.decode(content).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
        let (name, password) = str::from_utf8(&decoded).ok()?.split_once(':')?;
        Some(Authorization::Basic(PasswordProof {
            name: name.to_owned(),
            password: password.to_owned(),
            ..Default::default()
        }))
    };
    let usage = "use Basic authentication with a username and password, or Bearer with an API token";
    read().map(Some).ok_or_else(|| Refusal::bad(format!("invalid Authorization header: {usage}")))
}
