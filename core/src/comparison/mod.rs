//! Compares an instance's configuration with what the nodes have, and derives the instance that they describe.
//!
//! | module | contents |
//! |---|---|
//! | `evidence` | the nodes' reports on one instance |
//! | `current` | the choice of a disk's newest copy |
//! | `verdict` | the instance that follows from those choices |
//! | `differences` | the comparison in words |

mod current;
mod differences;
mod evidence;
#[cfg(test)]
mod tests;
mod verdict;

pub use evidence::{Evidence, FoundCopy, FoundGuest};
pub use verdict::{Adoption, Verdict, compare};
