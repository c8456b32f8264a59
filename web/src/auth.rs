//! Authentication. Users of the users file are checked here; all other passwords, tokens and sessions by the master.

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use http::StatusCode;
use muster_client::{Master, ask};
use muster_host::{
    lock,
    web::{SESSION_PREFIX, TOKEN_PREFIX},
};
use muster_proto::{
    transport::{Forwarded, Role},
    v1::{
        CodeProof, GetCallerRequest, GetCallerResponse, LoginRequest, LoginResponse, PasswordProof,
        ReportLoginRequest, login_request::Proof,
    },
};
use sha2::{Digest, Sha256};
use tokio::time::timeout;
use tonic::{Code, Status};

use crate::{
    answer::{Refusal, cut},
    login::{Logins, wrong_password},
    users::Stamp,
};

const SECRET_DIGITS: usize = 64;
/// Cached sessions of API clients. One that is evicted only logs in again.
const API_SESSIONS_MAX: usize = 4096;
/// Other logins from the same address wait meanwhile.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(12);

/// A user's credential for the master. It has no `Debug`, which would print the secret.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Credential {
    /// A user of the users file, for whom this daemon vouches.
    File { name: String, role: Role },
    /// A session or an API token.
    Secret(String),
}

/// The sender of a request.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct User {
    pub(crate) credential: Credential,
    pub(crate) address: IpAddr,
}

impl User {
    /// Returns a connection that acts for this user, and the master's description of a secret's owner.
    pub(crate) async fn connect(
        &self,
        gateway: &Master,
    ) -> Result<(Master, Option<GetCallerResponse>), Refusal> {
        let gateway = gateway.with_client_address(self.address);
        match &self.credential {
            Credential::File { name, role } => {
                let user = Forwarded { role: *role, user: name.clone(), node: "web".to_owned() };
                Ok((gateway.asking_for(user), None))
            }
            Credential::Secret(secret) => {
                let master = gateway.with_token(secret);
                let asked =
                    ask(&master, async |master| master.access().get_caller(GetCallerRequest {}).await);
                let caller = Box::pin(asked).await?;
                Ok((master, Some(caller)))
            }
        }
    }
}

/// Whether a text has the form of a token or a session.
pub(crate) fn is_secret(text: &str, prefix: &str) -> bool {
    text.strip_prefix(prefix).is_some_and(|digits| {
        digits.len() == SECRET_DIGITS && digits.bytes().all(|it| it.is_ascii_hexdigit())
    })
}

/// A successful login with a password.
pub(crate) enum Login {
    File(Stamp),
    Cluster(Box<LoginResponse>),
}

/// The session of a stored user whose API client sends the password with each request.
struct ApiSession {
    secret: String,
    password_digest: [u8; 32],
}

fn password_digest(salt: &str, password: &str) -> [u8; 32] {
    Sha256::new().chain_update(salt).chain_update(password).finalize().into()
}

pub(crate) struct Authenticator {
    /// The connection with this daemon's own identity.
    pub(crate) gateway: Master,
    pub(crate) logins: Arc<Logins>,
    api_sessions: Mutex<HashMap<String, ApiSession>>,
}

impl Authenticator {
    pub(crate) fn new(gateway: Master, logins: Arc<Logins>) -> Arc<Self> {
        Arc::new(Self { gateway, logins, api_sessions: Mutex::default() })
    }

    /// Checks the console's login form.
    pub(crate) async fn log_in(
        self: &Arc<Self>,
        from: IpAddr,
        proof: PasswordProof,
    ) -> Result<Login, Refusal> {
        if self.logins.is_in_file(&proof.name)? {
            let (_, stamp) = self.check_file(from, &proof).await?;
            self.report(from, ReportLoginRequest { name: proof.name, ..Default::default() });
            return Ok(Login::File(stamp));
        }
        let this = self.clone();
        let check = async move { this.check_stored(from, proof).await };
        Ok(Login::Cluster(Box::new(self.logins.throttled(from, check).await?)))
    }

