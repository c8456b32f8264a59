//! The details of effects. `core/tests/it/effects.rs` has the law for all operations.

use uuid::Uuid;

use super::{inherited::LISTED_MAX, *};
use crate::{
    model::Instance,
    names::InstanceName,
    ops::{
        CheckInput, ClusterModify, DefaultsChange, InstanceFailover, InstanceRemove, InstanceStart, Op,
        examples,
    },
};

fn effects(cluster: &Cluster, op: impl Into<Op>) -> JobEffects {
    let context = examples::context();
    let given = CheckInput { cluster, context: &context, local: &cluster.master, undone: &[], hosts: None };
    JobEffects::of(cluster, &op.into().plan(given).unwrap())
}

fn lines(cluster: &Cluster, op: impl Into<Op>) -> Vec<String> {
    effects(cluster, op).summary().lines
}

#[test]
fn a_removal_names_each_disk_that_it_destroys() {
    let remove = InstanceRemove { instance: examples::instance_name("web1"), shutdown_timeout_s: None };
    assert_eq!(
        lines(&examples::cluster(), remove),
        [
            "remove web1",
            "stop web1",
            "destroy disk sda of web1 on node1",
            "destroy disk sdb of web1 on node1"
        ]
    );
}

#[test]
fn a_failover_destroys_data_only_if_the_replica_is_stale() {
    let failover = InstanceFailover {
        ignore_consistency: true,
        ..InstanceFailover::new(examples::instance_name("mail1"))
    };
    let kinds = |cluster| effects(&cluster, failover.clone()).kinds();
    assert_eq!(
        kinds(examples::in_sync("mail1")),
        [EffectKind::Move, EffectKind::Interrupt, EffectKind::Start].into()
    );
    assert!(kinds(examples::cluster()).contains(&EffectKind::DestroyData));
}

#[test]
fn a_start_without_parameters_reconfigures_nothing() {
    assert_eq!(
        lines(&examples::cluster(), InstanceStart::new(examples::instance_name("db1"))),
        ["start db1 on node1"]
    );
}

/// Returns the effects of a new default memory size on a cluster where this many instances inherit it.
fn new_default(count: u128) -> JobEffects {
    let mut cluster = examples::cluster();
    let model = Instance {
        params: Default::default(),
        nics: Vec::new(),
        ..cluster.instances[&examples::instance_name("null1")].clone()
    };
    let instances = (0..count).map(|index| {
        let name = InstanceName::parse(&format!("vm{index}")).unwrap();
        (name.clone(), Instance { name, uuid: Uuid::from_u128(1000 + index), ..model.clone() })
    });
    cluster.instances = instances.collect();
    let defaults = DefaultsChange { be: examples::params("memory=3G"), ..DefaultsChange::default() };
    effects(&cluster, ClusterModify { defaults, ..ClusterModify::default() })
}

#[test]
fn a_new_default_reconfigures_the_instances_that_inherit_it() {
    let few = new_default(3);
    assert_eq!(few.inheriting().count(), 3);
    assert!(few.list[0].text.starts_with("reconfigure vm0: maxmem=3072"), "{:?}", few.list[0].text);
}

#[test]
fn many_instances_that_change_alike_share_an_effect() {
    let many = new_default(20_000);
    let [group] = Vec::from_iter(many.inheriting())[..] else {
        panic!("more than {LISTED_MAX} instances are grouped")
    };
    assert_eq!((group.others.len(), many.list.len()), (19_999, 2));
}
