//! Tests of the choice among backups, and of their expiry. `tests/it/backup_model` has a model of all their uses together.

use serde_json::json;
use uuid::Uuid;

use super::*;
use crate::{
    backup_state::{State, expired},
    model::Cluster,
    offsite::{Catalog, Kind, Label, Selection, TakeOver},
    ops::examples,
    retention::Retention,
    time_zone::TimeZone,
};

const IMPORT: Purpose = Purpose::Import { project: None };

fn web1(cluster: &Cluster) -> Uuid {
    cluster.instances[&examples::instance_name("web1")].uuid
}

/// Returns the number of the chosen generation, or 0 for a plain export, and then the warnings; or the refusal.
fn outcome(catalogue: &Catalogue, request: &Request<'_>) -> String {
    match catalogue.choose(request) {
        Ok(entry) => format!("{} {}", entry.generation.unwrap_or(0), catalogue.warnings(entry).join("; ")),
        Err(why) => why.message,
    }
}

#[track_caller]
fn assert_says(outcome: &str, start: &str, part: &str) {
    assert!(outcome.starts_with(start) && outcome.contains(part), "{outcome}");
}

/// Chooses among a plain export and the generations 1 and 2 of web1, in the order of these sequence numbers.
fn local(sequences: [u64; 3], purpose: Purpose, change: impl Fn(&mut crate::model::Export)) -> String {
    let mut cluster = examples::with_backups();
    cluster.exports.update(|export| {
        export.sequence = Some(sequences[usize::try_from(export.number().unwrap_or(0)).unwrap()]);
        change(export);
    });
    outcome(
        &Catalogue::of(&cluster, "web1"),
        &Request { purpose, remote: None, node: None, generation: None },
    )
}

#[test]
fn a_restore_and_an_import_take_the_same_backup() {
    for purpose in [Purpose::Restore, IMPORT] {
        assert_eq!(local([9, 1, 2], purpose, |_| {}), "0 ");
        assert_eq!(local([1, 2, 3], purpose, |_| {}), "2 ");
    }
    assert_says(&local([9, 1, 2], Purpose::Read, |_| {}), "2 the plain export of web1 on node2", "is newer");
}

#[test]
fn a_date_does_not_outrank_the_lineage() {
    let ahead =
        |export: &mut crate::model::Export| export.created_ms += 1000 * u64::from(export.number() == Some(1));
    assert_says(&local([1, 2, 3], Purpose::Restore, ahead), "2 generation 1", "a clock was wrong");
}

#[test]
fn a_restore_refuses_to_pass_over_a_backup_that_had_data() {
    let second = |change: fn(&mut crate::model::Export)| {
        local([1, 2, 3], Purpose::Restore, |export| {
            if export.number() == Some(2) {
                change(export);
            }
        })
    };
    assert_says(&second(|it| it.is_damaged = true), "generation 2", "to restore the older generation 1");
    assert_says(&second(|it| it.is_missing = true), "generation 2", "is newer, but is missing; to restore");
    assert_says(&second(|it| it.disks.iter_mut().for_each(|disk| disk.is_blank = true)), "1 ", "still empty");
}

#[test]
fn a_bad_backup_is_passed_over_and_named() {
    let second = |change: fn(&mut crate::model::Export)| {
        local([1, 2, 3], Purpose::RestoreLost, |export| {
            if export.number() == Some(2) {
                change(export);
            }
        })
    };
    assert_says(&second(|it| it.is_damaged = true), "1 generation 2", "is newer, but has failed a checksum");
    assert_says(&second(|it| it.is_missing = true), "1 generation 2", "is newer, but is missing");
    assert_says(
        &second(|it| it.disks.iter_mut().for_each(|disk| disk.is_blank = true)),
        "1 generation 2",
        "still empty",
    );
    assert_says(
        &second(|it| it.disks[1].is_blank = true),
        "the newest backup, generation 2",
        "name the one that you want",
    );
}

#[test]
fn the_backup_of_another_owner_or_project_needs_its_id() {
    let foreign = |project| {
        move |export: &mut crate::model::Export| (export.owner, export.project) = (Some(Uuid::max()), project)
    };
    assert_says(&local([1, 2, 3], Purpose::Restore, foreign(None)), "generation 2", "specify --id=");
    assert_eq!(local([1, 2, 3], IMPORT, foreign(None)), "2 ");
    assert_says(&local([1, 2, 3], IMPORT, foreign(Some(Uuid::max()))), "generation 2", "specify --src-dir=");
    assert_eq!(
        local([1, 2, 3], Purpose::Import { project: Some(Uuid::max()) }, foreign(Some(Uuid::max()))),
        "2 "
    );
}

/// The snapshots of a remote.
struct Vault {
    cluster: Cluster,
    snapshots: Vec<serde_json::Value>,
}

impl Vault {
    fn new() -> Self {
        let mut cluster = examples::with_remote();
        cluster.exports = Default::default();
        Vault { cluster, snapshots: Vec::new() }
    }

    fn add(&mut self, tags: &str) -> String {
        let id = format!("{:08}", self.snapshots.len());
        self.snapshots.push(json!({ "id": id, "tags": Vec::from_iter(tags.split(',')) }));
        id
    }

    /// Uploads a generation of web1 as release 0.3.0 does, unless `change` adds to its label.
    fn upload(&mut self, generation: u32, created_ms: u64, change: impl Fn(&mut Label)) {
        let id = Uuid::from_u128(1000 + u128::try_from(self.snapshots.len()).unwrap());
        let mut label = Label {
            generation,
            created_ms,
            ..Label::new(self.cluster.uuid, id, web1(&self.cluster), "web1")
        };
        change(&mut label);
        let data = self.add(&label.tags(&Kind::Data));
        self.add(&label.tags(&Kind::Record(data.try_into().unwrap())));
    }

