//! OP_TOKEN_ADD: adds an API token. The client draws the secret, so no job ever holds it.

use serde::{Deserialize, Serialize};

use super::common;
use crate::{
    access::{Caller, Key, Record, Secret, Token},
    certificates::ClientRole,
    edit::Edit,
    locks::Locks,
    model::Cluster,
    names::{ProjectName, TokenName, UserName},
    ops::{CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext, examples},
};

const DAY_MS: u64 = 86_400_000;
const DAYS_DEFAULT: u64 = 90;
const DAYS_MAX: u64 = 3_660;
/// For each user: users add their own. At the limit, a new token replaces the one that expired first.
const TOKENS_MAX: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenAdd {
    pub user: UserName,
    pub name: TokenName,
    pub secret_sha256: Secret,
    /// 0 for the default.
    pub lifetime_ms: u64,
    pub role: Option<ClientRole>,
    pub project: Option<ProjectName>,
}

impl Operation for TokenAdd {
    const ROW: Row = Row {
        op_id: "OP_TOKEN_ADD",
        title: "creation of token",
        action: "add token",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Owner,
        command: "gnt-token add",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Plan;

    fn target(&self) -> String {
        format!("{}/{}", self.user, self.name)
    }

    fn redact(&mut self) {
        self.secret_sha256.redact();
    }

    fn locks(&self) -> Locks {
        common::locks()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        let (cluster, access) = (given.cluster, &given.cluster.access);
        let TokenAdd { user, name, secret_sha256, lifetime_ms, role, project } = self.clone();
        common::managed_user(given, &user)?;
        let own = Vec::from_iter(access.tokens.values().filter(|it| it.user == user));
        if own.iter().any(|it| it.name == name) || access.token(&secret_sha256.0).is_some() {
            return Err(Refusal::already_exists(
                "a token with this name or this secret already exists: remove it first".to_owned(),
            ));
        }
        let mut plan = Plan::new();
        if own.len() >= TOKENS_MAX {
            let expired = own.iter().filter(|it| it.expires_ms <= given.context.now_ms);
            let oldest = expired.min_by_key(|it| it.expires_ms).ok_or_else(|| {
                Refusal::no_capacity(format!("user {user} already has {TOKENS_MAX} tokens: remove one first"))
            })?;
            plan.warnings.push(format!("this replaces the expired token {user}/{}", oldest.name));
            plan = plan.edit(Edit::AccessRemove { key: Key::Token(oldest.secret_sha256.0.clone()) });
        }
        if lifetime_ms > DAYS_MAX * DAY_MS {
            let days = lifetime_ms.div_ceil(DAY_MS);
            return Err(Refusal::invalid(format!(
                "a lifetime of {days} days is too long: the limit is {DAYS_MAX}"
            )));
        }
        let (project, created_ms) = (common::scope(cluster, project.as_ref(), None)?, given.context.now_ms);
        let expires_ms = created_ms + if lifetime_ms == 0 { DAYS_DEFAULT * DAY_MS } else { lifetime_ms };
        let creator = given.context.caller.as_deref().map(Caller::owner);
        let token = Token { user, name, secret_sha256, role, project, created_ms, expires_ms, creator };
        let held = access.bearer(&token).and_then(|(_, rights)| rights.granted().map(|(_, role)| role).max());
        if held.is_none() || held < role {
            let held = held.map_or("none", ClientRole::as_str);
            plan.warnings
                .push(format!("a token has no more rights than its user, so its role is {held} for now"));
        }
        Ok(plan.edit(common::put(Record::Token(token))))
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = TokenAdd {
            user: examples::label("alice"),
            name: examples::label("deploy"),
            secret_sha256: Secret("1".repeat(64)),
            lifetime_ms: 0,
            role: Some(ClientRole::Reader),
            project: Some(examples::label("blue")),
        };
        vec![(examples::with_team(), examples::context(), op)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives alice as many tokens as she may have. They expire a millisecond apart, from `first_ms` on.
    fn fill(cluster: &mut Cluster, first_ms: u64) {
        let example = cluster.access.tokens.values().next().unwrap().clone();
        let mut records = Vec::<Record>::from(cluster.access.clone());
        records.retain(|it| !matches!(it, Record::Token(_)));
        for expires_ms in (first_ms..).take(TOKENS_MAX) {
            let name = examples::label(&format!("t{expires_ms}"));
            let secret_sha256 = Secret(expires_ms.to_string());
            records.push(Record::Token(Token { name, secret_sha256, expires_ms, ..example.clone() }));
        }
        cluster.access = records.into();
    }

    #[test]
    fn at_the_limit_only_an_expired_token_makes_room() {
        let (mut cluster, context, op) = TokenAdd::examples().remove(0);
        fill(&mut cluster, context.now_ms + 1);
        examples::refused(&op, &cluster, &context, &cluster.master, "already has 100 tokens");

        let first_ms = context.now_ms - 5;
        fill(&mut cluster, first_ms);
        let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
        assert_eq!(plan.edits.len(), 2);
        assert_eq!(plan.edits[0], Edit::AccessRemove { key: Key::Token(first_ms.to_string()) });
    }
}
