//! Retention and chains for the records that earlier releases have left.

use uuid::Uuid;

use super::export::{BackupExport, Checked};
use crate::{
    model::{Cluster, Export, backup::ExportChange},
    ops::{CheckInput, Operation, examples},
};

fn export(cluster: &Cluster, keep: Option<u32>) -> Checked {
    let op = BackupExport {
        keep,
        ..BackupExport::new(examples::instance_name("web1"), examples::node_name("node2"))
    };
    let context = examples::context();
    op.check(CheckInput { cluster, context: &context, local: &cluster.master, undone: &[], hosts: None })
        .unwrap()
}

/// Returns the cluster with the generations 1 and 2 of web1, one of which is changed.
fn with_generation(number: u32, change: impl Fn(&mut Export)) -> Cluster {
    let mut cluster = examples::with_backups();
    cluster.exports.update(|it| {
        if it.number() == Some(number) {
            change(it)
        }
    });
    cluster
}

fn pruned(checked: &Checked) -> Vec<u32> {
    checked.older.iter().filter_map(Export::number).collect()
}

#[test]
fn nothing_of_an_unknown_owner_is_pruned_or_replaced() {
    let mut cluster = examples::with_backups();
    let deleted = |cluster: &Cluster| [None, Some(1)].map(|keep| export(cluster, keep).older.len());
    cluster.exports.update(|it| it.owner = None);
    assert_eq!(deleted(&cluster), [0, 0]);
    // The second change comes too late.
    for to in [cluster.instances[&examples::instance_name("web1")].uuid, Uuid::nil()] {
        cluster.exports.update(|it| it.change(ExportChange::Owner { from: None, to }));
        assert_eq!(deleted(&cluster), [1, 2]);
    }
}

#[test]
fn only_the_last_writer_continues_a_shared_directory() {
    for (foreign, own, continues) in [(1, 2, true), (2, 1, false)] {
        let checked = export(&with_generation(foreign, |it| it.owner = Some(Uuid::nil())), Some(1));
        assert_eq!((pruned(&checked), checked.export.number()), (vec![own], Some(3)));
        assert_eq!(checked.export.directory() == checked.older[0].directory(), continues);
    }
}

#[test]
fn time_orders_directories_and_numbers_order_the_generations_in_one() {
    let clock_was_ahead = with_generation(1, |it| it.created_ms += 1000);
    assert_eq!(pruned(&export(&clock_was_ahead, Some(2))), [1]);
    let renamed = with_generation(1, |it| {
        it.created_ms += 1000;
        it.generation.as_mut().unwrap().directory = Uuid::nil();
    });
    assert_eq!(pruned(&export(&renamed, Some(2))), [2]);
}
