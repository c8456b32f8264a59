//! Uploaded files as the contents of a new instance's disks.
//!
//! For the length of the job, each is an image that the configuration does not list.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    calls::{Call, MasterCall, NodeCall, OsContext},
    hooks::{Env, HooksVersion},
    model::{Cluster, Instance},
    names::{NodeName, OsName},
    ops::{CheckInput, DataKind, DataLocation, InstanceAdd, Plan, Refusal, SubmitContext, common::lookup},
    os_image::{ImageContent, OsImage},
    spec::GuestSpec,
};

/// The content of one disk. Its last three fields come from the response to the upload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskUpload {
    /// The index of the disk.
    pub disk: u32,
    pub node: NodeName,
    pub upload: Uuid,
    pub content: ImageContent,
}

impl DiskUpload {
    pub fn index(&self) -> usize {
        usize::try_from(self.disk).unwrap_or(usize::MAX)
    }

    /// Returns the image that it is during a job.
    pub fn image(&self, context: &SubmitContext) -> OsImage {
        let name = format!("disk{}", self.disk);
        OsImage {
            uuid: Uuid::new_v5(&context.seed, name.as_bytes()),
            name: OsName::parse(&name).expect("letters and digits are a valid name"),
            content: self.content.clone(),
            created_ms: context.now_ms,
            source_sha256: None,
            project: None,
            captured_from: None,
        }
    }
}

/// Checks that each upload has a new disk of its own, on which it fits.
pub(in crate::ops) fn check(op: &InstanceAdd, cluster: &Cluster, instance: &Instance) -> Result<(), Refusal> {
    for (position, upload) in op.uploads.iter().enumerate() {
        let refuse = |why: &str| {
            Err(Refusal::invalid(format!("cannot fill disk {} from an upload: {why}", upload.disk)))
        };
        if op.source.is_some() || op.clone_of.is_some() || op.no_install {
            return refuse("that excludes source, clone_of and no_install");
        }
        if op.uploads[..position].iter().any(|it| it.disk == upload.disk || it.upload == upload.upload) {
            return refuse("the disk or the upload is given twice");
        }
        match instance.data_disks().get(upload.index()) {
            None => return refuse("the instance has no such disk"),
            Some(disk) if disk.is_adopted() => return refuse("that would overwrite an adopted volume"),
            Some(_) => {}
        }
        let (needed, found) = (upload.content.disk_mib_min(), instance.disk_size_mib(upload.index()));
        if found < needed {
            return refuse(&format!("it needs {needed}M, and the disk has {found}M"));
        }
        lookup::node_with_disks(cluster, &upload.node)?;
    }
    Ok(())
}

/// Returns the node that has, or will get, the first upload of a creation.
pub(in crate::ops) fn first_node<'a>(op: &'a InstanceAdd, cluster: &'a Cluster) -> Option<&'a NodeName> {
    op.uploads.first().map(|upload| &upload.node).or(op.awaits_uploads.then_some(&cluster.master))
}

/// Sets the variables of an import. An upload is in no directory that a script could read.
pub(in crate::ops) fn variables(node: &NodeName, env: Env, version: HooksVersion) -> Env {
    let env = env.set("SRC_NODE", node.as_str()).set("SRC_PATH", "").set("SRC_IMAGE", "");
    env.optional("SRC_IMAGES", (version == HooksVersion::V2).then_some(""))
}

/// Adds the steps that bring the uploads to the primary node and write them to their disks, and their deletion.
pub(in crate::ops) fn plan(
    mut plan: Plan,
    given: CheckInput<'_>,
    op: &InstanceAdd,
    instance: &Instance,
) -> Plan {
    let primary = &instance.primary;
    if let Some(node) = first_node(op, given.cluster) {
        plan.origin =
            Some(Box::new(DataLocation { node: Some(node.clone()), ..DataLocation::new(DataKind::Upload) }));
    }
    for upload in &op.uploads {
        let image = upload.image(given.context);
        let remove = |node: &NodeName| Call::Node(node.clone(), NodeCall::ImageRemove { image: image.uuid });
        let publish = NodeCall::ImagePublish { upload: upload.upload, image: image.clone() };
        plan = plan
            .step(Call::Node(upload.node.clone(), publish), remove(&upload.node))
            .cleanup(remove(&upload.node));
        if *primary != upload.node {
            let fetch = MasterCall::ImageFetch { image: image.clone(), node: primary.clone() };
            plan = plan.step(Call::Master(fetch), remove(primary)).cleanup(remove(primary));
        }
        // A node writes an image to the first disk that it is given.
        let mut guest = Box::new(GuestSpec::of(given.cluster, instance));
        guest.disks.swap(0, upload.index());
        guest.os = image.name.clone();
        let context = Box::new(OsContext { image: Some(image), ..OsContext::default() });
        plan = plan
            .harmless(Call::Node(primary.clone(), NodeCall::OsCreate { guest, reinstall: false, context }));
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::{Op, RequiredRole, examples};

    #[test]
    fn an_upload_needs_an_admin_and_a_disk_of_its_own() {
        let [.., (cluster, good)] = examples::creations();
        let check = |change: fn(&mut InstanceAdd), text| {
            let mut op = good.clone();
            change(&mut op);
            examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
        };
        check(|op| op.uploads[0].disk = 3, "no such disk");
        check(|op| op.uploads[1].disk = 0, "given twice");
        check(|op| op.uploads[1].content.virtual_bytes += 1, "it needs 17M, and the disk has 16M");
        check(|op| op.no_install = true, "that excludes");
        assert_eq!(Op::from(good).required_role(), RequiredRole::Admin);
    }
}
