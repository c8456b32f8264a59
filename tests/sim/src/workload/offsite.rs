//! The operations of [`crate::Options::offsite`]: uploads, restores in place and drills.

use muster_core::{
    model::{Cluster, Export},
    names::NodeName,
    offsite::{Segments, SnapshotId},
    ops::{
        BackupChoice, BackupDrill, BackupExport, BackupUpload, ImportSource, InstanceRestore,
        InstanceShutdown, Op, examples,
    },
};

use crate::world::Simulation;

/// Chooses an uploaded backup, with the findings of the master's admission. Its snapshot is named after its ID.
fn remote_choice(export: &Export, node: NodeName) -> BackupChoice {
    let remote = Some(examples::remote_name());
    let snapshot =
        SnapshotId::try_from(export.uuid.simple().to_string()).expect("it has 32 hexadecimal digits");
    let source = ImportSource {
        remote: remote.clone(),
        stored: Some((
            snapshot,
            vec![Segments { count: 1, sha256: String::new(), owner: None }; export.disks.len()],
        )),
        found: Some(Box::new(Export { node: node.clone(), ..export.clone() })),
        ..ImportSource::new(node, export.uuid.to_string())
    };
    BackupChoice { remote, source: Some(Box::new(source)), ..BackupChoice::default() }
}

impl Simulation {
    /// Draws an operation; `None` if the cluster has no instances.
    pub(super) fn offsite_operation(&mut self, cluster: &Cluster) -> Option<Op> {
        // Only a stopped instance can be restored.
        let found = self.any_instance(cluster).filter(|it| !it.up).or_else(|| self.any_instance(cluster))?;
        let (node, reader) = (self.any_node(cluster), self.any_node(cluster));
        let uploaded = self.promises.uploaded.iter().map(|id| &self.promises.listed[id].0);
        let uploaded = Vec::from_iter(uploaded.filter(|it| it.belongs_to(&found)));
        let random = &mut self.context.random;
        let backup = match !uploaded.is_empty() && random.permille(700) {
            true => remote_choice(random.pick::<&Export>(&uploaded), reader),
            false => BackupChoice::default(),
        };
        let has_backup = backup.remote.is_some() || cluster.exports.values().any(|it| it.belongs_to(&found));
        let (instance, remote) = (found.name, examples::remote_name());
        let mut op: Op = match if has_backup { random.below(10) } else { 0 } {
            0 => BackupExport { remote: Some(remote), ..BackupExport::new(instance, node) }.into(),
            1..3 => BackupUpload::new(instance, remote).into(),
            3..6 => BackupDrill { backup, node: Some(node), ..BackupDrill::new(instance) }.into(),
            6..9 if found.up => {
                InstanceShutdown { instance, timeout_s: None, fenced: false, force: false }.into()
            }
            _ => InstanceRestore::new(instance, backup).into(),
        };
        op.write_out_names(cluster);
        Some(op)
    }
}
