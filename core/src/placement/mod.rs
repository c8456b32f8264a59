//! Placement: whether an instance fits on a node, which nodes are best, and how to balance a cluster.
//!
//! A [`Model`] counts what is configured, not what is in use. It is built from the configuration ([`Model::of`]) or from
//! Ganeti's text format ([`text::read`]). Trying an instance on a node takes constant time, and the result depends only on
//! the state, not on the order in which that state was reached.
//!
//! | modules | contents |
//! |---|---|
//! | `model`, `layout`, `usage`, `tags` | nodes, instances, and the sums over them |
//! | `score` | Ganeti's cluster score, and the objectives of the searches |
//! | `rules`, `redundancy`, `cpus` | the one check of a change: capacity, N+1, tags, node filters and CPU features |
//! | `choose`, `explain` | the choice of nodes for one instance, and the reasons when there is none |
//! | `measured` | measured CPU load, which the balancer weighs on request |
//! | `problems` | the rules that the present state breaks |
//! | `capacity`, `balance` | the two searches; they are slow, so they never run in the engine |
//! | `hosts`, `from_cluster`, `ledger` | the model of a live cluster, with the claims of running jobs |
//! | [`text`], [`iallocator`] | Ganeti's formats |

mod balance;
mod capacity;
mod choose;
mod cpus;
mod dedicated;
mod explain;
mod from_cluster;
mod hosts;
pub mod iallocator;
mod layout;
mod ledger;
mod measured;
mod model;
mod pools;
mod problems;
mod redundancy;
mod rules;
mod score;
mod tags;
#[cfg(test)]
mod tests;
pub mod text;
mod usage;
mod vetoes;

pub use balance::{BalanceOptions, BalancePlan, Move, balance, movable};
pub use capacity::{Capacity, CapacityRequest, Size, capacity};
pub use choose::{Candidates, Choice, Request};
pub use explain::by_reason;
pub use from_cluster::{committed, limits_of, reserved_memory};
pub use hosts::{Host, Hosts, PoolState};
pub use layout::Amounts;
pub use ledger::Ledger;
pub use measured::{MeasuredLoad, Unmeasured};
pub use model::{Guest, Model, Nodes};
pub use problems::{Problem, ProblemKind};
pub use rules::Severity;
