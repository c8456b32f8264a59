//! One view of an instance's backups: plain exports, generations and those on remotes.
//!
//! | module | contents |
//! |---|---|
//! | `order` | the order of backups, which follows their lineage |

mod order;

pub use self::order::{next_sequence, sequences, sort_by_age};
