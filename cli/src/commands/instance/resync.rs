//! `gnt-instance sync-mirrors --wait`. The job only starts the copy, so its end is awaited by polling the instance.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use muster_client::{Master, Update, ask};
use muster_core::{model::CopyState, names::InstanceName, ops::MirrorsSync, status::InstanceStatus};
use muster_proto::{
    progress::{Estimator, percent},
    v1::{
        CopyKind, CopyProgress, DiskInfo, InstanceInfo, JobEvent, ListInstancesRequest, MirrorInfo,
        MirrorStatus, StepProgress, job_event::Event,
    },
};
use tokio::time::sleep;

use crate::{
    args::{ConnectionFlags, OperationFlags},
    commands::operation,
    exit::Failure,
    follow::Reporter,
    output::{
        note, print_json,
        progress::{Detail, bars::Bars},
    },
};

/// The node reads the progress from QEMU once a second.
const POLL_PERIOD: Duration = Duration::from_secs(1);
/// The master reacts to a broken mirror within this time. Its job may restart the copy that ours has just started.
const START_GRACE: Duration = Duration::from_secs(10);
/// A resync that has not advanced for so long is no longer awaited. The node cuts off a hung mirror much earlier.
const STALL_LIMIT: Duration = Duration::from_secs(600);

pub(super) async fn run(
    connection: &ConnectionFlags,
    name: InstanceName,
    flags: &OperationFlags,
) -> Result<(), Failure> {
    let master = Master::connect(connection).await?;
    let started = Instant::now();
    let mut instance = query(&master, &name).await?;
    // The job skips a replica whose failure the master has not recorded yet.
    let is_unrecorded =
        |replica: &MirrorInfo| is_consistent(replica) && replica.mirror() == MirrorStatus::Broken;
    while replicas(&instance).any(|(_, replica)| is_unrecorded(replica)) && started.elapsed() < START_GRACE {
        sleep(POLL_PERIOD).await;
        instance = query(&master, &name).await?;
    }
    if !is_resyncing(&instance) {
        operation::run(&master, MirrorsSync { instance: name.clone() }, flags).await?;
        return wait(&master, &name, flags).await;
    }
    // The job would start it again from zero.
    note(&format!("a resync of {} is already running; waiting for it", instance.name));
    wait(&master, &name, flags).await?;
    if flags.json { print_json(&serde_json::Value::Null) } else { Ok(()) }
}

async fn query(master: &Master, name: &InstanceName) -> Result<InstanceInfo, Failure> {
    let list = |master: Master| async move {
        let request = ListInstancesRequest { names: vec![name.to_string()], live: true, ask_agents: false };
        master.queries().list_instances(request).await
    };
    let instance = ask(master, list).await?.instances.into_iter().next();
    instance.ok_or_else(|| Failure::Refused(format!("there is no instance {name}")))
}

async fn wait(master: &Master, name: &InstanceName, flags: &OperationFlags) -> Result<(), Failure> {
    let bars = Bars::on_terminal().filter(|_| !flags.json);
    let mut reporter = Reporter::new(0, Detail::Brief, bars.as_ref());
    let (started, mut resync) = (Instant::now(), Resync::default());
    loop {
        let instance = query(master, name).await?;
        let Some(step) = resync.observe(started.elapsed(), &instance).map_err(Failure::Refused)? else {
            drop(bars);
            note(&format!("the replicas of {} are in sync", instance.name));
            return Ok(());
        };
        reporter.report(Update::Event(&JobEvent { event: Some(Event::Progress(step)) }), |line| {
            note(line);
            Ok(())
        })?;
        sleep(POLL_PERIOD).await;
    }
}

fn replicas(instance: &InstanceInfo) -> impl Iterator<Item = (&DiskInfo, &MirrorInfo)> {
    let disks = instance.disks.iter().chain(&instance.firmware_store).chain(&instance.tpm_store);
    disks.flat_map(|disk| disk.mirrors.iter().map(move |replica| (disk, replica)))
}

fn is_consistent(replica: &MirrorInfo) -> bool {
    replica.state == CopyState::Consistent.as_str()
}

