//! OP_OS_REMOVE: removes an uploaded image. Instances that were installed from it have their own copy of its data.

use serde::{Deserialize, Serialize};

use crate::{
    calls::{Call, MasterCall},
    edit::Edit,
    locks::{LockName, Locks},
    model::Cluster,
    names::{OsName, ProjectName},
    ops::{
        CheckInput, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row, common::lookup,
        examples,
    },
    os_image::OsImage,
};

/// The operation that removes an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OsRemove {
    pub name: OsName,
    /// The project that must own it. The removal then waits for no other job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<ProjectName>,
}

impl Operation for OsRemove {
    const ROW: Row = Row {
        op_id: "OP_OS_REMOVE",
        title: "removal of image",
        action: "remove image",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-os remove",
        hooks1: None,
        hooks2: None,
    };
    type Checked = OsImage;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { changes_images: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        if self.project.is_some() {
            return Locks::within_cluster().exclusive(LockName::Image(&self.name));
        }
        // A reinstallation uses an image without naming it, so it cannot lock the image.
        Locks::cluster()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<OsImage, Refusal> {
        if let Some(name) = &self.project {
            let own = given.cluster.images_of(given.cluster.project_named(name)?.uuid);
            let names = Vec::from_iter(own.map(|it| it.name.as_str()));
            if !names.contains(&self.name.as_str()) {
                return Err(Refusal::unknown("image", self.name.as_str(), names.into_iter()));
            }
        }
        let image = lookup::image(given.cluster, &self.name)?;
        super::iso::refuse_in_use(given.cluster, image)?;
        Ok(image.clone())
    }

    fn plan(&self, _given: CheckInput<'_>, image: &OsImage) -> Plan {
        Plan::new()
            .edit(Edit::ImageRemove { image: self.name.clone() })
            .cleanup(Call::Master(MasterCall::ImageDelete { image: image.clone() }))
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let op = OsRemove { name: examples::image().name, project: None };
        vec![(examples::with_image(examples::cluster()), examples::context(), op)]
    }
}
