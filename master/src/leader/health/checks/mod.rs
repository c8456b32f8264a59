//! The checks that need no call to a node. `gnt-cluster verify` and the monitor both run them, through `all`.
//!
//! | modules | contents |
//! |---|---|
//! | `findings`, `busy` | the list of findings, and the objects to skip because jobs are changing them |
//! | `cluster` | failed cleanups and undos, blocked jobs, the epoch, the master address |
//! | `certificates`, `versions` | keys and certificates; releases and store replicas |
//! | `credentials` | the expiry of client certificates, API tokens and the certificates of web consoles |
//! | `space` | free space in the directories that Muster fills |
//! | `nodes`, `files`, `capacity` | each node's reachability, clock and hypervisor; its files; its resources |
//! | `backups`, `exports`, `pools`, `backlog` | backup schedules; lost backups; storage pools; missed post hooks |
//! | `instances`, `mirrors` | guests, and the replicas of their disks |
//! | `recovery` | guests that are paused by I/O errors, automatic restarts, the watcher |
//! | `host_failures` | automatic recovery on other nodes, maintenance, rolls |
//! | `tasks` | the background tasks of the daemons |
//! | `guest_advice` | guests that are slow or exposed, which is advice and no finding |

mod all;
mod approvals;
mod backlog;
mod backups;
mod busy;
mod capacity;
mod certificates;
mod cluster;
mod credentials;
pub(crate) mod exports;
mod files;
mod findings;
mod guest_advice;
mod host_failures;
mod instances;
mod mirrors;
mod nodes;
mod offsite;
mod pools;
mod recovery;
mod space;
mod tasks;
mod trash;
mod versions;

pub(crate) use self::{
    all::{advice, check},
    busy::Busy,
    findings::{Findings, listed},
    pools::{polled_pools, pool_health},
};
