//! Formats an error and its causes as one line.

use std::error::Error;

/// An error and its causes in one line: `a: b: c`.
pub fn error_chain(error: &dyn Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| (*cause).source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

#[cfg(test)]
mod tests {
    use std::{io, path::Path};

    use super::*;
    use crate::failed;

    #[test]
    fn causes_follow_the_error() {
        let error = failed("read", Path::new("/a"))(io::Error::other("no disk"));
        assert_eq!(error_chain(&error), "could not read /a: no disk");
    }
}
