//! The subsystems that run only on the elected master. No module uses one in a later row:
//!
//! | modules | contents |
//! |---|---|
//! | [`cluster_handle`] | shared access to the configuration, the nodes and the driver |
//! | `events`, [`host_facts`], [`enrol`] | event hooks, stored host facts, enrolment of new nodes |
//! | `reconcile`, `patience` | the parts that reconcilers share, such as back-off and submission; time limits for nodes |
//! | `hookset`, `images`, `mirrors` | distribution of the hook set and of images, and repair of mirrors |
//! | `watcher`, `backups`, `lost_volumes` | automatic restarts of guests; the records of backups, and of missing volumes |
//! | `comparison`, `stray_guests` | the comparison of the configuration with the nodes, and guests on the wrong node |
//! | `master_address`, `election_job` | the master's IP address, and the job that reports an election to hooks |
//! | `guest_reports`, `running_guests` | the status of instances, from the nodes' reports |
//! | `durable`, `event_log`, `problems`, [`notifications`] | records outside the configuration, events, and their delivery |
//! | `state`, [`master`] | the structures that own the subsystems above |
//! | `backup_tasks`, `loss_rehearsal` | the scheduler of backups, uploads and drills; the rehearsal of a recovery |
//! | `checks`, `volumes`, `monitor` | the checks of `verify`, and the tasks that turn their findings into problems and events |
//! | `admission` | the checks with the nodes that every job passes |
//! | `candidate_calls`, `master_calls`, `effects`, `commits` | execution of the engine's effects |
//! | [`driver_thread`] | the thread that owns the driver |

pub(crate) mod admission;
pub(crate) mod allocator;
pub(crate) mod backup_tasks;
pub(crate) mod backups;
pub(crate) mod candidate_calls;
pub(crate) mod checks;
pub mod cluster_handle;
pub(crate) mod commits;
pub(crate) mod comparison;
pub mod driver_thread;
pub(crate) mod durable;
pub(crate) mod effects;
pub(crate) mod election_job;
pub mod enrol;
pub(crate) mod event_log;
pub(crate) mod events;
mod first_address;
pub(crate) mod guest_reports;
pub(crate) mod hookset;
pub mod host_facts;
pub(crate) mod http_client;
pub(crate) mod images;
pub(crate) mod loss_rehearsal;
pub(crate) mod lost_volumes;
pub mod master;
pub(crate) mod master_address;
pub(crate) mod master_calls;
pub(crate) mod mirrors;
pub(crate) mod monitor;
pub mod notifications;
pub(crate) mod offsite;
mod patience;
pub(crate) mod pools;
pub(crate) mod problems;
pub(crate) mod reconcile;
pub mod recovery;
pub(crate) mod roll;
pub(crate) mod running_guests;
pub(crate) mod sessions;
pub(crate) mod state;
pub(crate) mod store_copy;
pub(crate) mod stray_guests;
pub(crate) mod volumes;
pub(crate) mod watcher;
