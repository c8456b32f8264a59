//! Refusals: a message for people, and a cause for programs.

use serde::{Deserialize, Serialize};

macro_rules! reasons {
    ($(#[$doc:meta] $name:ident = $text:literal $(by $constructor:ident)?,)+) => {
        /// The class of a refusal. Programs rely on the texts, which `docs/automation/grpc.md` lists.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Reason {
            $(#[$doc] #[serde(rename = $text)] $name,)+
        }

        impl Reason {
            pub const ALL: &[Reason] = &[$(Reason::$name),+];

            pub fn as_str(self) -> &'static str {
                match self { $(Reason::$name => $text,)+ }
            }
        }

        impl Refusal {
            $($(pub fn $constructor(message: String) -> Self {
                Refusal { message, cause: Reason::$name.into() }
            })?)+
        }
    };
}

reasons! {
    /// The name is taken.
    AlreadyExists = "already_exists" by already_exists,
    /// The object does not exist, or the caller may not see it.
    NotFound = "not_found" by not_found,
    /// No node, pool or network has room, or a fixed limit is reached.
    NoCapacity = "no_capacity" by no_capacity,
    /// The project's quota would be exceeded.
    QuotaExceeded = "quota_exceeded" by quota_exceeded,
    /// The instance policy, a project's list or a job filter forbids it.
    PolicyViolation = "policy_violation" by policy_violation,
    /// The instance has delete protection.
    Protected = "protected" by protected,
    /// Another object uses the object or the address.
    InUse = "in_use" by in_use,
    /// The object's present state does not allow it.
    WrongState = "wrong_state" by wrong_state,
    /// A required node is unreachable, offline, drained or not equipped.
    NodeUnavailable = "node_unavailable" by node_unavailable,
    /// A precondition does not hold, or a concurrent job interfered.
    Conflict = "conflict" by conflict,
    /// A description needs `allow_restart`.
    RestartRequired = "restart_required" by restart_required,
    /// A description needs `allow_data_loss`.
    DataLoss = "data_loss" by data_loss,
    /// A description changes a value that cannot change.
    Immutable = "immutable" by immutable,
    /// A value, or a combination of values, is invalid.
    InvalidArgument = "invalid_argument" by invalid,
    /// The caller lacks the role.
    PermissionDenied = "permission_denied" by permission_denied,
    /// The credential is missing, expired or revoked.
    Unauthenticated = "unauthenticated",
    /// A job that it depends on ended otherwise than required.
    DependencyFailed = "dependency_failed" by dependency_failed,
    /// The queue is full or drained, or the master is overloaded or stopping.
    Busy = "busy" by busy,
    /// Another candidate is the master.
    NotMaster = "not_master",
    /// This host knows no master.
    NoMaster = "no_master",
    /// None of the above.
    Other = "other" by other,
}

/// An object by kind and name, such as the network `lan`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectName {
    pub kind: String,
    pub name: String,
}

/// The machine-readable part of a refusal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cause {
    pub reason: Reason,
    /// Confined callers see it, so it is never an instance that the request did not name.
    pub object: Option<ObjectName>,
}

impl From<Reason> for Cause {
    fn from(reason: Reason) -> Self {
        Cause { reason, object: None }
    }
}

/// The reason why an operation cannot start. Clients print it after `cannot ACTION TARGET: `.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    pub message: String,
    pub cause: Cause,
}

impl Refusal {
    /// Reports an unknown name, with the nearest known one.
    pub fn unknown<'a>(kind: &str, name: &str, known: impl Iterator<Item = &'a str>) -> Self {
        Refusal::not_found(crate::names::unknown(kind, name, known)).about(kind, name)
    }

    /// Names the object. Without this, it is the operation's target.
    #[must_use]
    pub fn about(mut self, kind: &str, name: &(impl ToString + ?Sized)) -> Self {
        let kind = kind.to_ascii_lowercase().replace(' ', "_");
        self.cause.object = Some(ObjectName { kind, name: name.to_string() });
        self
    }

    /// Returns a refusal with the same cause.
    #[must_use]
    pub fn reworded(&self, message: String) -> Self {
        Refusal { message, cause: self.cause.clone() }
    }
}
