//! The stored users, their API tokens, and the provider for single sign-on.

use std::{collections::BTreeSet, fmt};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Subject;
use crate::{
    certificates::ClientRole,
    names::{GroupName, TokenName, UserName},
    params::REDACTED,
};

/// A hash that stays out of debug output.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub String);

impl Secret {
    pub(crate) fn redact(&mut self) {
        self.0 = REDACTED.to_owned();
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(REDACTED)
    }
}

/// A user in the cluster's store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub name: UserName,
    /// An Argon2 PHC string.
    pub password_hash: Option<Secret>,
    pub groups: BTreeSet<GroupName>,
    pub disabled: bool,
    /// A session is valid while this has the value that it had at the login.
    pub stamp: Uuid,
    /// The project whose admins manage the user, who therefore has rights nowhere else.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<Uuid>,
    /// `None` follows the cluster's [`LoginPolicy`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requires_second_factor: Option<bool>,
    /// The user's second factor is valid while this has the value that it had at the enrolment.
    #[serde(default, skip_serializing_if = "Uuid::is_nil")]
    pub factor_stamp: Uuid,
}

impl User {
    /// Returns a user without a password and groups.
    pub fn new(name: UserName, stamp: Uuid) -> Self {
        User {
            name,
            password_hash: None,
            groups: BTreeSet::new(),
            disabled: false,
            stamp,
            project: None,
            requires_second_factor: None,
            factor_stamp: stamp,
        }
    }
}

/// The rules for the logins of all stored users.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginPolicy {
    pub requires_second_factor: bool,
}

/// An API token. It has its user's present rights, narrowed by its own role and project.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub user: UserName,
    pub name: TokenName,
    /// After [`SUSPENDED`] while the token is suspended.
    pub secret_sha256: Secret,
    pub role: Option<ClientRole>,
    pub project: Option<Uuid>,
    pub created_ms: u64,
    pub expires_ms: u64,
    /// `None` if it is from before 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub creator: Option<Subject>,
}

/// Precedes the hash of a suspended token, as it does that of a locked password in shadow(5). No secret matches the result.
pub(super) const SUSPENDED: char = '!';

impl Token {
    pub fn is_suspended(&self) -> bool {
        self.secret_sha256.0.starts_with(SUSPENDED)
    }

    /// Returns the hash of its secret.
    pub fn hash(&self) -> &str {
        Self::hash_of_key(&self.secret_sha256.0)
    }

    /// Returns the hash in the key of a token's record.
    pub(crate) fn hash_of_key(key: &str) -> &str {
        key.trim_start_matches(SUSPENDED)
    }

    pub(crate) fn suspended_hash(&self) -> Secret {
        Secret(format!("{SUSPENDED}{}", self.hash()))
    }

    /// Returns `USER/TOKEN`.
    pub fn full_name(&self) -> String {
        format!("{}/{}", self.user, self.name)
    }
}

/// An OpenID Connect provider, and the cluster's registration there.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidcProvider {
    pub issuer: String,
    pub client_id: String,
    pub client_secret: Option<String>,
    pub name_claim: String,
    pub groups_claim: String,
    pub scopes: Vec<String>,
    pub ca_pem: Option<String>,
    /// The audiences that an ID token may have besides the client. `*` is any, if the token's `azp` is the client.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_audiences: Vec<String>,
    /// Accepts the name claim `email` without `email_verified`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trust_email: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lowercase_names: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_userinfo: bool,
    /// Refuses a login without the groups claim.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub require_groups: bool,
}

impl fmt::Debug for OidcProvider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OidcProvider").field("issuer", &self.issuer).finish_non_exhaustive()
    }
}
