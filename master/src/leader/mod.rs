//! The subsystems that run only on the elected master. No module uses one in a later row:
//!
//! | modules | contents |
//! |---|---|
//! | [`cluster_handle`] | shared access to the configuration, the nodes and the driver |
//! | `reconcile`, `sessions`, `second_factor`, `failed_logins` | the parts that reconcilers share, such as back-off and submission; logins |
//! | [`events`], `backups` | the event log, problems and notifications; the records of backups |
//! | `upkeep_records` | the calendar of history, and the results of scheduled checks |
//! | [`hosts`] | enrolment, host facts, the hook set, images, the master address and the cluster's level |
//! | [`guests`] | the status of guests, and their restart, repair and recovery |
//! | `state`, [`master`] | the structures that own the subsystems above |
//! | `offsite`, `roll`, `backup_tasks` | the master's part in off-site work and in rolls; the scheduler of backups |
//! | `upkeep` | the retention of jobs and of removed instances' backups; scheduled checks |
//! | `health` | the checks of `verify`, and the tasks that turn their findings into problems |
//! | [`jobs`] | admission, the driver's thread, and the execution of the engine's effects |

pub(crate) mod backup_tasks;
pub(crate) mod backups;
pub mod cluster_handle;
pub mod events;
pub(crate) mod failed_logins;
pub mod guests;
pub(crate) mod health;
pub mod hosts;
pub mod jobs;
pub mod master;
pub(crate) mod offsite;
pub(crate) mod reconcile;
pub(crate) mod roll;
pub(crate) mod second_factor;
pub(crate) mod sessions;
pub(crate) mod state;
pub(crate) mod upkeep;
pub(crate) mod upkeep_records;
