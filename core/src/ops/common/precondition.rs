//! Preconditions, which make a job conditional on the identity and the serial number of its target.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    model::Instance,
    names::{InstanceName, NetworkName, SecurityGroupName},
    ops::{CheckInput, ObjectKind, Op, Refusal},
};

/// The expected properties of an operation's target.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Precondition {
    pub uuid: Option<Uuid>,
    /// 0 if the object must not exist.
    pub serial: Option<u32>,
}

impl Precondition {
    pub fn is_empty(&self) -> bool {
        *self == Precondition::default()
    }

    /// Checks it for a job that holds its locks.
    pub(crate) fn check(&self, op: &Op, given: CheckInput<'_>) -> Result<(), Refusal> {
        let (kind, name) = (op.object_kind(), op.target());
        let object = format!("{} {name}", kind.as_str().to_ascii_lowercase().replace('_', " "));
        let why = match (given.version_of(kind, &name), self.uuid, self.serial) {
            (None, None, None | Some(0)) => return Ok(()),
            (None, ..) => "does not exist".to_owned(),
            (Some(_), _, Some(0)) => return Err(Refusal::already_exists(format!("{object} already exists"))),
            (Some((uuid, _)), Some(wanted), _) if uuid != wanted => {
                format!("has the UUID {uuid}, not {wanted}")
            }
            (Some((_, serial)), _, Some(wanted)) if serial != wanted => {
                format!("has the serial number {serial}, not {wanted}")
            }
            (Some(_), ..) => return Ok(()),
        };
        Err(Refusal::conflict(format!("the precondition does not hold: {object} {why}; read it again")))
    }
}

impl<'a> CheckInput<'a> {
    /// Finds an instance, unless the job is confined to another project.
    pub(crate) fn visible_instance(&self, name: &InstanceName) -> Option<&'a Instance> {
        let own = self.context.project.as_ref().filter(|_| self.context.is_confined);
        self.cluster.instances.get(name).filter(|it| own.is_none_or(|project| project.uuid == it.project))
    }

    /// Returns the UUID and the serial number of an instance, a network or a security group.
    pub(crate) fn version_of(&self, kind: ObjectKind, name: &str) -> Option<(Uuid, u32)> {
        match kind {
            ObjectKind::Instance => {
                self.visible_instance(&InstanceName::parse(name).ok()?).map(|it| (it.uuid, it.serial))
            }
            ObjectKind::Network => {
                self.cluster.network_named(&NetworkName::parse(name).ok()?).map(|it| (it.uuid, it.serial()))
            }
            ObjectKind::SecurityGroup => self
                .cluster
                .security_groups
                .get(&SecurityGroupName::parse(name).ok()?)
                .map(|it| (it.uuid, it.serial)),
            ObjectKind::Node | ObjectKind::Cluster | ObjectKind::Group => None,
        }
    }
}

impl Op {
    /// Whether its target is one object with a serial number.
    pub fn takes_precondition(&self) -> bool {
        matches!(self.object_kind(), ObjectKind::Instance | ObjectKind::Network | ObjectKind::SecurityGroup)
            && !matches!(self, Op::InstanceMultiAlloc(_))
            && self.selected_backups().is_none()
    }
}
