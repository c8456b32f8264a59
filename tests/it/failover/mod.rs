//! Three master candidates, of which any may die: another one becomes the master, and nothing that was answered is lost.
//!
//! [`group`] are the candidates as seen from outside, [`load`] is clients that submit all the time, and what hook scripts wrote on
//! the nodes is the witness: never the master's own word. No time is asserted, since machines differ; the figures are printed.

mod deaths;
mod gate;
pub(crate) mod group;
mod inventory;
mod load;
mod lost_disk;
mod majority;
mod no_voting;
mod planned;
mod rules;
mod standby;
mod watched;
