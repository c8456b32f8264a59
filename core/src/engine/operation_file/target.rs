//! Finds the object that an operation names.

use uuid::Uuid;

use crate::{
    edit::Edit,
    model::Cluster,
    names::{GroupName, InstanceName, NetworkName, NodeName, SecurityGroupName},
    ops::{
        ObjectKind, Op,
        common::effects::objects::named::{
            Object, cluster_object, group_object, instance_object, network_object, node_object,
            security_group_object,
        },
    },
};

/// The object that an operation names.
pub(super) struct Target {
    pub(super) kind: ObjectKind,
    name: String,
}

impl Target {
    pub(super) fn of(op: &Op) -> Self {
        Target { kind: op.object_kind(), name: op.target() }
    }

    /// Looks the object up by name. `known` has its UUID before some edits, by which it is found after a rename.
    pub(super) fn find<'a>(
        &self,
        cluster: &'a Cluster,
        known: Option<(Uuid, &[Edit])>,
    ) -> Option<Object<'a>> {
        let (name, uuid) = (self.name.as_str(), known.map(|(uuid, _)| uuid));
        Some(match self.kind {
            ObjectKind::Cluster => cluster_object(cluster),
            ObjectKind::Node => node_object(cluster, cluster.nodes.get(&NodeName::parse(name).ok()?)?),
            ObjectKind::Instance => {
                let renamed = known.and_then(|(uuid, edits)| new_name(uuid, edits));
                let name = renamed.or_else(|| InstanceName::parse(name).ok())?;
                instance_object(cluster, cluster.instances.get(&name)?)
            }
            ObjectKind::Group => group_object(match uuid {
                Some(uuid) => cluster.groups.get(&uuid)?,
                None => cluster.group_named(&GroupName::parse(name).ok()?)?,
            }),
            ObjectKind::SecurityGroup => {
                security_group_object(cluster.security_groups.get(&SecurityGroupName::parse(name).ok()?)?)
            }
            ObjectKind::Network => network_object(
                cluster,
                match uuid {
                    Some(uuid) => cluster.networks.get(&uuid)?,
                    None => cluster.network_named(&NetworkName::parse(name).ok()?)?,
                },
            ),
        })
    }
}

fn new_name(uuid: Uuid, edits: &[Edit]) -> Option<InstanceName> {
    edits.iter().rev().find_map(|edit| {
        let Edit::InstancePut { instance } = edit else { return None };
        (instance.uuid == uuid).then(|| instance.name.clone())
    })
}
