//! The choice, the mapping and the rules of standby instances.

use std::{collections::BTreeMap, sync::Arc};

use uuid::Uuid;

use crate::{
    backup_health::standbys::{self, Poll},
    backup_state::State,
    calls::{BackupCall, Call, NodeCall},
    model::{Cluster, Instance, backup::DAY_MS},
    names::{InstanceName, NetworkName, ProjectName},
    offsite::{Following, Listing, TaskKind},
    ops::{
        BackupDrill, BackupPromote, CheckInput, FollowUp, InstancePromote, InstanceRemove, InstanceStart, Op,
        Plan, Refusal, StandbyUpdate, all_examples,
        examples::{self, STANDBY, offered, standby_update, with_standby},
    },
    storage::PoolName,
};

type Remedy = fn(&mut Following);

fn name() -> InstanceName {
    examples::instance_name(STANDBY)
}

fn plan(cluster: &Cluster, op: impl Into<Op>) -> Result<Plan, Refusal> {
    let (context, mut op) = (examples::context(), op.into());
    op.write_out_names(cluster);
    op.inquiry(cluster);
    op.plan(CheckInput { cluster, context: &context, local: &cluster.master, undone: &[], hosts: None })
}

fn applied(cluster: &Cluster, op: impl Into<Op>) -> Cluster {
    let mut slot = Some(cluster.clone());
    plan(cluster, op).unwrap().edits.into_iter().for_each(|edit| edit.apply(&mut slot));
    slot.unwrap()
}

fn listing(generations: &[u32]) -> Listing {
    Listing {
        backups: generations.iter().flat_map(|it| offered(*it, |_| {}).0.backups).collect(),
        ..Listing::default()
    }
}

fn is_settling(call: &Call) -> bool {
    matches!(call, Call::Node(_, NodeCall::Backup(BackupCall::SettleStandby { .. })))
}

/// Returns whether the update of the standby instance is due, and its fault.
fn task(cluster: &Cluster, listing: &Listing, later_ms: u64) -> Option<(bool, Option<String>)> {
    let now_ms = examples::context().now_ms + later_ms;
    let poll = Poll { listed_ms: Some(now_ms), offers: listing.offers(cluster.uuid), error: None };
    let mut tasks =
        standbys::tasks(cluster, &BTreeMap::from([(examples::remote_name(), poll)]), now_ms).into_iter();
    tasks.find(|it| it.key.kind == TaskKind::Standby).map(|it| (it.next.is_some(), it.fault))
}

#[test]
fn only_a_newer_sound_backup_of_the_writer_is_taken() {
    let cluster = with_standby();
    let is_due = |listing: &Listing| task(&cluster, listing, 1).unwrap().0;
    assert!(is_due(&listing(&[1, 2])) && !is_due(&listing(&[1])) && !is_due(&listing(&[0])));

    let mut blank = listing(&[1, 2]);
    blank.backups[1].label.state = State::PartlyBlank;
    assert!(!is_due(&blank));
    let fault = task(&cluster, &blank, 3 * DAY_MS).unwrap().1.unwrap();
    assert!(fault.contains("the limit is") && fault.contains("generation 2 is newer, but"), "{fault}");

    let mut taken_over = listing(&[0, 1]);
    taken_over.backups[1].is_superseded = true;
    assert!(is_due(&taken_over));

    let kept = applied(&cluster, standby_update(0, |_| {}));
    assert_eq!(kept.instances[&name()].standby.as_ref().unwrap().generation, 1);
}

#[test]
fn a_source_gets_no_standby_instance_by_itself_once_it_is_old_promoted_or_removed() {
    let newer = listing(&[2]);
    assert_eq!(task(&examples::following(), &newer, 1), Some((true, None)));
    assert_eq!(task(&examples::following(), &newer, 3 * DAY_MS), None);

    let promote = InstancePromote {
        instance: name(),
        source_is_stopped: true,
        planned: false,
        ignore_consistency: false,
    };
    let promoted = applied(&with_standby(), promote);
    assert_eq!(task(&promoted, &newer, 1), None);
    assert!(plan(&promoted, standby_update(2, |_| {})).unwrap_err().message.contains("an ordinary instance"));
    plan(&promoted, InstanceStart::new(name())).unwrap();

    let removed = applied(&with_standby(), InstanceRemove { instance: name(), shutdown_timeout_s: None });
    assert_eq!(task(&removed, &newer, 1), None);
}

