//! The pages. `routes` maps a path to its page.

mod access;
mod attention;
pub(crate) mod audit;
pub(crate) mod backup_files;
mod backups;
mod balance;
mod firewall;
mod hardware;
pub(super) mod help;
mod hooks;
mod images;
mod instance;
mod instances;
mod job;
mod job_approval;
mod job_status;
mod jobs;
mod maintenance;
mod map;
mod matrix;
mod networks;
mod nodes;
mod notifications;
mod overview;
mod pools;
mod problems;
mod projects;
mod remedies;
mod remotes;
mod routes;
mod search;
mod silences;
mod trash;
mod usage;

pub(crate) use self::routes::Pages;
