//! The remedy for each finding of a verification.

use maud::{Markup, html};
use muster_core::verify::VerifyCode;
use muster_proto::v1::{InstanceInfo, VerifyFinding};

use crate::console::{
    actions::{Action, backups, instances, nodes},
    request::PageRequest,
    ui::Tab,
};

/// The step that fixes a problem.
#[derive(Clone, Copy)]
pub(super) enum Fix {
    /// It takes work outside the console.
    Manual,
    /// An action on the finding's object.
    Run(&'static Action),
    /// The repair of the job that the finding names.
    Repair,
    Balance,
    Open(Tab),
}

/// A kind of problem.
#[derive(Clone, Copy)]
pub(super) struct Remedy {
    pub(super) title: &'static str,
    pub(super) advice: &'static str,
    pub(super) fix: Fix,
}

/// Returns the title, the advice and the fix.
#[expect(clippy::too_many_lines, reason = "an arm for each code")]
fn by_code(code: VerifyCode) -> (&'static str, &'static str, Fix) {
    match code {
        VerifyCode::Blocked => (
            "Blocked job",
            "Bring its node back. If the host is off for good, a repair frees the locks.",
            Fix::Repair,
        ),
        VerifyCode::Undo => {
            ("Failed undo", "Remove the cause on the node, then repair the job.", Fix::Repair)
        }
        VerifyCode::Cleanup => {
            ("Failed cleanup", "Remove the cause on the node. The master retries by itself.", Fix::Manual)
        }
        VerifyCode::BackupNode => (
            "Backups on the instance's own node",
            "Move the instance, or add it to a schedule on another node.",
            Fix::Open(Tab::BACKUPS),
        ),
        VerifyCode::BackupOwner => (
            "Backups of an unknown owner",
            "Upgrade their node, or verify them and remove the damaged ones.",
            Fix::Open(Tab::BACKUPS),
        ),
        VerifyCode::ClusterBackup => (
            "Outdated backup schedule",
            "Correct its instances and tags, or remove it.",
            Fix::Open(Tab::BACKUPS),
        ),
        VerifyCode::ClusterCertificate => {
            ("Cluster keys", "Run the command in the message as root on the master.", Fix::Manual)
        }
        VerifyCode::ClusterEpoch => (
            "The master takes no jobs",
            "Remove the cause in the message. Most master candidates must run and reach each other.",
            Fix::Manual,
        ),
        VerifyCode::ClusterImage => (
            "Missing image",
            "Bring back a node that has it, or remove it and add it again.",
            Fix::Open(Tab::IMAGES),
        ),
        VerifyCode::ClusterRecovery => (
            "No automatic recovery",
            "Until you remove the cause, fail over by hand if a node dies.",
            Fix::Open(Tab::MAINTENANCE),
        ),
        VerifyCode::ClusterRoll => {
            ("Stopped roll", "Resume the roll, skip the node, or abort.", Fix::Open(Tab::MAINTENANCE))
        }
        VerifyCode::ClusterWatcher => (
            "Automatic restarts paused",
            "End the pause when your work is done.",
            Fix::Open(Tab::MAINTENANCE),
        ),
        VerifyCode::HookSet => (
            "Hook set not distributed",
            "Correct the master's hook source, then run gnt-hooks sync.",
            Fix::Manual,
        ),
        VerifyCode::InstanceBackup => (
            "Failed or missed backup",
            "Remove the cause; the schedule retries. A manual backup covers the gap.",
            Fix::Run(&backups::BACK_UP),
        ),
        VerifyCode::InstanceMirror => (
            "Replica out of sync",
            "A failover would lose writes. Once the secondary node is up, resync.",
            Fix::Run(&instances::RESYNC),
        ),
        VerifyCode::InstancePlacement => {
            ("Broken placement rule", "Move the instance, or change the rule.", Fix::Balance)
        }
        VerifyCode::InstancePolicy => (
            "Outside the instance policy",
            "Resize the instance, or widen the policy.",
            Fix::Run(&instances::MODIFY),
        ),
        VerifyCode::InstanceRecovery => (
            "Instance not recoverable",
            "Remove the obstacle, or fail over by hand if its node is dead.",
            Fix::Manual,
        ),
        VerifyCode::InstanceRestart => (
            "Restart loop",
            "Find the cause with gnt-instance console --log. A shutdown ends the attempts.",
            Fix::Run(&instances::SHUTDOWN),
        ),
        VerifyCode::InstanceState => (
            "Unexpected instance status",
            "The instance's page has its current status and its jobs.",
            Fix::Manual,
        ),
        VerifyCode::InstanceUnconfirmed => (
            "Unconfirmed after a restore",
            "Run gnt-cluster reconcile to see how the nodes differ, and to adopt their state.",
            Fix::Manual,
        ),
        VerifyCode::InstanceWrongNode => (
            "Guest on the wrong node",
            "The master kills the older generation. If it stays, run gnt-cluster reconcile.",
            Fix::Manual,
        ),
        VerifyCode::NodeCertificate => (
            "Node certificate",
            "Renew it. A node that can no longer connect must be added again.",
            Fix::Run(&nodes::RENEW),
        ),
        VerifyCode::NodeCopy => (
            "Master candidate out of date",
            "Check muster-masterd on that host, its disk and its network.",
            Fix::Manual,
        ),
        VerifyCode::NodeCpu => {
            ("vCPUs overcommitted", "Move instances away, or raise the policy's vCPU ratio.", Fix::Balance)
        }
        VerifyCode::NodeDisk => (
            "Node disks",
            "Check the node's pools: restore what is missing, or make room.",
            Fix::Open(Tab::POOLS),
        ),
        VerifyCode::NodeEpoch => (
            "Node obeys a newer master",
            "Find the current master with gnt-cluster getmaster on that node.",
            Fix::Manual,
        ),
        VerifyCode::NodeExport => (
            "Missing or unlisted backups",
            "Check that the node's export directory is mounted, then run gnt-cluster reconcile.",
            Fix::Open(Tab::BACKUPS),
        ),
        VerifyCode::NodeHookBacklog => (
            "Missed post hooks",
            "Bring the node back; runs that still wait are then delivered.",
            Fix::Manual,
        ),
        VerifyCode::NodeHooks => (
            "Hook scripts",
            "Correct the file on the node. gnt-hooks lint checks it there.",
            Fix::Open(Tab::HOOKS),
        ),
        VerifyCode::NodeHookSet => {
            ("Different hook set", "Compare with gnt-hooks diff, then run gnt-hooks sync.", Fix::Manual)
        }
        VerifyCode::NodeHypervisor => {
            ("Node cannot run instances", "Install or enable what it lacks.", Fix::Manual)
        }
        VerifyCode::NodeMaintenance => (
            "Node in maintenance",
            "End the maintenance when your work is done.",
            Fix::Run(&nodes::END_MAINTENANCE),
        ),
        VerifyCode::NodeMemory => {
            ("Memory overcommitted", "Move instances away, or give them less memory.", Fix::Balance)
        }
        VerifyCode::NodeNPlusOne => (
            "No room for a node failure (N+1)",
            "Balance the cluster. If that does not help, add memory or a node.",
            Fix::Balance,
        ),
        VerifyCode::NodeNetwork => {
            ("Duplicate master address", "Remove it from the node's network configuration.", Fix::Manual)
        }
        VerifyCode::NodeOffline => (
            "Node offline",
            "Mark it online once it is repaired, or evacuate and remove it.",
            Fix::Run(&nodes::ONLINE),
        ),
        VerifyCode::NodeOrphan => (
            "Leftovers on a node",
            "Check that nothing needs them, then remove them on the node.",
            Fix::Manual,
        ),
        VerifyCode::NodeUnreachable => (
            "Node unreachable",
            "Check the host and muster-noded. If it is dead, let automatic recovery finish, as \
             marking it offline ends that. Then mark it offline and evacuate it.",
            Fix::Run(&nodes::OFFLINE),
        ),
        VerifyCode::NodeRecovery => (
            "Node in recovery",
            "The master continues by itself. Find out why the host fell silent.",
            Fix::Open(Tab::MAINTENANCE),
        ),
        VerifyCode::NodeSerial => (
            "Commits may be lost",
            "Compare the node's guests and disks with the instance list before any change.",
            Fix::Manual,
        ),
        VerifyCode::NodeStopping => {
            ("Node shutting down", "Wait for its reboot, or run the command in the message.", Fix::Manual)
        }
        VerifyCode::NodeStorage => {
            ("Node storage", "Check the node's free space, mounts and pools.", Fix::Open(Tab::POOLS))
        }
        VerifyCode::NodeTask => (
            "Background task not running",
            "Read the daemon's log. Enable the task as the message says, or restart a stalled daemon.",
            Fix::Manual,
        ),
        VerifyCode::NodeTime => ("Wrong clock", "Synchronize the node and the master with NTP.", Fix::Manual),
        VerifyCode::NodeVersion => (
            "Different version",
            "Install the same release on all nodes, and restart their daemons.",
            Fix::Manual,
        ),
    }
}

impl Remedy {
    /// Chooses by the finding's code, and by the current status of its instance.
    pub(super) fn of(finding: &VerifyFinding, instance: Option<&InstanceInfo>) -> Self {
        let code = VerifyCode::parse(&finding.code);
        let by_status = instance.filter(|_| code == Some(VerifyCode::InstanceState)).and_then(by_status);
        let (title, advice, fix) = by_status.or(code.map(by_code)).unwrap_or((
            "Other problem",
            "Run gnt-cluster verify.",
            Fix::Manual,
        ));
        Self { title, advice, fix }
    }

