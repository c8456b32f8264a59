//! The gRPC services for clients. They read the view and send commands to the driver; no rule of an operation lives
//! here.
//!
//! | modules | contents |
//! |---|---|
//! | `operation` | job submission |
//! | `access` | authentication, authorization and auditing of every call |
//! | `directory`, `access_list`, `login`, `audit` | projects, users and grants, sessions, and the search of the audit trail |
//! | `job_access`, `reduced` | what a confined caller gets of jobs and queries |
//! | `job`, `job_list`, `job_filters` | listing, watching, canceling and archiving jobs, and the queue |
//! | `query`, `summary`, `groups`, `oses`, `schedules`, `firewall`, `watch` | lists, details and change notifications |
//! | `watcher` | the state and the pause of automatic restarts |
//! | `placement` | balancing plans, capacity, and the cluster in Ganeti's text format |
//! | `images` | uploads of images, and their verification |
//! | `verify` | `gnt-cluster verify` |
//! | `explain`, `hookset` | `gnt-hooks explain`, `sync` and `diff` |
//! | `hook_runs`, `history`, `hook_cases`, `rehearse` | `gnt-hooks run`, `history`, `cases` and `rehearse` |
//! | `present_state` | `gnt-hooks audit` and `run --present` |
//! | `backup`, `command`, `console` | backups and key export, commands and file copies on nodes, guest consoles |
//! | `offsite`, `backup_files` | remotes and standby instances, and single files of backups |
//! | `permits` | concurrency limits for expensive requests |

mod access;
mod access_list;
mod audit;
mod backup;
mod backup_files;
mod command;
mod console;
mod desired_state;
mod directory;
mod explain;
mod failed_reads;
mod firewall;
mod groups;
mod health;
mod history;
mod hook_cases;
mod hook_runs;
mod hookset;
mod images;
mod job;
mod job_access;
mod job_approval;
mod job_filters;
mod job_list;
mod login;
mod notifications;
mod offsite;
mod operation;
mod oses;
mod ovf;
mod permits;
mod placement;
mod pools;
mod post_runs;
mod present_state;
mod query;
mod reduced;
mod rehearse;
mod schedules;
mod summary;
pub(crate) mod verify;
mod watch;
mod watcher;

use std::sync::Arc;

use muster_proto::transport::master_common_services;
use muster_proto::v1::{
    access_service_server::AccessServiceServer, backup_file_service_server::BackupFileServiceServer,
    backup_service_server::BackupServiceServer, command_service_server::CommandServiceServer,
    desired_state_service_server::DesiredStateServiceServer, firewall_service_server::FirewallServiceServer,
    health_service_server::HealthServiceServer, hook_runs_service_server::HookRunsServiceServer,
    hook_set_service_server::HookSetServiceServer, image_service_server::ImageServiceServer,
    job_filter_service_server::JobFilterServiceServer, job_service_server::JobServiceServer,
    login_service_server::LoginServiceServer, notification_service_server::NotificationServiceServer,
    offsite_service_server::OffsiteServiceServer, operation_service_server::OperationServiceServer,
    ovf_service_server::OvfServiceServer, placement_service_server::PlacementServiceServer,
    present_state_service_server::PresentStateServiceServer, query_service_server::QueryServiceServer,
    schedule_service_server::ScheduleServiceServer, summary_service_server::SummaryServiceServer,
    watcher_service_server::WatcherServiceServer,
};
use tonic::service::Routes;

use crate::leader::{hosts::enrol, master::Master};

/// What a master serves; the same on the local socket and on the port, where the caller's role makes the difference.
pub(crate) fn routes(master: &Arc<Master>) -> Routes {
    let (term, store) = (&master.term, master.config.store());
    let handle = &term.handle;
    let backups =
        backup::Backups { handle: handle.clone(), keys: term.authority.clone(), store: store.clone() };
    let queries = query::Queries { term: term.clone(), master: master.clone() };
    let data_dir = master.config.data_dir();
    let access = directory::AccessGrpc { term: term.clone(), store: store.clone() };
    let hook_runs = hook_runs::HookRuns { term: term.clone(), store, data_dir };
    let watcher = watcher::WatcherGrpc {
        handle: handle.clone(),
        watcher: term.watcher.clone(),
        recovery: term.recovery.clone(),
    };
    // Only callers with a token reach health and reflection here. The listeners answer all others.
    let (standard, _) = master_common_services();
    let routes = standard
        .add_service(OperationServiceServer::new(operation::Operations(master.clone())))
        .add_service(BackupServiceServer::new(backups))
        .add_service(BackupFileServiceServer::new(backup_files::BackupFiles(term.clone())))
        .add_service(JobServiceServer::new(job::Jobs(handle.clone())))
        .add_service(JobFilterServiceServer::new(job_filters::JobFilters(handle.clone())))
        .add_service(WatcherServiceServer::new(watcher))
        .add_service(ScheduleServiceServer::new(schedules::Schedules(term.clone())))
        .add_service(FirewallServiceServer::new(firewall::Firewall(term.clone())))
        .add_service(OffsiteServiceServer::new(offsite::Offsite(term.clone())))
        .add_service(PlacementServiceServer::new(placement::Placement(term.clone())))
        .add_service(DesiredStateServiceServer::new(desired_state::DesiredState(term.clone())))
        .add_service(QueryServiceServer::new(queries))
        .add_service(SummaryServiceServer::new(summary::Summaries(term.clone())))
        .add_service(HookSetServiceServer::new(hookset::HookSetsGrpc(
            term.hook_sets.clone(),
            term.hook_copies.clone(),
        )))
        .add_service(HookRunsServiceServer::new(hook_runs))
        .add_service(PresentStateServiceServer::new(present_state::PresentStates(term.clone())))
        .add_service(CommandServiceServer::new(command::Commands(handle.clone())))
        .add_service(ImageServiceServer::new(images::Images(handle.clone(), Default::default())))
        .add_service(OvfServiceServer::new(ovf::Ovf(handle.clone())))
        .add_service(enrol::enrolment_server(&term.enrolment, &master.events))
        .add_service(enrol::token_server(&term.enrolment))
        .add_service(HealthServiceServer::new(health::Health::new(term.clone(), master.config.store())))
        .add_service(NotificationServiceServer::new(notifications::Notifications(term.clone())))
        .add_service(AccessServiceServer::new(access))
        .add_service(LoginServiceServer::new(login::Logins(term.clone())));
    access::guarded(term.clone(), routes)
}
