//! The order in which entries of the trash give way.
//!
//! The oldest goes first. But the project that added the newest entry first gives up its own older ones, so that a team which
//! creates and removes instances all day does not empty the trash of the others.

use uuid::Uuid;

/// An entry that may give way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Candidate {
    pub entry: Uuid,
    pub project: Uuid,
    pub created_ms: u64,
}

/// Returns the entry that gives way next.
pub fn next_to_go(candidates: &[Candidate]) -> Option<Uuid> {
    let age = |candidate: &&Candidate| (candidate.created_ms, candidate.entry);
    let newest = candidates.iter().max_by_key(age)?;
    let own =
        candidates.iter().filter(|other| other.project == newest.project && other.entry != newest.entry);
    own.min_by_key(age).or_else(|| candidates.iter().min_by_key(age)).map(|candidate| candidate.entry)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the positions in the order of their removal, for entries that are given by project, from the oldest.
    fn order(projects: &[u128]) -> Vec<u128> {
        let mut left = Vec::from_iter(projects.iter().zip(0..).map(|(project, position)| Candidate {
            entry: Uuid::from_u128(u128::from(position)),
            project: Uuid::from_u128(*project),
            created_ms: position,
        }));
        let mut gone = Vec::new();
        while let Some(next) = next_to_go(&left) {
            left.retain(|candidate| candidate.entry != next);
            gone.push(next.as_u128());
        }
        gone
    }

    #[test]
    fn the_oldest_goes_first_but_a_project_displaces_its_own_before_others() {
        assert_eq!(order(&[1, 1, 1]), [0, 1, 2]);
        assert_eq!(order(&[1, 2, 3]), [0, 1, 2]);
        assert_eq!(order(&[1, 2, 3, 3, 3]), [2, 3, 0, 1, 4]);
    }
}
