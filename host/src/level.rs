//! Cluster levels. A level is the number of a release's store format and of its protocol between the daemons.
//!
//! A cluster keeps the previous level until every host runs this release. Until then nothing is stored or sent that the
//! previous release would not understand. `tests/releases/README.md` says how to begin the next level.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};

/// A level, and the first release that has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Level {
    pub number: u32,
    pub release: &'static str,
}

impl Level {
    pub const CURRENT: Level = Level { number: 6, release: "0.5.0" };
    /// The oldest level whose daemons work with this release's.
    pub const PREVIOUS: Level = Level { number: 5, release: "0.4.0" };

    /// Returns the newest level that a release supports; `None` if it is older than the previous one.
    pub fn of_release(release: &str) -> Option<Level> {
        let levels = [Level::CURRENT, Level::PREVIOUS];
        levels.into_iter().find(|level| !crate::is_older_release(release, level.release))
    }
}

/// The level of this host's cluster. Clones share it.
#[derive(Debug, Clone)]
pub struct ClusterLevel(Arc<AtomicU32>);

impl ClusterLevel {
    pub fn new(number: u32) -> Self {
        Self(Arc::new(AtomicU32::new(number)))
    }

    pub fn number(&self) -> u32 {
        self.0.load(Ordering::SeqCst)
    }

    pub fn get(&self) -> Level {
        if self.number() < Level::CURRENT.number { Level::PREVIOUS } else { Level::CURRENT }
    }

    /// Takes the level of a store that was just opened.
    pub fn reset(&self, number: u32) {
        self.0.store(number, Ordering::SeqCst);
    }

    /// Raises the level, unless it is that high already.
    pub fn raise(&self, number: u32) {
        self.0.fetch_max(number, Ordering::SeqCst);
    }
}

/// The level of a new cluster.
impl Default for ClusterLevel {
    fn default() -> Self {
        Self::new(Level::CURRENT.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_has_the_level_that_began_at_or_before_it() {
        assert_eq!(Level::of_release(crate::VERSION), Some(Level::CURRENT));
        assert_eq!(Level::of_release("99.0.0"), Some(Level::CURRENT));
        assert_eq!(Level::of_release(&format!("{}.1", Level::PREVIOUS.release)), Some(Level::PREVIOUS));
        assert_eq!(Level::of_release("0.3.0"), None);
    }
}
