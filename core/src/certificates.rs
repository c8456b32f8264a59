//! Certificate types used by the model and by node calls.

use serde::{Deserialize, Serialize};

/// SHA-256 of a certificate's DER form, hexadecimal.
pub type Fingerprint = String;

/// The role that a client certificate grants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientRole {
    Reader,
    /// Also submits and cancels.
    Operator,
    /// Also tokens, certificates, parameters, destroy.
    Admin,
}

impl ClientRole {
    /// `reader`, `operator` or `admin`.
    pub fn as_str(self) -> &'static str {
        match self {
            ClientRole::Reader => "reader",
            ClientRole::Operator => "operator",
            ClientRole::Admin => "admin",
        }
    }

    /// Parses a role's name.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "reader" => Some(ClientRole::Reader),
            "operator" => Some(ClientRole::Operator),
            "admin" => Some(ClientRole::Admin),
            _ => None,
        }
    }
}
