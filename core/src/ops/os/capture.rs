//! OP_OS_CAPTURE: makes an image of the first disk of a stopped instance.

use serde::{Deserialize, Serialize};

use super::add::plan_new;
use crate::{
    calls::NodeCall,
    locks::{LockName, Locks},
    model::Cluster,
    names::{InstanceName, OsName, ProjectName},
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, OsAdd, Plan, Properties, Refusal, RequiredRole, Row,
        SubmitContext,
        common::{hooks, plan_parts},
        examples,
    },
    os_image::{CapturedFrom, ImageContent, ImageFormat, OsImage, Sha256Hex},
};

const MIB: u64 = 1024 * 1024;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OsCapture {
    pub instance: InstanceName,
    /// The new image's name.
    pub name: OsName,
    /// The project that is to own it.
    pub project: Option<ProjectName>,
}

impl Operation for OsCapture {
    const ROW: Row = Row {
        op_id: "OP_OS_CAPTURE",
        title: "image of",
        action: "make an image of",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Admin,
        command: "gnt-os capture",
        hooks1: None,
        hooks2: None,
    };
    /// Until the node has made the file, its content has no digest, and the length that the file may reach.
    type Checked = OsImage;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Instance(&mut self.instance)]
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { is_copy: true, changes_images: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster()
            .exclusive(LockName::Instance(&self.instance))
            .exclusive(LockName::Image(&self.name));
        self.project.iter().map(LockName::Project).fold(locks, Locks::shared)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<OsImage, Refusal> {
        let cluster = given.cluster;
        let instance = plan_parts::instance_reachable(cluster, &self.instance)?;
        let owner = self.project.as_ref().map(|name| cluster.project_named(name)).transpose()?;
        OsAdd::check_name(cluster, &self.name, owner)?;
        plan_parts::refuse_up(instance)?;
        let disk =
            instance.data_disks().first().ok_or_else(|| Refusal::wrong_state("it has no disk".to_owned()))?;
        // Beside the data, qcow2 has tables of less than a thousandth. With no room at all, the quota refuses the plan.
        let full_mib = disk.size_mib + disk.size_mib / 1000 + 2;
        let file_mib =
            owner.and_then(|it| cluster.image_room_mib(it)).map_or(full_mib, |room| room.clamp(1, full_mib));
        let source = CapturedFrom {
            instance: instance.name.clone(),
            uuid: instance.uuid,
            tags: instance.tags.clone(),
        };
        Ok(OsImage {
            uuid: plan_parts::fresh_uuid(given, plan_parts::OBJECT),
            name: self.name.clone(),
            content: ImageContent {
                sha256: Sha256Hex::unknown(),
                format: ImageFormat::Qcow2,
                file_bytes: file_mib * MIB,
                virtual_bytes: disk.size_mib * MIB,
            },
            created_ms: given.context.now_ms,
            source_sha256: None,
            project: owner.map(|it| it.uuid),
            captured_from: (!cluster.is_upgrading).then(|| Box::new(source)),
        })
    }

    fn plan(&self, given: CheckInput<'_>, image: &OsImage) -> Plan {
        let instance = hooks::instance_before(given, &self.instance);
        let disks = instance.data_disks();
        let capture = NodeCall::ImageCapture {
            instance: instance.uuid,
            disk: disks[0].volume.clone(),
            // Nodes know no projects.
            image: OsImage { project: None, captured_from: None, ..image.clone() },
        };
        let mut plan = plan_new(given.cluster, &instance.primary, capture, image);
        let users = self
            .project
            .as_ref()
            .map_or("every project that may use it".to_owned(), |it| format!("project {it}"));
        plan.warnings.push(format!("{users} can read all that is on the disk, including keys and passwords"));
        plan.warnings.extend((disks.len() > 1).then(|| "the image has only the first disk".to_owned()));
        plan
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let cluster = examples::with_instance(examples::with_team(), "web1", |it| it.up = false);
        let (name, project) = (examples::label("blue.web"), Some(examples::label("blue")));
        vec![(
            cluster,
            examples::context(),
            OsCapture { instance: examples::instance_name("web1"), name, project },
        )]
    }
}