    /// Renders the button for one finding.
    pub(super) fn button(&self, visit: &PageRequest, finding: &VerifyFinding) -> Markup {
        match self.fix {
            Fix::Run(action)
                if action.name == nodes::OFFLINE.name && finding.object == visit.data.cluster.master =>
            {
                html! {}
            }
            Fix::Run(action) => action.button(visit, &finding.object),
            Fix::Repair => {
                let job =
                    finding.text.rsplit_once("gnt-job repair ").map(|(_, job)| job.trim_end_matches('`'));
                html! { @if let Some(job) = job { (nodes::REPAIR.button_with(visit, "", nodes::REPAIR.title, &[("job", job)])) } }
            }
            Fix::Manual | Fix::Balance | Fix::Open(_) => html! {},
        }
    }
}

fn by_status(instance: &InstanceInfo) -> Option<(&'static str, &'static str, Fix)> {
    Some(match instance.status.as_str() {
        "ERROR_down" | "ERROR_crashed" | "USER_down" => (
            "Instance down",
            "Start it, or shut it down to record that it should stay off.",
            Fix::Run(&instances::START),
        ),
        "ERROR_up" => ("Instance should be down", "Shut it down again.", Fix::Run(&instances::SHUTDOWN)),
        "paused" => (
            "Instance paused",
            "If its storage is full or failing, make room or repair it.",
            Fix::Open(Tab::POOLS),
        ),
        "ERROR_nodedown" | "ERROR_nodeoffline"
            if instance.recovery.as_ref().is_some_and(|it| it.obstacle.is_none()) =>
        {
            (
                "Instance awaiting recovery",
                "The master starts it elsewhere once its host is proved dead. Do not mark its node offline.",
                Fix::Open(Tab::MAINTENANCE),
            )
        }
        "ERROR_nodedown" => (
            "Instance on an unreachable node",
            "It may still be running. Deal with its node first.",
            Fix::Manual,
        ),
        "ERROR_nodeoffline" if instances::can_fail_over(instance) => (
            "Instance on an offline node",
            "Make sure that the host is off, then fail over.",
            Fix::Run(&instances::FAILOVER),
        ),
        "ERROR_nodeoffline" => {
            ("Disks on an offline node", "Bring the node back, or restore a backup.", Fix::Open(Tab::BACKUPS))
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_of_a_newer_master_gets_general_advice() {
        for (code, title) in [("ENODETIME", "Wrong clock"), ("ENEWER", "Other problem")] {
            let finding = VerifyFinding { code: code.to_owned(), ..VerifyFinding::default() };
            assert_eq!(Remedy::of(&finding, None).title, title);
        }
    }
}
