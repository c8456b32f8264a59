//! OP_OS_ADD: turns an upload into an image that instances can be installed from.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    access::Project,
    calls::{Call, MasterCall, NodeCall},
    edit::Edit,
    locks::{LockName, Locks},
    model::Cluster,
    names::{NodeName, OsName, ProjectName},
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row,
        common::{lookup, plan_parts},
        examples,
    },
    os_image::{IMAGES_MAX, ImageContent, OsImage, PROJECT_IMAGES_MAX, Sha256Hex},
};

/// The operation that adds an image. `node`, `upload` and `content` come from the response to the upload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OsAdd {
    pub name: OsName,
    /// The node that holds the upload.
    pub node: NodeName,
    pub upload: Uuid,
    pub content: ImageContent,
    /// The digest of the file as it was sent, if the client gave it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_sha256: Option<Sha256Hex>,
    /// The project that is to own it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<ProjectName>,
}

impl OsAdd {
    /// Checks that a new image can have this name. The master also calls it before it accepts an upload.
    pub fn check_name(cluster: &Cluster, name: &OsName, owner: Option<&Project>) -> Result<(), Refusal> {
        if let Some(project) = owner.filter(|it| !it.is_prefix_of(name.as_str())) {
            return Err(Refusal::invalid(format!(
                "the images of project {0} have names such as {0}.{name}",
                project.name
            )));
        }
        if name.is_none() || name.variant().is_some() {
            return Err(Refusal::invalid(format!(
                "{name} cannot name an image: none is reserved, and + starts a variant"
            )));
        }
        if cluster.images.contains_key(name) {
            return Err(Refusal::already_exists(format!(
                "image {name} already exists: remove it first with gnt-os remove {name}"
            ))
            .about("image", name));
        }
        let (whose, limit) =
            if owner.is_some() { ("a project", PROJECT_IMAGES_MAX) } else { ("a cluster", IMAGES_MAX) };
        if cluster.images.values().filter(|it| it.project == owner.map(|it| it.uuid)).count() >= limit {
            return Err(Refusal::no_capacity(format!("{whose} can have at most {limit} images")));
        }
        Ok(())
    }
}

/// Plans an image that a call makes on its first node.
pub(super) fn plan_new(cluster: &Cluster, first: &NodeName, make: NodeCall, image: &OsImage) -> Plan {
    let remove = Call::Node(first.clone(), NodeCall::ImageRemove { image: image.uuid });
    let mut plan = Plan::new().step(Call::Node(first.clone(), make), remove);
    // The image must outlive its first node, as the configuration does. All other nodes fetch it when they need it.
    for node in cluster.nodes.values().filter(|node| node.master_candidate && node.name != *first) {
        if lookup::node_with_disks(cluster, &node.name).is_ok() {
            let fetch = MasterCall::ImageFetch { image: image.clone(), node: node.name.clone() };
            plan = plan.optional(Call::Master(fetch), Vec::new());
        }
    }
    plan.edit(Edit::ImagePut { image: image.clone() })
}

impl Operation for OsAdd {
    const ROW: Row = Row {
        op_id: "OP_OS_ADD",
        title: "addition of image",
        action: "add image",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-os add",
        hooks1: None,
        hooks2: None,
    };
    type Checked = OsImage;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Node(&mut self.node)]
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { is_copy: true, changes_images: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        let locks =
            Locks::within_cluster().exclusive(LockName::Image(&self.name)).shared(LockName::Node(&self.node));
        self.project.iter().map(LockName::Project).fold(locks, Locks::shared)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<OsImage, Refusal> {
        let owner = self.project.as_ref().map(|name| given.cluster.project_named(name)).transpose()?;
        OsAdd::check_name(given.cluster, &self.name, owner)?;
        lookup::node_with_disks(given.cluster, &self.node)?;
        Ok(OsImage {
            uuid: plan_parts::fresh_uuid(given, plan_parts::OBJECT),
            name: self.name.clone(),
            content: self.content.clone(),
            source_sha256: self.source_sha256.clone(),
            created_ms: given.context.now_ms,
            project: owner.map(|it| it.uuid),
            captured_from: None,
        })
    }

    fn plan(&self, given: CheckInput<'_>, image: &OsImage) -> Plan {
        let publish = NodeCall::ImagePublish { upload: self.upload, image: image.clone() };
        plan_new(given.cluster, &self.node, publish, image)
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let OsImage { name, content, .. } = examples::image();
        let op = OsAdd {
            name,
            node: examples::node_name("node1"),
            upload: Uuid::from_u128(0x1a9e),
            content,
            source_sha256: None,
            project: None,
        };
        vec![(examples::cluster(), examples::context(), op)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |cluster: &Cluster, name: &str, text: &str| {
            let op = OsAdd { name: OsName::parse(name).unwrap(), ..OsAdd::examples().remove(0).2 };
            examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
        };
        check(&examples::with_image(examples::cluster()), "debian13", "image debian13 already exists");
        check(&examples::cluster(), "none", "none is reserved");
        check(&examples::cluster(), "debian+trixie", "+ starts a variant");
    }
}
