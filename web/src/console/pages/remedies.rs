//! The buttons that fix problems. Titles and advice come from the master.

use maud::{Html, html};
use muster_core::verify::{GuestCondition, VerifyCode};
use muster_proto::v1::VerifyFinding;

use super::balance;
use crate::console::{
    actions::{Action, SELECTION_MAX, backups, instances, nodes},
    request::{PageRequest, address},
    ui::Tab,
};

/// The step that fixes a problem.
#[derive(Clone, Copy)]
enum Fix {
    /// It takes work outside the console.
    Manual,
    /// An action on the finding's object.
    Run(&'static Action),
    /// The repair of the job that the finding names.
    Repair,
    Balance,
    Open(Tab),
}

fn by_code(code: VerifyCode) -> Fix {
    use VerifyCode as Code;
    match code {
        Code::Blocked | Code::Undo => Fix::Repair,
        Code::InstanceBackup => Fix::Run(&backups::BACK_UP),
        Code::InstanceMirror => Fix::Run(&instances::RESYNC),
        Code::InstancePolicy => Fix::Run(&instances::MODIFY),
        Code::InstanceRestart => Fix::Run(&instances::SHUTDOWN),
        Code::NodeCertificate => Fix::Run(&nodes::RENEW),
        Code::NodeMaintenance => Fix::Run(&nodes::END_MAINTENANCE),
        Code::NodeOffline => Fix::Run(&nodes::ONLINE),
        Code::NodeUnreachable => Fix::Run(&nodes::OFFLINE),
        Code::InstancePlacement | Code::NodeCpu | Code::NodeMemory | Code::NodeNPlusOne => Fix::Balance,
        Code::BackupNode
        | Code::BackupOwner
        | Code::ClusterBackup
        | Code::NodeExport
        | Code::ClusterRemote
        | Code::InstanceDrill
        | Code::InstanceStandby
        | Code::InstanceUpload
        | Code::InstanceVerify => Fix::Open(Tab::BACKUPS),
        Code::NodeTrash => Fix::Open(Tab::TRASH),
        Code::InstanceFirewall => Fix::Open(Tab::FIREWALL),
        Code::ClusterImage => Fix::Open(Tab::IMAGES),
        Code::ClusterRecovery | Code::ClusterRoll | Code::ClusterWatcher | Code::NodeRecovery => {
            Fix::Open(Tab::MAINTENANCE)
        }
        Code::NodeDisk | Code::NodeStorage => Fix::Open(Tab::POOLS),
        Code::ClusterVerify | Code::GuardAudit | Code::NodeHooks => Fix::Open(Tab::HOOKS),
        Code::NodeLoad => Fix::Open(Tab::BALANCE),
        Code::Notification => Fix::Open(Tab::NOTIFICATIONS),
        Code::Token => Fix::Open(Tab::ACCESS),
        Code::Cleanup
        | Code::ClientCertificate
        | Code::ClusterCertificate
        | Code::ClusterEpoch
        | Code::ClusterSecureBoot
        | Code::HookSet
        | Code::InstanceRecovery
        | Code::InstanceState
        | Code::InstanceUnconfirmed
        | Code::InstanceWrongNode
        | Code::NodeCopy
        | Code::NodeEpoch
        | Code::NodeFilter
        | Code::NodeFirewall
        | Code::HookPost
        | Code::JobApproval
        | Code::NodeHookBacklog
        | Code::NodeHookSet
        | Code::NodeHypervisor
        | Code::NodeNetwork
        | Code::NodeOrphan
        | Code::NodeSerial
        | Code::NodeSpace
        | Code::NodeStopping
        | Code::NodeTask
        | Code::NodeTime
        | Code::NodeVersion
        | Code::WebCertificate => Fix::Manual,
    }
}

fn fix(finding: &VerifyFinding) -> Fix {
    match GuestCondition::parse(&finding.condition) {
        Some(GuestCondition::Down) => Fix::Run(&instances::START),
        Some(GuestCondition::Up) => Fix::Run(&instances::SHUTDOWN),
        Some(GuestCondition::Paused) => Fix::Open(Tab::POOLS),
        Some(GuestCondition::Recovering) => Fix::Open(Tab::MAINTENANCE),
        Some(GuestCondition::NodeUnreachable) => Fix::Manual,
        Some(GuestCondition::NodeOffline) => Fix::Run(&instances::FAILOVER),
        Some(GuestCondition::DisksOffline) => Fix::Open(Tab::BACKUPS),
        None => VerifyCode::parse(&finding.code).map_or(Fix::Manual, by_code),
    }
}

/// Renders the fix for one finding.
pub(super) fn button(visit: &PageRequest, finding: &VerifyFinding) -> Html {
    let visit = &visit.within(&finding.project);
    match fix(finding) {
        Fix::Run(action)
            if action.name == nodes::OFFLINE.name && finding.object == visit.data.cluster.master =>
        {
            html! {}
        }
        Fix::Run(action) => action.button(visit, &finding.object),
        // The master joins the texts of several jobs.
        Fix::Repair => html! {
            @for job in finding.text.split("gnt-job repair ").skip(1).filter_map(|rest| rest.split(|c: char| !c.is_ascii_digit()).next()) {
                (nodes::REPAIR.button_with(visit, "", nodes::REPAIR.title, &[("job", job)]))
            }
        },
        Fix::Manual | Fix::Balance | Fix::Open(_) => html! {},
    }
}

/// Renders the fix for all findings of one kind.
pub(super) fn group_button(visit: &PageRequest, findings: &[&VerifyFinding]) -> Html {
    let visit = &visit.on_cluster();
    match findings.first().map_or(Fix::Manual, |it| fix(it)) {
        Fix::Run(action)
            if findings.len() > 1
                && action.is_permitted(visit)
                && instances::FOR_SELECTIONS.iter().any(|it| it.name == action.name) =>
        {
            let names = Vec::from_iter(
                findings.iter().take(SELECTION_MAX).map(|it| ("instance", it.object.as_str())),
            );
            let which = if names.len() < findings.len() {
                format!("the first {}", names.len())
            } else {
                "all".to_owned()
            };
            html! { a .button href=(address(&action.selection_address(), &names)) { (action.title) " " (which) } }
        }
        Fix::Balance if Tab::BALANCE.is_open_to(visit.roles()) => {
            html! { a .button[visit.may_change()] href=(balance::mending_address()) { "Preview moves" } }
        }
        Fix::Open(tab) if tab.is_open_to(visit.roles()) => html! { a href=(tab.path) { (tab.title) } },
        Fix::Manual | Fix::Run(_) | Fix::Repair | Fix::Balance | Fix::Open(_) => html! {},
    }
}
