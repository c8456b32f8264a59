//! The identity of a caller, as jobs, hooks and the audit trail record it.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{certificates::ClientRole, hooks::Env};

/// The way in which a caller was authenticated. Each kind has its own names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallerKind {
    Local,
    Certificate,
    Token,
    Password,
    Oidc,
    /// The cluster itself.
    System,
}

impl CallerKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::Certificate => "certificate",
            Self::Token => "token",
            Self::Password => "password",
            Self::Oidc => "oidc",
            Self::System => "system",
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        let all = [Self::Local, Self::Certificate, Self::Token, Self::Password, Self::Oidc, Self::System];
        all.into_iter().find(|kind| kind.as_str() == text)
    }
}

/// The name of a user or a group, with its kind: `oidc:alice`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Subject {
    pub kind: CallerKind,
    pub name: String,
}

impl Subject {
    pub const EXPECTED: &str = "expected NAME or KIND:NAME, where KIND is local, certificate, password or oidc, \
                                and NAME has 1 to 255 bytes and no control characters";

    /// Parses `KIND:NAME`. A bare name is that of a password user.
    pub fn parse(text: &str) -> Option<Self> {
        let (kind, name) = text.split_once(':').unwrap_or(("password", text));
        Self::is_name(name).then_some(Subject { kind: CallerKind::parse(kind)?, name: name.to_owned() })
    }

    pub fn is_name(name: &str) -> bool {
        crate::names::is_subject_name(name)
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind.as_str(), self.name)
    }
}

/// An authenticated caller. What is unknown or does not apply is empty.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    pub kind: CallerKind,
    /// Of a token: `USER/TOKEN`.
    pub name: String,
    pub groups: Vec<String>,
    /// Its role for the request.
    pub role: Option<ClientRole>,
    /// An IP address, or the node of a local caller.
    pub address: String,
    /// The subject that passed the request on.
    pub gateway: String,
    /// The user who logged in to the host, whom `sudo` does not change.
    pub login_user: String,
}

impl Caller {
    pub fn new(kind: CallerKind, name: impl Into<String>) -> Self {
        let (groups, role, address, gateway, login_user) = Default::default();
        Caller { kind, name: name.into(), groups, role, address, gateway, login_user }
    }

    /// Returns the caller of a job that the cluster submits itself.
    pub fn system(name: &str) -> Self {
        Caller { role: Some(ClientRole::Admin), ..Caller::new(CallerKind::System, name) }
    }

    /// Returns root behind `sudo`, for references and tests.
    pub fn example() -> Self {
        Caller {
            groups: vec!["root".to_owned()],
            role: Some(ClientRole::Admin),
            address: "node1".to_owned(),
            login_user: "joe".to_owned(),
            ..Caller::new(CallerKind::Local, "root")
        }
    }

    pub fn subject(&self) -> Subject {
        Subject { kind: self.kind, name: self.name.clone() }
    }

    /// Returns the subject whose grants apply: for a token, its user.
    pub fn owner(&self) -> Subject {
        match self.name.split_once('/').filter(|_| self.kind == CallerKind::Token) {
            Some((user, _)) => Subject { kind: CallerKind::Password, name: user.to_owned() },
            None => self.subject(),
        }
    }

    /// Returns `GANETI_JOB_USER`. Kinds that older scripts do not know cannot pass for one that they trust.
    pub fn job_user(&self) -> String {
        let gateway = self.gateway.split_once(':').map_or("", |(_, name)| name);
        match self.kind {
            CallerKind::Local | CallerKind::Certificate | CallerKind::System => self.name.clone(),
            CallerKind::Token => self.subject().to_string(),
            CallerKind::Password => format!("{} via {gateway}", self.name),
            CallerKind::Oidc => format!("{} via {gateway}", self.subject()),
        }
    }

    /// Returns the variables `GANETI_CALLER_*`.
    pub fn env(&self) -> Env {
        // A group with a comma must not pass for two.
        let groups = Vec::from_iter(self.groups.iter().map(|it| it.replace('%', "%25").replace(',', "%2C")));
        Env::new()
            .set("CALLER_KIND", self.kind.as_str())
            .set("CALLER_NAME", &self.name)
            .set("CALLER_GROUPS", groups.join(","))
            .set("CALLER_ROLE", self.role.map_or("", ClientRole::as_str))
            .set("CALLER_ADDRESS", &self.address)
            .set("CALLER_GATEWAY", &self.gateway)
            .set("CALLER_LOGIN_USER", &self.login_user)
    }
}
