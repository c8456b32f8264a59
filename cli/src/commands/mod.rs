//! Implementations of the verbs: one module for each command group, and the code that operations share.

mod activate;
mod audit;
mod backup;
mod backup_files;
mod batch_create;
mod burnin;
mod client_cert;
mod cloud_init;
mod cluster;
mod config_backup;
mod confirm;
mod console;
mod deferred;
mod fetch_config;
mod firewall;
mod flag_files;
mod forecast;
mod grant;
mod group;
mod hardware;
mod health;
mod hook_audit;
mod hook_cases;
mod hook_modes;
mod hook_points;
mod hook_policy;
mod hook_posts;
mod hook_replay;
mod hook_runs;
mod hooks;
mod hooks_host;
mod hooks_init;
mod hooks_lint;
mod hooks_sync;
mod import;
mod instance;
mod job;
mod job_filter;
mod maintenance;
mod master_failover;
mod network;
mod new_file;
mod node;
mod node_command;
mod notify;
mod oidc;
mod operation;
mod os;
mod ovf;
mod placement;
mod project;
mod reconcile;
mod rehearse;
mod rehearse_loss;
mod remote;
mod remote_secrets;
mod report;
mod restore;
mod schedule;
mod show;
mod snapshot;
mod standby;
mod storage;
mod tag_files;
mod tags;
mod token;
mod trash;
mod user;
mod user_namesakes;
mod verify;
mod watcher;
mod web_start;
mod web_users;
mod workflow;

use crate::{
    args::{CommandLine, ConnectionFlags, Group, NoConflictsCheck, ProgramVerb, WebVerb},
    completions,
    exit::Failure,
    manual,
    output::{note, print},
    systemd_files,
};
use muster_client::master_by_facts;
use muster_core::params::ParamError;

impl From<ParamError> for Failure {
    fn from(error: ParamError) -> Self {
        Failure::Usage(error.0)
    }
}

/// Carries out a command line.
pub(crate) async fn run(line: CommandLine) -> Result<(), Failure> {
    let CommandLine { connection, mut group } = line;
    tag_files::read(&mut group)?;
    let done = match group {
        Group::Cluster(verb) => cluster::run(&connection, verb).await,
        Group::Node(verb) => node::run(&connection, verb).await,
        Group::Instance(verb) => instance::run(&connection, verb).await,
        Group::Backup(verb) => backup::run(&connection, verb).await,
        Group::Job(verb) => job::run(&connection, verb).await,
        Group::Filter(verb) => job_filter::run(&connection, verb).await,
        Group::Group(verb) => group::run(&connection, verb).await,
        Group::Network(verb) => network::run(&connection, verb).await,
        Group::Firewall(verb) => firewall::run(&connection, verb).await,
        Group::Trash(verb) => trash::run(&connection, verb).await,
        Group::Storage(verb) => storage::run(&connection, verb).await,
        Group::Import(source) => import::run(&connection, source).await,
        Group::Os(verb) => os::run(&connection, verb).await,
        Group::Hooks(verb) => hooks::run(&connection, verb).await,
        Group::Project(verb) => project::run(&connection, verb).await,
        Group::User(verb) => user::run(&connection, verb).await,
        Group::Grant(verb) => grant::run(&connection, verb).await,
        Group::Token(verb) => token::run(&connection, verb).await,
        Group::Web(WebVerb::Start) => web_start::run().await,
        Group::Web(WebVerb::User(verb)) => web_users::run(&connection, verb).await,
        Group::Program(ProgramVerb::Completions { shell, command }) => {
            print(&completions::script(shell, command.as_deref())?)
        }
        Group::Program(ProgramVerb::Systemd { dir }) => systemd_files::write(&dir),
        Group::Program(ProgramVerb::Man { dir }) => manual::write(&dir),
    };
    done.map_err(|failure| naming_the_master(failure, &connection))
}

/// Warns that a flag of Ganeti, if it was given, has no effect.
fn warn_if_given(is_given: bool, flag: &str, why: &str) {
    if is_given {
        note(&format!("warning: {flag} has no effect: {why}"));
    }
}

fn warn_of_conflicts_check(flag: NoConflictsCheck) {
    let why = "addresses are always checked against the networks";
    warn_if_given(flag.no_conflicts_check, "--no-conflicts-check", why);
}

/// Names and the like as messages have them.
fn texts<T: Into<String>>(names: impl IntoIterator<Item = T>) -> Vec<String> {
    names.into_iter().map(Into::into).collect()
}

/// A failure to reach the master on this host also names the master, where the node's facts do: it may be elsewhere.
fn naming_the_master(failure: Failure, flags: &ConnectionFlags) -> Failure {
    let Failure::Unreachable(why) = failure else { return failure };
    match master_by_facts(flags).filter(|master| !why.contains(master.as_str())) {
        Some(master) => Failure::Unreachable(format!(
            "{why}; according to this host's node daemon, the master is {master}"
        )),
        None => Failure::Unreachable(why),
    }
}

#[cfg(test)]
mod tests;
