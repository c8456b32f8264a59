//! The epoch: the number by which nodes distinguish a newer master from an older one.

/// Bits that count the masters of one group; above them is how often a group was made anew of what was left.
const TERM_BITS: u32 = 32;

/// What a node is told before there is a cluster.
pub(crate) const EPOCH_FIRST: u64 = 1;

pub(crate) fn epoch(generation: u64, term: u64) -> u64 {
    generation << TERM_BITS | term
}

/// The first generation whose epochs are all above this one.
pub(crate) fn generation_above(epoch: u64) -> u64 {
    (epoch >> TERM_BITS) + 1
}
