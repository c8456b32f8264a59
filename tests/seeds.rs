//! The seeds of random tests: half are fixed, and the commit picks the others. Each crate with such tests includes this file.

use std::{env, ops::Range};

/// Returns `MUSTER_SEED`, which `deploy/test.sh` derives from the commit and prints after a failure. Without it, 0.
pub(crate) fn of_commit() -> u64 {
    env::var("MUSTER_SEED").map_or(0, |text| text.parse().expect("MUSTER_SEED is a number"))
}

/// Splits `count` seeds into the half from `first` on, and a half that no other commit has.
pub(crate) fn halves(first: u64, count: u64) -> [Range<u64>; 2] {
    let middle = first + count / 2;
    let moved = middle + of_commit() * count;
    [first..middle, moved..moved + count.div_ceil(2)]
}
