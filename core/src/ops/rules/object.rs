//! The object on which an operation acts.

use crate::{
    model::{Cluster, Instance},
    names::{InstanceName, SecurityGroupName},
    ops::{
        BackupDrill, BackupUpload, ObjectKind, Op, Operation, Refusal, Row, TagsDel, TagsSet, TrashPurge,
        TrashRestore, TrashRevert,
    },
    refusal::Cause,
    tags::TagObject,
};

/// The kinds of object that hooks see as the cluster, by the start of the operation's ID.
const CLUSTER_PARTS: [(&str, &str); 10] = [
    ("OP_OS_", "image"),
    ("OP_STORAGE_", "storage_pool"),
    ("OP_BACKUP_SCHEDULE_", "backup_schedule"),
    ("OP_PROJECT_", "project"),
    ("OP_USER_", "user"),
    ("OP_TOKEN_", "token"),
    ("OP_GRANT_", "grant"),
    ("OP_CLIENT_", "client"),
    ("OP_JOB_", "job"),
    ("OP_TRASH_PURGE", "trash_entry"),
];

/// Returns the instance on which an operation acts. An upload and a drill only read its backups.
pub(crate) fn target_instance<'a>(cluster: &'a Cluster, row: &Row, target: &str) -> Option<&'a Instance> {
    let acts = row.object == ObjectKind::Instance
        && ![BackupUpload::ROW.op_id, BackupDrill::ROW.op_id].contains(&row.op_id);
    cluster.instances.get(&InstanceName::parse(target).ok().filter(|_| acts)?)
}

impl Op {
    /// Returns the kind of its target. For tags, that is the tagged object's.
    pub fn object_kind(&self) -> ObjectKind {
        let (Op::TagsSet(TagsSet { object, .. }) | Op::TagsDel(TagsDel { object, .. })) = self else {
            return self.row().object;
        };
        match object {
            TagObject::Cluster => ObjectKind::Cluster,
            TagObject::Node(_) => ObjectKind::Node,
            TagObject::Instance(_) => ObjectKind::Instance,
            TagObject::Group(_) => ObjectKind::Group,
            TagObject::Network(_) => ObjectKind::Network,
        }
    }

    /// Returns its target, if that is a security group.
    pub(super) fn security_group(&self) -> Option<SecurityGroupName> {
        if self.row().object != ObjectKind::SecurityGroup {
            return None;
        }
        SecurityGroupName::parse(&self.target()).ok()
    }

    /// Returns the entry of the trash that it restores or purges.
    pub fn trash_entry(&self) -> Option<uuid::Uuid> {
        let (Op::TrashRestore(TrashRestore { entry, .. })
        | Op::TrashRevert(TrashRevert { entry, .. })
        | Op::TrashPurge(TrashPurge { entry })) = self
        else {
            return None;
        };
        Some(*entry)
    }

    /// Returns the name in its description, if it applies one.
    pub fn described_name(&self) -> Option<&str> {
        if let Op::NetworkApply(op) = self {
            return Some(op.name.as_str());
        }
        if let Op::SecurityGroupApply(op) = self {
            return Some(op.name.as_str());
        }
        if let Op::InstanceApply(op) = self { Some(op.name.as_str()) } else { None }
    }

    /// Returns the cause of its refusal, which concerns its target unless it names another object.
    pub fn cause_of(&self, refusal: &Refusal) -> Cause {
        if refusal.cause.object.is_some() {
            return refusal.cause.clone();
        }
        let part = CLUSTER_PARTS.iter().find(|(start, _)| self.row().op_id.starts_with(start));
        let kind = part.map_or(self.object_kind().as_str(), |(_, kind)| kind);
        refusal.clone().about(kind, &self.target()).cause
    }
}
