//! The identities of the objects that are no instances.

use serde_json::{Value, json};
use uuid::Uuid;

use super::{ObjectChange, access, named, settings};
use crate::{
    access::{Grantee, Key},
    model::Cluster,
    names::{ClientName, NodeName, OsName, RemoteName, ScheduleName, SecurityGroupName, UserName},
    ops::DataLocation,
    storage::PoolName,
};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::ops) enum ObjectKey {
    Cluster,
    Node(NodeName),
    Group(Uuid),
    Network(Uuid),
    SecurityGroup(SecurityGroupName),
    Pool(PoolName),
    Schedule(ScheduleName),
    Image(OsName),
    Remote(RemoteName),
    /// The record of a backup on a node.
    Backup(Uuid),
    Roll,
    GanetiMove,
    Unconfirmed,
    HookPolicy,
    NodeAccess,
    ClientCertificate(ClientName),
    Project(Uuid),
    User(UserName),
    /// The hash of its secret, which a suspension does not change.
    Token(String),
    Grants(Grantee),
    IdentityProvider,
    LoginPolicy,
}

impl ObjectKey {
    pub(in crate::ops) fn of_access(key: &Key) -> Self {
        match key {
            Key::Project(uuid) => Self::Project(*uuid),
            Key::User(name) => Self::User(name.clone()),
            Key::Token(hash) => Self::Token(crate::access::Token::hash_of_key(hash).to_owned()),
            Key::Grants(grantee) => Self::Grants(grantee.clone()),
            Key::Oidc => Self::IdentityProvider,
            Key::LoginPolicy => Self::LoginPolicy,
        }
    }

    fn type_name(&self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Node(_) => "node",
            Self::Group(_) => "group",
            Self::Network(_) => "network",
            Self::SecurityGroup(_) => "security_group",
            Self::Pool(_) => "pool",
            Self::Schedule(_) => "schedule",
            Self::Image(_) => "image",
            Self::Remote(_) => "remote",
            Self::Backup(_) => "backup",
            Self::Roll => "roll",
            Self::GanetiMove => "ganeti_move",
            Self::Unconfirmed => "unconfirmed_parts",
            Self::HookPolicy => "hook_policy",
            Self::NodeAccess => "node_access",
            Self::ClientCertificate(_) => "client_certificate",
            Self::Project(_) => "project",
            Self::User(_) => "user",
            Self::Token(_) => "token",
            Self::Grants(_) => "grants",
            Self::IdentityProvider => "identity_provider",
            Self::LoginPolicy => "login_policy",
        }
    }

    /// Describes the object, if a configuration has it.
    fn describe(&self, cluster: &Cluster) -> Option<Value> {
        Some(match self {
            Self::Cluster => settings::cluster(cluster),
            Self::Node(name) => settings::node(cluster, cluster.nodes.get(name)?),
            Self::Group(uuid) => settings::group(cluster.groups.get(uuid)?),
            Self::Network(uuid) => settings::network(cluster, cluster.networks.get(uuid)?),
            Self::SecurityGroup(name) => {
                json!(named::security_group_object(cluster.security_groups.get(name)?))
            }
            Self::Pool(name) => settings::pool(cluster, cluster.pools.get(name)?),
            Self::Schedule(name) => settings::schedule(cluster, name, cluster.backup_schedules.get(name)?),
            Self::Image(name) => settings::image(cluster, cluster.images.get(name)?),
            Self::Remote(name) => settings::remote(cluster.offsite.remotes.get(name)?),
            Self::Backup(uuid) => json!(DataLocation::of_backup(cluster, cluster.exports.get(uuid)?)),
            Self::Roll => settings::roll(cluster.roll.as_ref()?),
            Self::GanetiMove => settings::ganeti_move(cluster.transition.as_ref()?),
            Self::Unconfirmed => settings::unconfirmed(&cluster.unconfirmed),
            Self::HookPolicy => access::hook_policy(&cluster.hooks),
            Self::NodeAccess => access::node_access(&cluster.allowed),
            Self::ClientCertificate(name) => access::client(cluster, cluster.clients.get(name)?),
            Self::Project(uuid) => access::project(cluster, cluster.project(*uuid)?),
            Self::User(name) => access::user(cluster, cluster.access.users.get(name)?),
            Self::Token(hash) => access::token(cluster, cluster.access.token(hash)?),
            Self::Grants(grantee) => access::grants(cluster, cluster.access.grants.get(grantee)?),
            Self::IdentityProvider => access::identity_provider(cluster.access.oidc.as_ref()?),
            Self::LoginPolicy => access::login_policy(cluster.access.login_policy.unwrap_or_default()),
        })
    }

    /// Describes the object in the configurations before and after a job, where those exist.
    pub(in crate::ops) fn change(&self, old: Option<&Cluster>, new: Option<&Cluster>) -> ObjectChange {
        let before = old.and_then(|cluster| self.describe(cluster));
        let after = new.and_then(|cluster| self.describe(cluster));
        let name = before.as_ref().or(after.as_ref()).and_then(|object| object["name"].as_str());
        ObjectChange { r#type: self.type_name(), name: name.unwrap_or_default().to_owned(), before, after }
    }
}
