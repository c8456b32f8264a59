//! The result of one check of one object.

use std::fmt;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    names::NodeName,
    verify::{GuestCondition, VerifyCode},
};

/// An error or a warning.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub error: bool,
    pub code: VerifyCode,
    pub condition: Option<GuestCondition>,
    /// `cluster`, `node`, `instance`, `job`, a notification `target`, a `client` certificate, a `token` or a web `console`.
    pub object_type: String,
    pub object: String,
    pub text: String,
    pub owner: Option<Owner>,
    /// A node whose outage would explain it, besides those of its object.
    #[serde(skip)]
    pub depends_on: Option<NodeName>,
    /// It results from work in progress, and opens no problem.
    #[serde(skip)]
    pub is_planned: bool,
}

/// The instance of a finding, with its project at that time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub instance: Uuid,
    pub project: Uuid,
    pub project_name: String,
}

/// The identity of a problem, which a change of its text or a rename leaves alone.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Key {
    /// A node's outage, whether it is shutting down, unreachable, lost or marked offline by now.
    Outage(String),
    Node(VerifyCode, String),
    Instance(VerifyCode, Uuid),
    Target(String),
    Cluster(VerifyCode),
    /// A client certificate, a token or a console's certificate, by its name.
    Credential(VerifyCode, String),
    /// A job that waits for an approval.
    Job(String),
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Key::Outage(node) => write!(f, "outage/{node}"),
            Key::Node(code, node) => write!(f, "node/{node}/{}", code.as_str()),
            Key::Instance(code, uuid) => write!(f, "instance/{uuid}/{}", code.as_str()),
            Key::Target(name) => write!(f, "target/{name}"),
            Key::Credential(code, name) => write!(f, "credential/{name}/{}", code.as_str()),
            Key::Job(id) => write!(f, "job/{id}"),
            Key::Cluster(code) => write!(f, "cluster/{}", code.as_str()),
        }
    }
}

impl Finding {
    pub fn warning(object_type: &str, object: String, code: VerifyCode, text: String) -> Self {
        Finding {
            error: false,
            code,
            condition: None,
            object_type: object_type.to_owned(),
            object,
            text,
            owner: None,
            depends_on: None,
            is_planned: false,
        }
    }

    pub fn title(&self) -> &'static str {
        self.condition.map_or(self.code.title(), GuestCondition::title)
    }

    pub fn remedy(&self) -> &'static str {
        self.condition.map_or(self.code.remedy(), GuestCondition::remedy)
    }

    pub fn key(&self) -> Key {
        match (&self.owner, self.object_type.as_str()) {
            (_, "job") => Key::Job(self.object.clone()),
            (Some(owner), _) => Key::Instance(self.code, owner.instance),
            (None, "node") => Key::Node(self.code, self.object.clone()),
            (None, "target") => Key::Target(self.object.clone()),
            (None, "client" | "token" | "console") => Key::Credential(self.code, self.object.clone()),
            (None, _) => Key::Cluster(self.code),
        }
    }
}