fn is_in_sync(replica: &MirrorInfo) -> bool {
    is_consistent(replica) && !matches!(replica.mirror(), MirrorStatus::Broken | MirrorStatus::Syncing)
}

/// Returns whether some replica is behind, and each of those is being copied.
fn is_resyncing(instance: &InstanceInfo) -> bool {
    let mut behind = replicas(instance).filter(|(_, replica)| !is_in_sync(replica)).peekable();
    behind.peek().is_some()
        && behind.all(|(_, replica)| matches!(replica.mirror(), MirrorStatus::Syncing | MirrorStatus::Ready))
}

/// The history of one resync. Pure: the time is an input.
#[derive(Debug, Default)]
struct Resync {
    /// Bytes done and in all, by replica. They are kept because a finished replica reports none.
    counts: BTreeMap<String, (u64, u64)>,
    done: u64,
    advanced: Duration,
    estimator: Estimator,
}

impl Resync {
    /// Returns the progress, or `None` when all replicas are in sync. An error says why waiting is pointless.
    fn observe(&mut self, now: Duration, instance: &InstanceInfo) -> Result<Option<StepProgress>, String> {
        let InstanceInfo { name, status, primary, .. } = instance;
        if replicas(instance).all(|(_, replica)| is_in_sync(replica)) {
            return Ok(None);
        }
        // The copy continues while the node daemon restarts.
        if !matches!(
            InstanceStatus::parse(status),
            Some(InstanceStatus::Running | InstanceStatus::Paused | InstanceStatus::NodeDown)
        ) {
            return Err(format!(
                "the resync of {name} stopped because its guest is not running (status {status})"
            ));
        }
        for (disk, replica) in replicas(instance) {
            let has_restarted = self.count(replica);
            if (has_restarted || replica.mirror() == MirrorStatus::Broken) && now >= START_GRACE {
                return Err(format!(
                    "the resync of {name} failed: the mirror of disk {} to {} broke; the log of muster-noded on \
                     {primary} has the cause, and the master keeps retrying",
                    disk.name, replica.node
                ));
            }
        }
        let sum = |(done, total): (u64, u64), count: &(u64, u64)| {
            (done.saturating_add(count.0), total.saturating_add(count.1))
        };
        let (done_bytes, total_bytes) = self.counts.values().fold((0, 0), sum);
        if std::mem::replace(&mut self.done, done_bytes) != done_bytes {
            self.advanced = now;
        }
        if now.saturating_sub(self.advanced) >= STALL_LIMIT {
            return Err(format!(
                "the resync of {name} has made no progress for {} min (status {status}); see gnt-instance info {name}",
                STALL_LIMIT.as_secs() / 60
            ));
        }
        let copy = CopyProgress {
            kind: CopyKind::Sparse.into(),
            done_bytes,
            total_bytes,
            ..CopyProgress::default()
        };
        Ok(Some(StepProgress {
            step: format!("resync the replicas of {name}"),
            node: primary.clone(),
            percent: (total_bytes > 0).then(|| percent(done_bytes, total_bytes)),
            copy: Some(self.estimator.estimate(now, copy)),
        }))
    }

    /// Records the counts of a replica, and returns whether its copy has started again.
    fn count(&mut self, replica: &MirrorInfo) -> bool {
        let count = self.counts.entry(replica.uuid.clone()).or_default();
        let (done_before, total_before) = *count;
        match replica.mirror() {
            // A restarted node daemon has no counts at first.
            MirrorStatus::Syncing if replica.total_bytes == 0 => {}
            MirrorStatus::Syncing => *count = (replica.done_bytes, replica.total_bytes),
            MirrorStatus::Ready => count.0 = count.1,
            MirrorStatus::Broken | MirrorStatus::Unspecified => {}
        }
        // After comparing checksums, the node counts the differing blocks from zero.
        count.0 < done_before && count.1 == total_before && done_before < total_before
    }
}

#[cfg(test)]
mod tests {
    use MirrorStatus::{Broken, Ready, Syncing, Unspecified};

    use super::*;

