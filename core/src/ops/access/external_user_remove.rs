//! OP_EXTERNAL_USER_REMOVE: takes from a Unix user, or from one of single sign-on, what the cluster keeps for that user.
//!
//! The grants are removed, and the tokens that the user has made are suspended. The master then ends the user's sessions.

use serde::{Deserialize, Serialize};

use super::common;
use crate::{
    access::{CallerKind, Grantee, Key, Subject},
    edit::Edit,
    locks::Locks,
    model::Cluster,
    ops::{
        CheckInput, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row, SubmitContext,
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalUserRemove {
    pub subject: Subject,
}

impl Operation for ExternalUserRemove {
    const ROW: Row = Row {
        op_id: "OP_EXTERNAL_USER_REMOVE",
        title: "removal of external user",
        action: "remove external user",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-user remove",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Plan;

    fn target(&self) -> String {
        self.subject.to_string()
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { revokes: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        common::locks()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        let subject = &self.subject;
        let account = match subject.kind {
            CallerKind::Oidc => "at the identity provider",
            CallerKind::Local if subject.name != "root" => "on the master candidates",
            CallerKind::Local => return Err(Refusal::invalid("root is always an admin".to_owned())),
            CallerKind::Password | CallerKind::Certificate | CallerKind::Token | CallerKind::System => {
                return Err(Refusal::invalid(
                    "expected oidc:NAME or local:NAME, or the plain name of a stored user".to_owned(),
                ));
            }
        };
        let grantee = Grantee { is_group: false, subject: subject.clone() };
        let mut plan = common::suspend_tokens_by(Plan::new(), given.cluster, subject);
        if plan.edits.is_empty() && !given.cluster.access.grants.contains_key(&grantee) {
            plan.warnings.push(format!("{subject} has no grants and has made no tokens: check the name"));
        }
        plan.warnings.push(format!("{subject} keeps the roles of its groups until you disable it {account}"));
        Ok(plan.edit(Edit::AccessRemove { key: Key::Grants(grantee) }))
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let (mut cluster, subject) =
            (examples::with_team(), Subject { kind: CallerKind::Oidc, name: "dana".to_owned() });
        let mut token = cluster.access.tokens.values().next().expect("the team has a token").clone();
        token.creator = Some(subject.clone());
        cluster.access.put(crate::access::Record::Token(token));
        vec![(cluster, examples::context(), ExternalUserRemove { subject })]
    }
}