    fn catalog(&self) -> Catalog {
        Catalog::parse(&json!(self.snapshots).to_string()).unwrap()
    }

    fn take_over(&mut self, claim: u128, is_reversal: bool) -> Option<Uuid> {
        let (cluster, claim) = (self.cluster.uuid, Uuid::from_u128(claim));
        let request =
            TakeOver { cluster, claim, is_reversal, last_claim: None, restored: Vec::new(), now_ms: 0 };
        self.add(&self.catalog().claim_for(&request).unwrap().tags().join(","));
        Some(claim)
    }

    fn choose(&self, name: &str, purpose: Purpose, unreadable: usize) -> String {
        let remote = &self.cluster.offsite.remotes[&examples::remote_name()];
        let selection = Selection { follows_owners: true, ..Selection::named(name, None) };
        let listing = self.catalog().list(&selection, unreadable);
        let catalogue = Catalogue::of(&self.cluster, name).with_remote(&self.cluster, remote, &listing);
        outcome(&catalogue, &Request { purpose, remote: Some(&remote.name), node: None, generation: None })
    }

    fn expired(&self) -> Vec<u64> {
        let catalog = self.catalog();
        let expired = catalog.expired(self.cluster.uuid, Retention::default(), &[]);
        catalog
            .backups
            .iter()
            .filter(|it| expired.contains(&it.label.id))
            .map(|it| it.label.created_ms)
            .collect()
    }
}

#[test]
fn the_uploads_of_release_0_3_0_are_ordered_by_generation() {
    let mut vault = Vault::new();
    for (generation, created_ms) in [(3, 30), (2, 999), (1, 10)] {
        vault.upload(generation, created_ms, |_| {});
    }
    assert_says(&vault.choose("web1", Purpose::Restore, 0), "3 generation 2", "a clock was wrong");
    assert_eq!(vault.expired(), [10, 999]);
}

#[test]
fn a_newer_backup_under_another_name_or_owner_is_named() {
    let mut vault = Vault::new();
    vault.upload(1, 10, |_| {});
    vault.upload(2, 20, |it| it.owner = Uuid::max());
    assert_says(
        &vault.choose("web1", Purpose::Restore, 0),
        "1 generation 2",
        "of another instance; its ID is",
    );

    let removed = |name: &'static str, owner| {
        move |it: &mut Label| (it.name, it.owner) = (name.to_owned(), Uuid::from_u128(owner))
    };
    vault.upload(3, 30, removed("old", 7));
    vault.upload(4, 40, removed("new", 7));
    assert_says(&vault.choose("old", IMPORT, 0), "3 generation 4 of new", "is newer");
    vault.upload(5, 50, removed("old", 8));
    assert_eq!(vault.choose("old", IMPORT, 0), "5 ");
    vault.upload(6, 60, |it| (it.name, it.owner, it.cluster) = ("old".to_owned(), Uuid::nil(), Uuid::max()));
    assert_says(&vault.choose("old", IMPORT, 0), "the name old is ambiguous", "--src-dir=");
}

#[test]
fn an_unreadable_record_is_not_passed_over() {
    let mut vault = Vault::new();
    vault.upload(1, 10, |_| {});
    assert_says(&vault.choose("web1", Purpose::Restore, 1), "1 ", "may have a newer backup");
    vault.upload(2, 20, |_| {});
    vault.snapshots.pop();
    assert_says(
        &vault.choose("web1", Purpose::Restore, 1),
        "the newest backup, generation 2",
        "cannot be read",
    );
    // An upload that has not finished.
    assert_eq!(vault.choose("web1", Purpose::Restore, 0), "1 ");
}

#[test]
fn the_lineage_follows_a_take_over_and_its_reversal() {
    let mut vault = Vault::new();
    vault.upload(1, 10, |_| {});
    let claim = vault.take_over(1, false);
    vault.upload(5, 90, |_| {});
    assert_says(&vault.choose("web1", Purpose::Restore, 0), "1 generation 5", "had lost the remote");
    vault.upload(2, 20, |it| (it.claim, it.sequence) = (claim, Some(20)));
    assert_says(&vault.choose("web1", Purpose::Restore, 0), "2 ", "");
    assert_eq!(vault.expired(), [10]);
    let cluster = vault.cluster.uuid;
    assert!(vault.catalog().require_writer(cluster, None).is_err());
    assert_eq!(
        (vault.catalog().require_writer(cluster, claim), vault.catalog().require_writer(Uuid::max(), None)),
        (Ok(()), Ok(()))
    );

    vault.upload(3, 99, |it| (it.claim, it.sequence) = (claim, Some(99)));
    vault.take_over(2, true);
    assert_says(&vault.choose("web1", Purpose::Restore, 0), "5 generation 3", "had lost the remote");
    assert!(vault.catalog().require_writer(cluster, claim).is_err());
}

#[test]
fn a_bad_backup_displaces_no_better_one() {
    use State::*;
    let expired = |states: &[State]| {
        let backups = Vec::from_iter(states.iter().map(|state| (0, *state)));
        Vec::from_iter(expired(&backups, Retention::default(), &TimeZone::default()))
    };
    assert_eq!(expired(&[Blank, Blank, PartlyBlank, PartlyBlank, Sound, Sound]), [1, 3, 5]);
    assert_eq!(expired(&[Damaged, Sound]), [0; 0]);
    assert_eq!(expired(&[Sound, Blank, Damaged, Sound]), [1, 2, 3]);
}
