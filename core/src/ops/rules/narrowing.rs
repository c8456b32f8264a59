//! Tells the operations that only take rights away. Neither a drained nor a team's full queue refuses those.

use crate::{
    access::{Access, Project, Record, User},
    edit::Edit,
    locks::{LockName, Locks},
    model::Cluster,
    ops::{CheckInput, Op, SubmitContext},
};

fn narrows_project(before: &Project, after: &Project) -> bool {
    let Project {
        uuid: _,
        name: _,
        description: _,
        quota,
        networks,
        pools,
        images,
        node_groups,
        remotes,
        abilities,
    } = before;
    quota.iter().all(|(resource, limit)| after.quota.get(resource).is_some_and(|new| new <= limit))
        && networks.includes(&after.networks)
        && pools.includes(&after.pools)
        && images.includes(&after.images)
        && node_groups.includes(&after.node_groups)
        && remotes.includes(&after.remotes)
        && abilities.includes(&after.abilities)
}

/// A new password or second factor takes the access of whoever knew the old one.
fn narrows_user(access: &Access, before: &User, after: &User) -> bool {
    after.groups.is_subset(&before.groups)
        && (after.disabled || !before.disabled)
        && (before.password_hash.is_some() || after.password_hash.is_none())
        && (access.requires_second_factor(after) || !access.requires_second_factor(before))
}

fn narrows(cluster: &Cluster, edit: &Edit) -> bool {
    let Edit::AccessPut { record } = edit else { return matches!(edit, Edit::AccessRemove { .. }) };
    let access = &cluster.access;
    match &**record {
        Record::Project(after) => {
            cluster.project(after.uuid).is_some_and(|before| narrows_project(before, after))
        }
        Record::User(after) => {
            access.users.get(&after.name).is_some_and(|before| narrows_user(access, before, after))
        }
        Record::Grants(after) => {
            access.grants.get(&after.grantee).is_some_and(|it| it.rights.include(&after.rights))
        }
        Record::LoginPolicy(after) => after.requires_second_factor,
        Record::Token(_) | Record::Oidc(..) => false,
    }
}

impl Op {
    /// Whether it changes projects, users, tokens or grants.
    pub(crate) fn manages_access(&self) -> bool {
        self.locks().conflicts(&Locks::default().exclusive(LockName::Access))
    }

    /// Whether it gives nobody a right that they lack in this configuration.
    pub fn only_reduces_rights(&self, cluster: &Cluster) -> bool {
        if self.properties().revokes {
            return true;
        }
        if !self.manages_access() {
            return false;
        }
        let given = CheckInput {
            cluster,
            context: &SubmitContext::default(),
            local: &cluster.master,
            undone: &[],
            hosts: None,
        };
        self.own_plan(given).is_ok_and(|plan| plan.edits.iter().all(|edit| narrows(cluster, edit)))
    }
}