    /// Checks the code with which the console's login continues.
    pub(crate) async fn check_code(
        self: &Arc<Self>,
        from: IpAddr,
        proof: CodeProof,
    ) -> Result<Login, Refusal> {
        let this = self.clone();
        let check = async move {
            let silent = |_| Status::deadline_exceeded("the master does not answer");
            match timeout(LOGIN_TIMEOUT, this.prove(from, Proof::Code(proof))).await.map_err(silent)? {
                Err(status) if status.code() == Code::Unauthenticated => {
                    Err(Refusal::new(StatusCode::UNAUTHORIZED, status.message()))
                }
                answer => Ok(answer?),
            }
        };
        Ok(Login::Cluster(Box::new(self.logins.throttled(from, check).await?)))
    }

    /// Checks HTTP Basic credentials.
    pub(crate) async fn basic(
        self: &Arc<Self>,
        from: IpAddr,
        proof: PasswordProof,
    ) -> Result<Credential, Refusal> {
        if is_secret(&proof.password, TOKEN_PREFIX) {
            return Ok(Credential::Secret(proof.password));
        }
        if self.logins.is_in_file(&proof.name)? {
            let (role, _) = self.check_file(from, &proof).await?;
            return Ok(Credential::File { name: proof.name, role });
        }
        Ok(Credential::Secret(self.logins.throttled(from, self.clone().api_session(from, proof)).await?))
    }

    /// Drops a cached session that the master has ended, and returns whether the credential was one.
    pub(crate) fn forget(&self, credential: &Credential) -> bool {
        match credential {
            Credential::Secret(secret) if is_secret(secret, SESSION_PREFIX) => {
                lock(&self.api_sessions).retain(|_, session| session.secret != *secret);
                true
            }
            Credential::Secret(_) | Credential::File { .. } => false,
        }
    }

    async fn api_session(self: Arc<Self>, from: IpAddr, proof: PasswordProof) -> Result<String, Refusal> {
        if let Some(session) = lock(&self.api_sessions).get(&proof.name)
            && session.password_digest == password_digest(&session.secret, &proof.password)
        {
            return Ok(session.secret.clone());
        }
        let secret = self.check_stored(from, proof.clone()).await?.session;
        let mut sessions = lock(&self.api_sessions);
        if sessions.len() >= API_SESSIONS_MAX {
            sessions.extract_if(|_, _| true).next();
        }
        let password_digest = password_digest(&secret, &proof.password);
        sessions.insert(proof.name, ApiSession { secret: secret.clone(), password_digest });
        Ok(secret)
    }

    async fn check_file(&self, from: IpAddr, proof: &PasswordProof) -> Result<(Role, Stamp), Refusal> {
        let (gateway, name) = (self.gateway.with_client_address(from), proof.name.clone());
        let on_failure = move || report(gateway, ReportLoginRequest { name, failed: true, is_logout: false });
        self.logins.login(from, &proof.name, &proof.password, on_failure).await
    }

    async fn check_stored(&self, from: IpAddr, proof: PasswordProof) -> Result<LoginResponse, Refusal> {
        let silent = |_| Status::deadline_exceeded("the master does not answer");
        match timeout(LOGIN_TIMEOUT, self.prove(from, Proof::Password(proof))).await.map_err(silent)? {
            // The same words as for the users file, so that they do not tell where a name exists.
            Err(status) if matches!(status.code(), Code::Unauthenticated | Code::InvalidArgument) => {
                Err(wrong_password())
            }
            answer => Ok(answer?),
        }
    }

    /// Exchanges a proof for a session.
    pub(crate) async fn prove(&self, from: IpAddr, proof: Proof) -> Result<LoginResponse, Status> {
        let log_in = |master: Master| {
            let request = LoginRequest { proof: Some(proof.clone()) };
            async move { master.logins().login(request).await }
        };
        ask(&self.gateway.with_client_address(from), log_in).await
    }

    /// Adds an event to the audit trail, without waiting for the master.
    pub(crate) fn report(&self, from: IpAddr, event: ReportLoginRequest) {
        report(self.gateway.with_client_address(from), event);
    }
}

fn report(gateway: Master, event: ReportLoginRequest) {
    let event = ReportLoginRequest { name: cut(event.name), ..event };
    tokio::spawn(async move {
        if let Ok(Err(status)) = timeout(LOGIN_TIMEOUT, gateway.logins().report_login(event)).await {
            tracing::debug!(error = status.message(), "cannot add a login to the audit trail");
        }
    });
}