/// Every example of an operation runs on its own instance as if that were a standby instance.
#[test]
fn no_other_operation_starts_or_changes_a_standby_instance_or_reads_it_unsettled() {
    let held = with_standby().instances[&name()].standby.clone();
    let (mut refused, mut settled) = (0, 0);
    for (mut cluster, context, op) in all_examples() {
        let target = InstanceName::parse(&op.target()).ok().filter(|it| cluster.instances.contains_key(it));
        let Some(target) = target.filter(|_| !op.properties().manages_standbys) else { continue };
        let instance = cluster.instances.get_mut(&target).unwrap();
        (instance.up, instance.standby) = (false, held.clone());
        let before = instance.clone();
        let given = CheckInput {
            cluster: &cluster,
            context: &context,
            local: &cluster.master,
            undone: &[],
            hosts: None,
        };
        let plan = match op.plan(given) {
            Ok(plan) => plan,
            Err(why) => {
                refused += usize::from(why.message.contains("is a standby instance"));
                continue;
            }
        };
        for step in &plan.steps {
            let writes = match &step.call {
                Call::Node(
                    _,
                    NodeCall::GuestStart { guest, .. }
                    | NodeCall::OsCreate { guest, .. }
                    | NodeCall::OsRename { guest, .. },
                ) => guest.uuid == before.uuid,
                call @ (Call::Node(..) | Call::Master(_)) => {
                    matches!(call, Call::Node(_, NodeCall::DiskResize { .. }))
                }
            };
            assert!(!writes, "{}: {:?}", op.title(), step.call);
        }
        if let Some(after) = plan.claim().filter(|it| it.uuid == before.uuid) {
            assert_eq!(
                (after.up, &after.params, &after.nics, &after.standby),
                (false, &before.params, &before.nics, &held)
            );
        }
        if matches!(op, Op::BackupExport(_) | Op::SnapshotCreate(_) | Op::InstanceMove(_) | Op::OsCapture(_))
            && !before.disks.is_empty()
        {
            assert!(is_settling(&plan.steps[0].call), "{}", op.title());
            settled += 1;
        }
    }
    assert!(refused > 15 && settled > 5, "{refused} were refused, and {settled} settled");
}

#[test]
fn an_update_keeps_the_identity_and_the_volumes_that_it_can() {
    let cluster = with_standby();
    let before = &cluster.instances[&name()];
    assert_eq!(before.disks[0].id, Uuid::from_u128(0x57b0), "the guest sees the serial number of its source");
    let update = standby_update(2, |source| {
        source.disks[0].size_mib += 1;
        source.disks[1].size_mib -= 1;
    });
    let after = applied(&cluster, update).instances[&name()].clone();
    assert_eq!((after.uuid, &after.nics), (before.uuid, &before.nics));
    let is_kept = |index: usize| after.disks[index].volume.name == before.disks[index].volume.name;
    assert_eq!(
        (is_kept(0), is_kept(1), after.disks[0].size_mib),
        (true, false, before.disks[0].size_mib + 1)
    );
    assert!(!after.standby.unwrap().is_applied, "only the node's answer says so");
}

