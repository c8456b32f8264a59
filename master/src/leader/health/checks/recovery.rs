//! Checks of recovery in place: guests that are paused by I/O errors, restarts, and the watcher.

use std::time::Duration;

use muster_core::{
    model::{Cluster, Instance},
    params::OnFailure,
    text::{counted, duration},
    verify::VerifyCode,
};
use muster_proto::v1;

use super::findings::Findings;
use crate::leader::{
    guests::{mirrors::disk_words, watcher::ATTEMPTS_ERROR},
    reconcile::millis,
};

/// Describes the I/O error for which a guest is paused, and the remedy.
pub(super) fn io_error_text(instance: &Instance, error: &v1::GuestIoError) -> String {
    let mut disks = instance.disks.iter().enumerate();
    let disk = match disks.find(|(_, disk)| disk.volume.name.to_string() == error.volume_uuid) {
        Some((index, disk)) if disk.name.is_some() => format!("disk {}", disk_words(index, disk)),
        Some((index, disk)) => disk_words(index, disk),
        None => "a disk".to_owned(),
    };
    let reason = if error.reason.is_empty() { String::new() } else { format!(" ({})", error.reason) };
    let (cause, remedy) = match error.no_space {
        true => (format!("the storage of {disk} is full"), "free some space"),
        false => (format!("{disk} has an I/O error"), "repair the storage"),
    };
    format!(
        "status paused on {}: {cause}{reason}; {remedy}, and the guest resumes by itself or with `gnt-instance start`",
        instance.primary
    )
}

/// Says how a guest that should be up will come back.
pub(super) fn restart_text(on_failure: OnFailure, restart: Option<&v1::RestartInfo>) -> String {
    let restart = match (on_failure, restart) {
        (OnFailure::None, _) => {
            return "it is not restarted because of on_failure=none: run `gnt-instance start`".to_owned();
        }
        (OnFailure::Restart | OnFailure::Recover, None) => {
            return "it will be restarted automatically".to_owned();
        }
        (OnFailure::Restart | OnFailure::Recover, Some(restart)) => restart,
    };
    let next = restart.next_attempt_in_ms.map(|ms| match ms {
        0 => "the next restart attempt is due".to_owned(),
        // Whole seconds, so that the guests of one host share a line.
        1.. => {
            format!("the next restart attempt is in {}", duration(ms.div_ceil(1_000).saturating_mul(1_000)))
        }
    });
    let waiting = restart.waiting_for.as_ref().map(|what| format!("the restart is pending: {what}"));
    let plan = match (next, waiting) {
        (Some(next), Some(waiting)) => format!("{next}; {waiting}"),
        (Some(only), None) | (None, Some(only)) => only,
        (None, None) => "it is being restarted".to_owned(),
    };
    plan + &last_failure(restart)
}

fn last_failure(restart: &v1::RestartInfo) -> String {
    let Some(failure) = &restart.last_failure else { return String::new() };
    // The job may be newer than the failure.
    let job = restart.last_job.map(|job| format!("; last job: {job}")).unwrap_or_default();
    format!("{job}; last failure: {failure}")
}

/// Reports a guest that keeps failing, even if it runs at the moment.
pub(super) fn restart_loop_findings(instance: &Instance, restart: &v1::RestartInfo, findings: &mut Findings) {
    if instance.up && restart.attempts >= ATTEMPTS_ERROR {
        let text = format!(
            "keeps failing: {} to restart it, and it has not stayed up{}",
            counted(restart.attempts, "attempt"),
            last_failure(restart)
        );
        findings.error("instance", &instance.name, VerifyCode::InstanceRestart, text);
    }
}

pub(super) fn watcher_findings(cluster: &Cluster, paused_for: Option<Duration>, findings: &mut Findings) {
    if let Some(left) = paused_for {
        let text = format!(
            "the watcher is paused for another {} and restarts no guests; to end the pause, run \
             `gnt-cluster watcher continue`",
            duration(millis(left).div_ceil(1_000).saturating_mul(1_000))
        );
        findings.warning("cluster", &cluster.name, VerifyCode::ClusterWatcher, text);
        findings.last().is_planned = true;
    }
}

/// Suggests automatic restarts until the administrator has decided for or against them.
pub(super) fn restart_advice(cluster: &Cluster) -> Option<String> {
    cluster.defaults.be.iter().all(|(name, _)| name != "on_failure").then(|| {
        "guests stay down after a crash or a reboot of their host; to restart them automatically: \
         gnt-cluster modify -B on_failure=restart (on_failure=none hides this advice)"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use muster_core::{names::InstanceName, ops::examples};

    use super::*;

    fn mail1() -> Instance {
        examples::cluster().instances.get(&InstanceName::parse("mail1").unwrap()).unwrap().clone()
    }

    fn denied(attempts: u32) -> v1::RestartInfo {
        v1::RestartInfo {
            attempts,
            last_job: Some(17),
            last_failure: Some("denied".into()),
            ..Default::default()
        }
    }

    #[test]
    fn an_io_error_names_the_disk_the_cause_and_the_remedy() {
        let mut mail = mail1();
        let volume_uuid = mail.disks[1].volume.name.to_string();
        let full = v1::GuestIoError { volume_uuid, no_space: true, reason: "No space left on device".into() };
        assert_eq!(
            io_error_text(&mail, &full),
            "status paused on node2: the storage of disk sdb is full (No space left on device); free some space, \
             and the guest resumes by itself or with `gnt-instance start`"
        );
        mail.disks[1].name = None;
        let failing = v1::GuestIoError { no_space: false, reason: String::new(), ..full };
        assert!(io_error_text(&mail, &failing).contains(": disk 1 has an I/O error; repair the storage"));
        assert!(io_error_text(&mail, &v1::GuestIoError::default()).contains(": a disk has an I/O error"));
    }

    #[test]
    fn a_guest_that_is_down_has_its_next_attempt_and_its_last_failure() {
        let text = |restart| restart_text(OnFailure::Restart, Some(&restart));
        assert_eq!(
            text(v1::RestartInfo { next_attempt_in_ms: Some(19_200), ..denied(3) }),
            "the next restart attempt is in 20 s; last job: 17; last failure: denied"
        );
        let held =
            v1::RestartInfo { waiting_for: Some("the watcher is paused".into()), ..Default::default() };
        assert_eq!(text(held), "the restart is pending: the watcher is paused");
        assert!(
            restart_text(OnFailure::None, Some(&denied(1)))
                .contains("on_failure=none: run `gnt-instance start`")
        );
    }

    #[test]
    fn the_fifth_attempt_is_an_error() {
        let found = |attempts| {
            let mut findings = Findings::default();
            restart_loop_findings(&mail1(), &denied(attempts), &mut findings);
            findings.lines()
        };
        assert_eq!(found(4), [""; 0]);
        let expected = "mail1 EINSTANCERESTART: keeps failing: 5 attempts to restart it, and it has not stayed up; \
                        last job: 17; last failure: denied";
        assert_eq!(found(5), [expected]);
    }
}
