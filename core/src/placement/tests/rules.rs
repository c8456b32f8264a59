//! The rules, the choice of nodes, and the texts of refusals.

use std::collections::BTreeMap;

use super::{model, random_model};
use crate::{
    disk_template::{DiskTemplate, Reach},
    params::ParamChange,
    placement::{Candidates, CapacityRequest, Guest, Model, Nodes, Request, Severity, capacity, text},
};

/// Returns a new instance, described as for [`model`] with the nodes `a` and `b`.
fn guest(line: &str) -> Guest {
    Guest::clone(&model(&["a 1", "b 1"], &[line], &[]).entries[0].guest)
}

fn existing(model: &Model, name: &str) -> Guest {
    Guest::clone(&model.entry(name).unwrap().guest)
}

fn at(text: &str) -> Nodes {
    let mut names = text.split(':').map(str::to_owned);
    Nodes { primary: names.next().unwrap(), secondary: names.next() }
}

fn choose(model: &mut Model, guest: Guest) -> Result<String, String> {
    let names = Vec::from_iter(model.layout().nodes.iter().map(|node| node.name().to_owned()));
    let secondaries = (guest.reach == Reach::Secondary).then(|| names.clone());
    let candidates =
        vec![Candidates { primaries: names, secondaries, is_last_resort: false, tolerated: Severity::None }];
    let request = Request { guest, is_live: false, candidates, excluded: BTreeMap::new() };
    model.choose(&request, 1).map(|choice| choice.nodes.to_string())
}

#[track_caller]
fn refused(model: &mut Model, guest: &Guest, nodes: &str, words: &[&str]) {
    let error = model.check(guest, &at(nodes), true, Severity::None).unwrap_err();
    assert!(words.iter().all(|word| error.contains(word)), "{error}");
}

#[track_caller]
fn allowed(model: &mut Model, guest: &Guest, nodes: &str) {
    assert_eq!(model.check(guest, &at(nodes), true, Severity::None), Ok(Vec::new()));
}

#[test]
fn memory_disk_and_vcpus_are_limits_of_two_severities() {
    let mut model = model(&["a 100"], &["old 60 a"], &[]);
    allowed(&mut model, &guest("new 39 a"), "a");
    refused(&mut model, &guest("new 40 a"), "a", &["a has 39M of memory left, but 40M", "--ignore-capacity"]);
    let mut large = guest("new 1 a");
    large.size.disk = 5000;
    refused(&mut model, &large, "a", &["989M of disk space left", "would fit with 989M of disk space"]);
    assert!(model.check(&large, &at("a"), false, Severity::Soft).is_err());
    assert_eq!(model.check(&large, &at("a"), false, Severity::Capacity).unwrap().len(), 1);
    let mut wide = guest("new 1 a");
    wide.size.vcpus = 8;
    refused(&mut model, &wide, "a", &["7 vCPUs", "--ignore-soft-errors"]);
}

#[test]
fn an_overfull_node_may_be_relieved_but_not_burdened() {
    let mut model = model(&["a 100", "b 100"], &["one 90 a", "two 50 a"], &[]);
    let mut two = existing(&model, "two");
    two.size.memory = 30;
    allowed(&mut model, &two, "a");
    two.size.memory = 51;
    refused(&mut model, &two, "a", &["memory"]);
    allowed(&mut model, &two, "b");
}

#[test]
fn a_secondary_keeps_memory_for_the_failure_of_any_one_primary() {
    let mut model = model(&["a 100", "b 100", "c 100"], &["one 60 a:c"], &[]);
    allowed(&mut model, &guest("new 60 a:b"), "b:c");
    refused(&mut model, &guest("new 45 a"), "c", &["a fails", "60M", "54M"]);
    let mut model = super::model(&["a 200", "c 100"], &["one 60 a:c"], &[]);
    refused(&mut model, &guest("new 45 a:b"), "a:c", &["a fails", "105M"]);
}

#[test]
fn instances_on_shared_storage_must_fit_on_the_other_nodes() {
    let mut model = model(&["a 100", "b 100", "c 100"], &["one 60 a*", "two 50 b"], &[]);
    allowed(&mut model, &guest("new 30 a"), "c");
    refused(&mut model, &guest("new 45 a"), "c", &["60M of the instances of a", "--ignore-soft-errors"]);
    assert_eq!(choose(&mut model, guest("new 45 a")).unwrap(), "b");
}