    /// An instance with a disk of 100 MiB for each replica: its state, its mirror and the MiB done.
    fn instance(status: &str, replicas: &[(&str, MirrorStatus, u64)]) -> InstanceInfo {
        let disk = |(index, (state, mirror, done)): (usize, &(&str, MirrorStatus, u64))| {
            let replica = MirrorInfo {
                uuid: index.to_string(),
                node: "node2".to_owned(),
                state: (*state).to_owned(),
                mirror: (*mirror).into(),
                done_bytes: done << 20,
                total_bytes: if *mirror == Syncing { 100 << 20 } else { 0 },
                ..MirrorInfo::default()
            };
            DiskInfo { name: index.to_string(), mirrors: vec![replica], ..DiskInfo::default() }
        };
        let disks = replicas.iter().enumerate().map(disk).collect();
        InstanceInfo { name: "web1".to_owned(), status: status.to_owned(), disks, ..InstanceInfo::default() }
    }

    fn copying(mirror: MirrorStatus, done: u64) -> InstanceInfo {
        instance("running", &[("inconsistent", mirror, done)])
    }

    /// Returns the percentage after the last of some observations, each at its second.
    fn after(observations: &[(u64, InstanceInfo)]) -> Result<Option<u32>, String> {
        let mut resync = Resync::default();
        observations.iter().try_fold(None, |_, (second, instance)| {
            Ok(resync.observe(Duration::from_secs(*second), instance)?.map(|step| step.percent.unwrap_or(0)))
        })
    }

    #[test]
    fn only_a_resync_that_covers_all_replicas_is_joined() {
        let joins = |other| is_resyncing(&instance("running", &[("inconsistent", Syncing, 5), other]));
        assert!(joins(("consistent", Ready, 0)) && joins(("inconsistent", Ready, 0)));
        assert!(!joins(("stale", Broken, 0)) && !joins(("stale", Unspecified, 0)));
        assert!(!is_resyncing(&instance("running", &[("consistent", Ready, 0)])));
        assert!(!is_resyncing(&instance("running", &[])));
    }

    #[test]
    fn it_ends_when_the_master_has_recorded_all_replicas() {
        let two = |first, done| instance("running", &[first, ("inconsistent", Syncing, done)]);
        let seen = [(0, two(("inconsistent", Syncing, 90), 10)), (20, two(("consistent", Ready, 0), 50))];
        assert_eq!(after(&seen), Ok(Some(75)));
        assert_eq!(after(&[(0, copying(Syncing, 5)), (1, copying(Ready, 0))]), Ok(Some(100)));
        assert_eq!(after(&[(0, instance("running", &[("consistent", Ready, 0)]))]), Ok(None));
        assert_eq!(after(&[(0, instance("running", &[("consistent", Broken, 0)]))]), Ok(Some(0)));
    }

    #[test]
    fn a_break_is_an_error_except_at_the_start() {
        for broken in [copying(Broken, 0), copying(Syncing, 1)] {
            assert!(after(&[(0, copying(Syncing, 5)), (2, broken.clone())]).is_ok());
            let error = after(&[(0, copying(Syncing, 5)), (20, broken)]).unwrap_err();
            assert!(error.contains("the mirror of disk 0 to node2 broke"), "{error}");
        }
    }

    #[test]
    fn the_copy_after_a_comparison_is_no_break() {
        let mut sending = copying(Syncing, 1);
        sending.disks[0].mirrors[0].total_bytes = 10 << 20;
        assert_eq!(after(&[(0, copying(Syncing, 95)), (20, sending)]), Ok(Some(10)));
    }

    #[test]
    fn it_gives_up_on_a_stopped_guest_and_on_a_stall() {
        let unknown = |status| instance(status, &[("inconsistent", Unspecified, 0)]);
        let then = |second, instance| after(&[(0, copying(Syncing, 5)), (second, instance)]);
        assert!(
            then(1, unknown("ERROR_crashed")).unwrap_err().contains("not running (status ERROR_crashed)")
        );
        assert_eq!(then(599, unknown("ERROR_nodedown")), Ok(Some(5)));
        assert!(then(600, copying(Syncing, 5)).unwrap_err().contains("no progress for 10 min"));
        assert_eq!(then(600, copying(Syncing, 6)), Ok(Some(6)));
    }
}
