//! Tells the edits that only take rights away.

use crate::{
    access::{Access, Project, Record, User},
    edit::Edit,
    model::Cluster,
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

/// Whether an edit only takes access away.
pub(in crate::ops) fn narrows(cluster: &Cluster, edit: &Edit) -> bool {
    let Edit::AccessPut { record } = edit else {
        return matches!(edit, Edit::AccessRemove { .. } | Edit::ClientRemove { .. });
    };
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
        Record::Token(after) => after.is_suspended(),
        Record::Oidc(..) => false,
    }
}
