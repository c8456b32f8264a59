//! OP_OIDC_SET: replaces or removes the provider for single sign-on, which ends the sessions of its users.

use serde::{Deserialize, Serialize};

use super::common;
use crate::{
    access::{Key, OidcProvider, Record},
    edit::Edit,
    locks::Locks,
    model::Cluster,
    ops::{CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext, examples},
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidcSet {
    pub provider: Option<OidcProvider>,
}

impl Operation for OidcSet {
    const ROW: Row = Row {
        op_id: "OP_OIDC_SET",
        title: "change of single sign-on for",
        action: "change single sign-on for",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-cluster oidc set, gnt-cluster oidc remove",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Plan;

    fn target(&self) -> String {
        String::new()
    }

    fn redact(&mut self) {
        self.provider.iter_mut().for_each(|provider| provider.client_secret = None);
    }

    fn locks(&self) -> Locks {
        common::locks()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        let before = given.cluster.access.oidc.as_ref().map(|(provider, _)| provider);
        let Some(provider) = self.provider.clone() else {
            before.ok_or_else(|| Refusal::not_found("no provider is configured".to_owned()))?;
            return Ok(Plan::new().edit(Edit::AccessRemove { key: Key::Oidc }));
        };
        let mut plan = Plan::new();
        let naming = |it: &OidcProvider| {
            (it.issuer.clone(), it.name_claim.clone(), it.trust_email, it.lowercase_names)
        };
        if before.is_some_and(|it| naming(it) != naming(&provider)) {
            plan.warnings
                .push("grants for oidc names may now apply to other people: check gnt-grant list".to_owned());
        }
        Ok(plan.edit(common::put(Record::Oidc(provider, given.context.seed))))
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = OidcSet {
            provider: Some(OidcProvider {
                issuer: "https://id.example.com".to_owned(),
                client_id: "muster".to_owned(),
                name_claim: "sub".to_owned(),
                groups_claim: "groups".to_owned(),
                ..OidcProvider::default()
            }),
        };
        vec![(examples::with_team(), examples::context(), op)]
    }
}
