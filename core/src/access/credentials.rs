//! The stored users, their API tokens, and the provider for single sign-on.

use std::{collections::BTreeSet, fmt};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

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
}

/// An API token. It has its user's present rights, narrowed by its own role and project.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub user: UserName,
    pub name: TokenName,
    pub secret_sha256: Secret,
    pub role: Option<ClientRole>,
    pub project: Option<Uuid>,
    pub created_ms: u64,
    pub expires_ms: u64,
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
}

impl fmt::Debug for OidcProvider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OidcProvider").field("issuer", &self.issuer).finish_non_exhaustive()
    }
}
