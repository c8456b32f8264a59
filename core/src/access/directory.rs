//! The part of the configuration that holds projects, users, tokens and grants, as one record each.

use std::{fmt, sync::Arc};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    Caller, CallerKind, LoginPolicy, OidcProvider, Project, Rights, Subject, Token, User,
    credentials::SUSPENDED,
};
use crate::{names::UserName, shared_map::SharedMap};

/// A user or a group that can have grants.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Grantee {
    pub is_group: bool,
    pub subject: Subject,
}

impl fmt::Display for Grantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_group { "group " } else { "" }, self.subject)
    }
}

/// All grants of one user or group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grants {
    pub grantee: Grantee,
    pub rights: Rights,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Record {
    Project(Project),
    User(User),
    Token(Token),
    Grants(Grants),
    /// With a stamp like [`User::stamp`].
    Oidc(OidcProvider, Uuid),
    LoginPolicy(LoginPolicy),
}

/// The identity of a [`Record`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Key {
    Project(Uuid),
    User(UserName),
    /// The hash of its secret.
    Token(String),
    Grants(Grantee),
    Oidc,
    LoginPolicy,
}

impl Record {
    pub fn key(&self) -> Key {
        match self {
            Record::Project(project) => Key::Project(project.uuid),
            Record::User(user) => Key::User(user.name.clone()),
            Record::Token(token) => Key::Token(token.secret_sha256.0.clone()),
            Record::Grants(grants) => Key::Grants(grants.grantee.clone()),
            Record::Oidc(..) => Key::Oidc,
            Record::LoginPolicy(_) => Key::LoginPolicy,
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Vec<Record>", into = "Vec<Record>")]
pub struct Access {
    /// Without the default project, unless that was modified.
    pub(crate) projects: SharedMap<Uuid, Project>,
    pub users: SharedMap<UserName, User>,
    /// By [`Token::secret_sha256`].
    pub tokens: SharedMap<String, Token>,
    pub grants: SharedMap<Grantee, Grants>,
    pub oidc: Option<(Arc<OidcProvider>, Uuid)>,
    pub login_policy: Option<LoginPolicy>,
}

impl Access {
    pub fn is_empty(&self) -> bool {
        *self == Access::default()
    }

    pub fn get(&self, key: &Key) -> Option<Record> {
        match key {
            Key::Project(uuid) => self.projects.get(uuid).cloned().map(Record::Project),
            Key::User(name) => self.users.get(name).cloned().map(Record::User),
            Key::Token(hash) => self.tokens.get(hash).cloned().map(Record::Token),
            Key::Grants(grantee) => self.grants.get(grantee).cloned().map(Record::Grants),
            Key::Oidc => self.oidc.as_ref().map(|(it, stamp)| Record::Oidc(OidcProvider::clone(it), *stamp)),
            Key::LoginPolicy => self.login_policy.map(Record::LoginPolicy),
        }
    }

    pub fn put(&mut self, record: Record) {
        match record {
            Record::Project(project) => self.projects.insert(project.uuid, project),
            Record::User(user) => self.users.insert(user.name.clone(), user),
            Record::Token(token) => self.tokens.insert(token.secret_sha256.0.clone(), token),
            Record::Grants(grants) => self.grants.insert(grants.grantee.clone(), grants),
            Record::Oidc(provider, stamp) => self.oidc = Some((provider.into(), stamp)),
            Record::LoginPolicy(policy) => self.login_policy = Some(policy),
        }
    }

    pub fn remove(&mut self, key: &Key) {
        match key {
            Key::Project(uuid) => drop(self.projects.remove(uuid)),
            Key::User(name) => drop(self.users.remove(name)),
            Key::Token(hash) => drop(self.tokens.remove(hash)),
            Key::Grants(grantee) => drop(self.grants.remove(grantee)),
            Key::Oidc => self.oidc = None,
            Key::LoginPolicy => self.login_policy = None,
        }
    }

    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(&UserName::parse(name).ok()?)
    }

    /// Whether a user must have a second factor to log in.
    pub fn requires_second_factor(&self, user: &User) -> bool {
        user.requires_second_factor.unwrap_or(self.login_policy.unwrap_or_default().requires_second_factor)
    }

    /// Finds a token by the hash of its secret, even if it is suspended.
    pub fn token(&self, hash: &str) -> Option<&Token> {
        self.tokens.get(hash).or_else(|| self.tokens.get(&format!("{SUSPENDED}{hash}")))
    }

    /// Finds a token by its caller's name, `USER/TOKEN`.
    pub fn token_named(&self, name: &str) -> Option<&Token> {
        self.tokens.values().find(|it| name.split_once('/') == Some((it.user.as_str(), it.name.as_str())))
    }

    /// Iterates over the grants of a caller and of its groups.
    pub fn grants_of(&self, caller: &Caller) -> impl Iterator<Item = &Grants> {
        let own = caller.owner();
        let kind = own.kind;
        let groups = caller.groups.iter().map(move |name| (true, Subject { kind, name: name.clone() }));
        groups
            .chain([(false, own)])
            .filter_map(|(is_group, subject)| self.grants.get(&Grantee { is_group, subject }))
    }

    pub fn rights_of(&self, caller: &Caller) -> Rights {
        self.grants_of(caller).fold(Rights::default(), |rights, grants| rights.with(&grants.rights))
    }

    /// Returns the caller and the rights of a token, unless it is suspended or its user is disabled.
    pub fn bearer(&self, token: &Token) -> Option<(Caller, Rights)> {
        if token.is_suspended() {
            return None;
        }
        let user = self.users.get(&token.user)?.caller()?;
        let rights = self.rights_of(&user).narrowed(token.role, token.project);
        Some((
            Caller { kind: CallerKind::Token, name: format!("{}/{}", token.user, token.name), ..user },
            rights,
        ))
    }
}

impl User {
    /// Returns the user as a caller, unless it is disabled.
    pub fn caller(&self) -> Option<Caller> {
        let groups = self.groups.iter().map(ToString::to_string).collect();
        (!self.disabled).then(|| Caller { groups, ..Caller::new(CallerKind::Password, self.name.as_str()) })
    }
}

impl From<Vec<Record>> for Access {
    fn from(records: Vec<Record>) -> Self {
        let mut access = Access::default();
        records.into_iter().for_each(|record| access.put(record));
        access
    }
}

impl From<Access> for Vec<Record> {
    fn from(access: Access) -> Self {
        let projects = access.projects.values().cloned().map(Record::Project);
        let users = access.users.values().cloned().map(Record::User);
        let tokens = access.tokens.values().cloned().map(Record::Token);
        let grants = access.grants.values().cloned().map(Record::Grants);
        let settings = [Key::Oidc, Key::LoginPolicy].into_iter().filter_map(|key| access.get(&key));
        projects.chain(users).chain(tokens).chain(grants).chain(settings).collect()
    }
}
