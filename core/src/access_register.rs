//! The register of access: a digest of each credential and right that is valid now.
//!
//! Every node keeps the register, because a restored configuration has whatever was revoked after its backup. The restored
//! master withdraws what the newest register lacks. A list of revocations would grow for ever; this one is as long as the
//! configuration.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::{
    access::{Grants, Key, Record, Secret, Subject, Token, User},
    certificates::ClientRole,
    edit::Edit,
    model::{Client, Cluster},
    names::GroupName,
};

/// A set of digests. They are too short to identify a secret, and each covers a salt or a random secret.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Register(pub BTreeSet<u64>);

/// Something that gives access.
#[derive(Clone, Copy)]
enum Item<'a> {
    /// Listed while the user is enabled.
    User(&'a User),
    /// The password, with the state of the second factor.
    Login(&'a User),
    Membership(&'a User, &'a GroupName),
    Token(&'a Token),
    Grant(&'a Grants, Option<Uuid>, ClientRole),
    Certificate(&'a Client),
}

impl Item<'_> {
    /// Nodes store the result, so it must stay the same in later releases.
    fn digest(self) -> u64 {
        let text = match self {
            Item::User(user) => format!("user {}", user.name),
            Item::Login(user) => {
                let hash = user.password_hash.as_ref().map_or("", |it| &it.0);
                format!("login {} {} {hash}", user.name, user.factor_stamp)
            }
            Item::Membership(user, group) => format!("member {} {group}", user.name),
            Item::Token(token) => format!("token {}", token.hash()),
            Item::Grant(grants, project, role) => {
                let project = project.map(String::from).unwrap_or_default();
                format!("grant {} {project} {}", role.as_str(), grants.grantee)
            }
            Item::Certificate(client) => format!("certificate {}", client.uuid),
        };
        let (high, low) = Uuid::new_v5(&Uuid::nil(), text.as_bytes()).as_u64_pair();
        high ^ low
    }
}

impl Token {
    fn replace(&self, after: Token) -> [Edit; 2] {
        let key = Key::Token(self.secret_sha256.0.clone());
        [Edit::AccessRemove { key }, Edit::AccessPut { record: Box::new(Record::Token(after)) }]
    }

    pub(crate) fn suspend(&self) -> [Edit; 2] {
        self.replace(Token { secret_sha256: self.suspended_hash(), ..self.clone() })
    }

    /// Makes it valid again, with whoever answers for it from now on as its creator.
    pub(crate) fn resume(&self, creator: Option<Subject>) -> [Edit; 2] {
        self.replace(Token { secret_sha256: Secret(self.hash().to_owned()), creator, ..self.clone() })
    }
}

/// The changes that keep a restored configuration from reviving access.
#[derive(Debug, Default)]
pub struct Withdrawal {
    pub edits: Vec<Edit>,
    /// A description of each change, for people.
    pub lines: Vec<String>,
}

impl Withdrawal {
    fn put(&mut self, record: Record) {
        self.edits.push(Edit::AccessPut { record: Box::new(record) });
    }

    fn suspend(&mut self, token: &Token) {
        self.edits.extend(token.suspend());
        self.lines.push(format!("suspended token {}", token.full_name()));
    }

    /// Disables all users and suspends all tokens, because nothing tells which were revoked. An admin can undo each change.
    pub fn without_register(cluster: &Cluster) -> Self {
        let mut withdrawal = Withdrawal::default();
        for user in cluster.access.users.values().filter(|it| !it.disabled) {
            withdrawal.put(Record::User(User { disabled: true, ..user.clone() }));
            withdrawal.lines.push(format!("disabled user {}", user.name));
        }
        for token in cluster.access.tokens.values().filter(|it| !it.is_suspended()) {
            withdrawal.suspend(token);
        }
        withdrawal
    }
}

impl Register {
    pub fn of(cluster: &Cluster) -> Self {
        let (access, mut items) = (&cluster.access, Vec::new());
        for user in access.users.values() {
            items.extend((!user.disabled).then_some(Item::User(user)));
            items.push(Item::Login(user));
            items.extend(user.groups.iter().map(|group| Item::Membership(user, group)));
        }
        items.extend(access.tokens.values().filter(|it| !it.is_suspended()).map(Item::Token));
        for grants in access.grants.values() {
            for (project, role) in grants.rights.granted() {
                items.extend(roles_up_to(role).map(|role| Item::Grant(grants, project, role)));
            }
        }
        items.extend(cluster.clients.values().map(Item::Certificate));
        Register(items.into_iter().map(Item::digest).collect())
    }

    fn has(&self, item: Item<'_>) -> bool {
        self.0.contains(&item.digest())
    }

    /// Returns the changes that take from a configuration whatever this register lacks.
    pub fn withdraw_from(&self, cluster: &Cluster) -> Withdrawal {
        let mut withdrawal = Withdrawal::default();
        for user in cluster.access.users.values() {
            self.withdraw_from_user(user, &mut withdrawal);
        }
        for token in cluster.access.tokens.values() {
            if !token.is_suspended() && !self.has(Item::Token(token)) {
                withdrawal.suspend(token);
            }
        }
        for grants in cluster.access.grants.values() {
            self.withdraw_from_grants(cluster, grants, &mut withdrawal);
        }
        for client in cluster.clients.values().filter(|it| !self.has(Item::Certificate(it))) {
            withdrawal.edits.push(Edit::ClientRemove { client: client.name.clone() });
            withdrawal.lines.push(format!("revoked client certificate {}", client.name));
        }
        withdrawal
    }

    fn withdraw_from_user(&self, before: &User, withdrawal: &mut Withdrawal) {
        let (mut after, name) = (before.clone(), &before.name);
        if !before.disabled && !self.has(Item::User(before)) {
            after.disabled = true;
            withdrawal.lines.push(format!("disabled user {name}"));
        }
        if before.password_hash.is_some() && !self.has(Item::Login(before)) {
            after.password_hash = None;
            withdrawal.lines.push(format!("removed the password of user {name}"));
        }
        for group in before.groups.iter().filter(|group| !self.has(Item::Membership(before, group))) {
            after.groups.remove(group);
            withdrawal.lines.push(format!("removed user {name} from group {group}"));
        }
        if after != *before {
            withdrawal.put(Record::User(after));
        }
    }

    fn withdraw_from_grants(&self, cluster: &Cluster, before: &Grants, withdrawal: &mut Withdrawal) {
        let mut after = before.clone();
        for (project, role) in before.rights.granted() {
            let left = roles_up_to(role).filter(|role| self.has(Item::Grant(before, project, *role))).max();
            if left != Some(role) {
                after.rights.grant(project, left);
                let place = project.map_or("the cluster", |uuid| cluster.project_name(uuid));
                withdrawal.lines.push(format!(
                    "took the role {} on {place} from {}",
                    role.as_str(),
                    before.grantee
                ));
            }
        }
        if after.rights.highest().is_none() {
            withdrawal.edits.push(Edit::AccessRemove { key: Key::Grants(after.grantee) });
        } else if after != *before {
            withdrawal.put(Record::Grants(after));
        }
    }
}

/// Iterates over the roles that one includes.
fn roles_up_to(highest: ClientRole) -> impl Iterator<Item = ClientRole> {
    [ClientRole::Reader, ClientRole::Operator, ClientRole::Admin].into_iter().filter(move |it| *it <= highest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::examples;

    #[test]
    fn only_what_was_lost_since_the_backup_is_withdrawn() {
        let mut backup = examples::with_team();
        let mut user = backup.access.users.values().next().unwrap().clone();
        user.password_hash = Some(Secret("old".to_owned()));
        user.groups = [examples::label("devs")].into();
        backup.access.put(Record::User(user.clone()));
        let withdrawn = |change: &dyn Fn(&mut Cluster)| {
            let mut later = backup.clone();
            change(&mut later);
            Register::of(&later).withdraw_from(&backup).lines.join("; ")
        };
        let with_user = |user: User| withdrawn(&|later| later.access.put(Record::User(user.clone())));
        let with_role = |role| {
            withdrawn(&|later| {
                let mut grants = later.access.grants.values().next().unwrap().clone();
                let (project, _) = grants.rights.granted().next().unwrap();
                grants.rights.grant(project, Some(role));
                later.access.put(Record::Grants(grants));
            })
        };
        assert_eq!(withdrawn(&|_| ()), "");
        assert_eq!(with_user(User { disabled: true, ..user.clone() }), "disabled user alice");
        let password_hash = Some(Secret("new".to_owned()));
        assert_eq!(with_user(User { password_hash, ..user.clone() }), "removed the password of user alice");
        assert_eq!(with_user(User { groups: [].into(), ..user }), "removed user alice from group devs");
        assert_eq!(with_role(ClientRole::Admin), "");
        assert_eq!(with_role(ClientRole::Reader), "took the role operator on blue from password:alice");
        assert_eq!(withdrawn(&|later| later.access.tokens = Default::default()), "suspended token alice/ci");
    }
}
