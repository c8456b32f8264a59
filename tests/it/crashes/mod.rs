//! Daemons are killed again and again, at random moments and at the named failpoints, while clients submit operations; then all
//! heals, every job ends, and what the operator was promised is checked from outside.
//!
//! [`clients`] submit and remember what they were answered, [`killer`] kills, [`witness`] is an append-only log that hook scripts
//! write on the nodes, [`model`] replays the successful jobs, [`checks`] and [`disks`] compare.
//!
//! These are samples: a kill with its load takes two processors for a second. With `--long` each run has forty times as many.
//!
//! Some tests have a fixed seed, and the commit picks that of the others. The threads' order is the machine's, so a seed repeats
//! the load and the moments but not the run to the last instruction.

mod checks;
mod clients;
mod disks;
mod killer;
mod model;
mod run;
mod witness;

use run::{Kills, crash_run};

use crate::seeds::of_commit;

mod labs {
    use super::*;

    #[test]
    fn nothing_is_lost_when_masters_and_node_daemons_die_and_pause() {
        crash_run(16 + of_commit(), Kills { master: true, pauses: true, ..Kills::nodes(12) });
    }
}

mod long {
    use super::*;

    #[test]
    fn nothing_is_lost_when_node_daemons_die() {
        crash_run(14, Kills::nodes(20));
    }

    #[test]
    fn nothing_is_lost_when_the_master_dies_at_its_failpoints() {
        crash_run(13, Kills { failpoints: true, ..Kills::master(20) });
    }

    #[test]
    fn nothing_is_lost_when_the_master_dies_at_random_moments() {
        crash_run(11 + of_commit(), Kills::master(18));
    }

    #[test]
    fn nothing_is_lost_when_one_master_follows_another() {
        crash_run(17 + of_commit(), Kills::candidates(6));
    }
}
