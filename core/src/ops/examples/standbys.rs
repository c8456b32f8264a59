//! An example cluster with a standby instance, and the backups of its source.

use std::sync::Arc;

use uuid::Uuid;

use super::{cluster, context, export, instance_name, node_name, remote_name, with_remote};
use crate::{
    model::{
        Cluster, Export, Instance,
        backup::{Record, manifest},
    },
    offsite::{Label, Listing, RemoteBackup, Segments, SnapshotId},
    ops::{
        CheckInput, Operation, StandbyUpdate, SubmitContext,
        backup::export::{exported_disks, exported_nics},
    },
};

/// The name of the standby instance.
pub const STANDBY: &str = "erp1";

/// Returns [`with_remote`], which follows `vault`.
pub fn following() -> Cluster {
    let mut cluster = with_remote();
    for remote in Arc::make_mut(&mut cluster.offsite.remotes).values_mut() {
        remote.state.following = Some(Box::default());
    }
    cluster
}

/// Returns the listing and the record of a generation of the source, which is like web1 until `change` changes it.
pub fn offered(generation: u32, change: impl FnOnce(&mut Instance)) -> (Listing, String) {
    let site = super::with_backups();
    let mut source = cluster().instances[&instance_name("web1")].clone();
    (source.uuid, source.name) = (Uuid::from_u128(0x57a0), instance_name(STANDBY));
    for (disk, id) in source.disks.iter_mut().zip(0x57b0..) {
        disk.id = Uuid::from_u128(id);
    }
    for nic in &mut source.nics {
        (nic.mac.0[3], nic.ip) = (0x57, None);
    }
    change(&mut source);

    let created_ms = context().now_ms - 3_600_000 + u64::from(generation);
    let mut numbered = site.exports.values().find_map(|it| it.generation.clone());
    numbered.iter_mut().for_each(|it| it.number = generation);
    let saved = Export {
        uuid: Uuid::from_u128(0x57c0 + u128::from(generation)),
        disks: exported_disks(&source),
        nics: Some(exported_nics(&site, &source)),
        created_ms,
        sequence: Some(created_ms),
        did_shutdown: false,
        generation: numbered,
        ..export("web1", "node2")
    };
    let segments = Segments { count: 1, sha256: generation.to_string(), owner: None };
    let record = Record::write(&manifest::write(&saved, &source), vec![segments; saved.disks.len()]);

    let label = Label::new(Uuid::from_u128(0x517e), saved.uuid, source.uuid, source.name.as_str());
    let snapshot = SnapshotId::try_from(format!("{generation:08x}")).expect("it has eight digits");
    let backup = RemoteBackup {
        label: Label { generation, created_ms, sequence: Some(created_ms), ..label },
        data: Some(snapshot.clone()),
        snapshot,
        is_superseded: false,
        sequence: created_ms,
        is_removed: false,
    };
    (Listing { backups: vec![backup], ..Listing::default() }, record.expect("a manifest is JSON"))
}

/// Returns the update to a generation, with the findings of the master's admission.
pub fn standby_update(generation: u32, change: impl FnOnce(&mut Instance)) -> StandbyUpdate {
    let (cluster, (listing, record)) = (following(), offered(generation, change));
    let mut op = StandbyUpdate::new(instance_name(STANDBY));
    (op.remote, op.source) = (Some(remote_name()), Some(listing.backups[0].label.owner));
    let chosen = op.choose(&cluster, &listing).expect("the listing has that backup");
    op.accept(&cluster, chosen, &record).expect("the example cluster has what the backup names");
    op
}

/// Returns [`following`] with a standby instance on node2, which has generation 1.
pub fn with_standby() -> Cluster {
    let (cluster, context) = (following(), SubmitContext { seed: Uuid::from_u128(0x57e0), ..context() });
    let given =
        CheckInput { cluster: &cluster, context: &context, local: &cluster.master, undone: &[], hosts: None };
    let op = StandbyUpdate { node: Some(node_name("node2")), ..standby_update(1, |_| {}) };
    let plan = op.plan(given, &op.check(given).expect("the example has that node"));
    let mut slot = Some(cluster);
    plan.edits.into_iter().for_each(|edit| edit.apply(&mut slot));
    slot.expect("no edit destroys the cluster")
}