#[test]
fn networks_pools_and_projects_are_mapped_and_never_guessed() {
    let mut cluster = Cluster { offsite: examples::following().offsite, ..examples::networked() };
    let (mut listing, record) = offered(1, |source: &mut Instance| {
        source.disks[0].volume.pool = PoolName::parse("fast").unwrap();
        source.nics[0].ip = "10.9.9.9".parse().ok();
    });
    let record = record.replace(r#""network":null"#, r#""network":"office""#);
    listing.backups[0].label.project_name = ProjectName::parse("shop").ok();
    let attempt = |cluster: &Cluster| {
        let mut op = StandbyUpdate { node: Some(examples::node_name("node2")), ..StandbyUpdate::new(name()) };
        op.accept(cluster, op.choose(cluster, &listing)?, &record)?;
        plan(cluster, op)
    };
    let steps: [(&str, Remedy); 3] = [
        ("--map-project shop=", |it| {
            it.projects.extend(ProjectName::parse("shop").ok().zip(ProjectName::parse("default").ok()))
        }),
        ("--map-network office=", |it| {
            it.networks.extend(NetworkName::parse("office").ok().zip(NetworkName::parse("lan").ok()))
        }),
        ("--map-pool fast=", |it| it.pool = Some(PoolName::FILE)),
    ];
    for (advice, map) in steps {
        let why = attempt(&cluster).unwrap_err().message;
        assert!(why.contains(advice), "{why}");
        Arc::make_mut(&mut cluster.offsite.remotes)
            .values_mut()
            .flat_map(|it| &mut it.state.following)
            .for_each(|it| map(it));
    }
    let nic = attempt(&cluster).unwrap().claim().unwrap().nics[0].clone();
    let network = cluster.network_of(&nic).unwrap();
    assert!(network.name.as_str() == "lan" && network.contains(nic.ip.unwrap()), "{nic:?}");
}

#[test]
fn a_promotion_updates_first_and_a_planned_one_accepts_no_doubt() {
    let cluster = with_standby();
    let promotion = |listing: &Listing, planned| {
        let mut op = BackupPromote {
            all: true,
            source_is_stopped: true,
            start: true,
            planned,
            ..BackupPromote::default()
        };
        op.add_listing(&cluster, &cluster.offsite.remotes[&examples::remote_name()], listing);
        plan(&cluster, op)
    };
    let ids = |jobs: &[FollowUp]| Vec::from_iter(jobs.iter().map(|it| it.op.row().op_id)).join(" ");
    assert_eq!(
        ids(&promotion(&listing(&[1]), false).unwrap().follow_ups),
        "OP_INSTANCE_PROMOTE OP_INSTANCE_START"
    );
    let behind = promotion(&listing(&[1, 2]), false).unwrap();
    assert_eq!(ids(&behind.follow_ups), "OP_BACKUP_STANDBY_UPDATE OP_INSTANCE_PROMOTE OP_INSTANCE_START");
    assert_eq!(ids(&FollowUp::dry_runs(&behind.follow_ups)), "OP_BACKUP_STANDBY_UPDATE");
    assert!(behind.notes[0].starts_with("erp1 gets generation 2 from"), "{:?}", behind.notes);

    let unrecorded = Listing { unrecorded: vec![listing(&[2]).backups[0].label.clone()], ..listing(&[1]) };
    for doubtful in [unrecorded, Listing { unreadable: 1, ..listing(&[1]) }] {
        assert_eq!(promotion(&doubtful, false).unwrap().warnings.len(), 1);
        assert!(promotion(&doubtful, true).unwrap_err().message.contains("could lose writes"));
    }
    let promote = InstancePromote {
        instance: name(),
        source_is_stopped: true,
        planned: true,
        ignore_consistency: false,
    };
    assert!(plan(&cluster, promote.clone()).unwrap_err().message.contains("while its guest ran"));
    let unconfirmed = InstancePromote { source_is_stopped: false, ..promote };
    assert!(plan(&cluster, unconfirmed).unwrap_err().message.contains("--source-is-stopped"));
}

#[test]
fn a_drill_boots_a_clone_of_the_settled_disks() {
    let cluster = with_standby();
    let plan = plan(&cluster, BackupDrill::new(name())).unwrap();
    assert!(is_settling(&plan.steps[0].call) && plan.steps.iter().all(|step| step.call.remote().is_none()));
    let guest = plan.claim().unwrap();
    assert!(
        guest.standby.is_none() && guest.nics.is_empty() && guest.uuid != cluster.instances[&name()].uuid
    );
    let serial = cluster.instances[&name()].disks[0].serial();
    let shows_serial = |call: &Call| matches!(call, Call::Node(_, NodeCall::GuestStart { guest, .. }) if guest.disks[0].serial == serial);
    assert!(plan.steps.iter().any(|step| shows_serial(&step.call)));
}

#[test]
fn a_disk_has_the_serial_number_of_its_source_even_if_that_was_imported() {
    for origin in [None, Some(uuid::Uuid::max())] {
        let update = crate::ops::examples::standby_update(1, |source| source.disks[0].origin = origin);
        let update = StandbyUpdate { node: Some(crate::ops::examples::node_name("node2")), ..update };
        let plan = plan(&crate::ops::examples::following(), update).unwrap();
        assert_eq!(plan.claim().unwrap().disks[0].id.as_u128(), 0x57b0);
    }
}
