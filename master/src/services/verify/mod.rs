//! `gnt-cluster verify`.
//!
//! | modules | contents |
//! |---|---|
//! | `run` | the entry point, which queries the nodes and runs every check |
//! | `findings`, `busy` | the list of findings, and the objects to skip because jobs are changing them |
//! | `cluster` | failed cleanups and undos, blocked jobs, the epoch, the master address |
//! | `certificates`, `versions` | keys and certificates; releases and store replicas |
//! | `nodes`, `files`, `memory` | each node's reachability, clock and hypervisor; its files; its memory |
//! | `backups`, `exports` | backup schedules; the list of backups against the nodes' files |
//! | `hooks`, `hook_sets` | hook directories, and the distribution of the hook set |
//! | `instances`, `mirrors` | guests, and the replicas of their disks |
//! | `recovery` | guests that are paused by I/O errors, automatic restarts, the watcher |
//! | `host_failures` | automatic recovery on other nodes, maintenance, rolls |
//! | `tasks` | the background tasks of the daemons |
//! | `guest_advice` | guests that are slow or exposed, which is advice and no finding |

mod backlog;
mod backups;
mod busy;
mod capacity;
mod certificates;
mod cluster;
mod exports;
mod files;
mod findings;
mod guest_advice;
mod hook_sets;
mod hooks;
mod host_failures;
mod instances;
mod mirrors;
mod nodes;
mod pools;
mod recovery;
mod run;
mod tasks;
mod versions;

pub(super) use self::run::verify;
