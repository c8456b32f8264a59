//! The files that a job leaves on nodes if it has not added its image or instance.

use uuid::Uuid;

use crate::{
    model::Cluster,
    ops::{Op, SubmitContext, common::plan_parts},
};

impl Op {
    /// Lists the uploads and images to delete when its job has ended.
    pub fn unused_uploads(&self, cluster: &Cluster, context: &SubmitContext, is_dry_run: bool) -> Vec<Uuid> {
        let (object, mut files) = (context.uuid(plan_parts::OBJECT), Vec::new());
        let is_image = |uuid: Uuid| cluster.images.values().any(|known| known.uuid == uuid);
        if let Op::OsAdd(add) = self
            && !is_image(object)
        {
            files.extend([add.upload, object]);
        } else if matches!(self, Op::OsCapture(_)) {
            files.push(object);
        } else if let Op::InstanceAdd(add) = self
            && !is_dry_run
            && cluster.instances.get(&add.name).is_none_or(|it| it.uuid != object)
        {
            files.extend(add.uploads.iter().map(|it| it.upload));
        }
        // A client can give any UUID as that of its upload.
        files.retain(|uuid| !is_image(*uuid));
        files
    }
}
