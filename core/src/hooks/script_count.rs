//! The limit on the number of scripts in a hook directory.

use super::SCRIPTS_MAX;

/// Counting stops beyond this many scripts, so that a directory of any size is refused quickly.
pub const SCRIPTS_COUNTED_MAX: usize = 20_000;

/// A hook directory with more than [`SCRIPTS_MAX`] scripts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("hook directory {directory} has {} scripts; the limit is {SCRIPTS_MAX}", shown(*.count))]
pub struct TooManyScripts {
    directory: String,
    count: usize,
}

fn shown(count: usize) -> String {
    if count > SCRIPTS_COUNTED_MAX { format!("more than {SCRIPTS_COUNTED_MAX}") } else { count.to_string() }
}

/// Checks the number of scripts in a directory. Only `NAME.d` is a hook directory: others, such as `lib`, have no limit.
///
/// # Errors
/// When there are too many.
pub fn check_script_count(directory: &str, count: usize) -> Result<(), TooManyScripts> {
    if count > SCRIPTS_MAX && directory.ends_with(".d") {
        return Err(TooManyScripts { directory: directory.to_owned(), count });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_names_the_directory_the_count_and_the_limit() {
        assert_eq!(check_script_count("a-pre.d", SCRIPTS_MAX), Ok(()));
        assert_eq!(check_script_count("lib", SCRIPTS_MAX + 1), Ok(()));
        let error = |count| check_script_count("a-pre.d", count).unwrap_err().to_string();
        assert_eq!(error(10_000), "hook directory a-pre.d has 10000 scripts; the limit is 1000");
        assert_eq!(error(20_001), "hook directory a-pre.d has more than 20000 scripts; the limit is 1000");
    }
}