#[test]
fn tags_keep_instances_apart_or_together() {
    let tags = ["htools:iextags:service", "muster:together:app"];
    let mut model = model(&["a 1000", "b 100"], &["db1 10 a service:db", "web 50 b app:shop"], &tags);
    refused(&mut model, &guest("db2 10 a service:db"), "a", &["db1", "service:db"]);
    assert_eq!(choose(&mut model, guest("db2 10 a service:db")).unwrap(), "b");
    assert_eq!(choose(&mut model, guest("cache 10 a app:shop")).unwrap(), "b");
    assert_eq!(choose(&mut model, guest("other 10 a app:wiki")).unwrap(), "a");
}

#[test]
fn location_tags_separate_replicas_and_attract_instances() {
    let nodes = ["a 1000 rack:1", "b 1000 rack:1", "c 100 rack:2"];
    let tags = ["htools:nlocation:rack", "htools:desiredlocation:rack"];
    let mut model = model(&nodes, &["old 40 c"], &tags);
    assert_eq!(choose(&mut model, guest("new 10 a:b")).unwrap(), "a:c");
    assert_eq!(choose(&mut model, guest("new 10 a rack:2")).unwrap(), "c");
}

#[test]
fn migration_tags_restrict_live_moves_only() {
    let nodes = ["a 100 cpu:old", "b 100 cpu:new", "c 100"];
    let tags = ["htools:migration:cpu", "htools:allowmigration:cpu:old::cpu:new"];
    let mut model = model(&nodes, &["one 10 a*", "two 10 b*"], &tags);
    let (one, two) = (existing(&model, "one"), existing(&model, "two"));
    allowed(&mut model, &one, "b");
    refused(&mut model, &one, "c", &["cpu:old"]);
    refused(&mut model, &two, "a", &["cpu:new"]);
    assert_eq!(model.check(&two, &at("a"), false, Severity::None), Ok(Vec::new()));
}

#[test]
fn a_refusal_has_figures_for_the_nearest_nodes_and_the_size_that_fits() {
    let mut model = model(&["n1 50", "n2 60", "n3 70", "n4 80", "n5 20", "n6! 900"], &[], &[]);
    let expected = "no node has room for 100M of memory, 10M of disk space and 1 vCPU
  n4: has 79M of memory left, but 100M is needed
  n3: has 69M of memory left, but 100M is needed
  n2: has 59M of memory left, but 100M is needed
  n6: is offline
  n1, n5: limited by memory
  it would fit with 79M of memory";
    assert_eq!(choose(&mut model, guest("new 100 a")).unwrap_err(), expected);
}

#[test]
fn capacity_is_the_number_of_choices_that_succeed() {
    for seed in 0..20 {
        for (template, line) in
            [(DiskTemplate::Mirror, "a:b"), (DiskTemplate::SharedFile, "a*"), (DiskTemplate::File, "a")]
        {
            let mut model = random_model(seed);
            let be = ParamChange::parse("memory=30,vcpus=1").unwrap();
            let request =
                CapacityRequest { template: Some(template), be, disk_mib: Some(10), ..Default::default() };
            let counted = capacity(model.clone(), None, &request).unwrap().groups["default"];
            let add = |index: &usize| {
                let guest = guest(&format!("new{index} 30 {line}"));
                choose(&mut model, guest.clone()).map(|nodes| model.put(guest, &at(&nodes))).is_ok()
            };
            assert_eq!((0..).take_while(add).count(), counted, "seed {seed}, {line}");
        }
    }
}

#[test]
fn the_score_does_not_depend_on_how_a_state_was_reached() {
    for seed in 0..20 {
        let (mut model, target) = (random_model(seed), random_model(seed + 100));
        target.entries.iter().rev().for_each(|entry| model.insert(Guest::clone(&entry.guest), entry.at));
        assert_eq!(model.score().to_bits(), target.score().to_bits(), "seed {seed}");
        assert_eq!(text::read(&text::write(&model)).unwrap().score().to_bits(), target.score().to_bits());
    }
}
