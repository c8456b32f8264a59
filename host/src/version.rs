//! This program's release version, and the ordering of releases.

/// The release, as daemons report it to each other.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Compares two releases by their numbers. Text that is not a release is neither older nor newer.
pub fn is_older_release(one: &str, other: &str) -> bool {
    let numbers = |text: &str| text.split('.').map(|part| part.parse().ok()).collect::<Option<Vec<u64>>>();
    numbers(one).zip(numbers(other)).is_some_and(|(one, other)| one < other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_by_number() {
        assert!(is_older_release("0.1.0", VERSION));
        assert!(is_older_release("0.9.0", "0.10.0"));
        for (one, other) in [("0.2.0", "0.2.0"), ("1.0.0", "0.9.9"), ("", "0.2.0"), ("0.1.0", "next")] {
            assert!(!is_older_release(one, other), "{one} {other}");
        }
    }
}
