//! The list of findings to which every check adds.
//!
//! The CLI groups findings with the same code and text. A text therefore does not repeat its object's name, and one
//! cause always has the same wording.

use std::collections::BTreeSet;

use muster_core::{
    problems::{Finding, Key},
    verify::VerifyCode,
};

/// The errors and warnings found so far.
#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) all: Vec<Finding>,
    /// The checks that have no result now, so that their problems stay open.
    pub(crate) unchecked: BTreeSet<Key>,
}

impl Findings {
    pub(crate) fn error(&mut self, kind: &str, object: impl ToString, code: VerifyCode, text: String) {
        self.warning(kind, object, code, text);
        self.last().error = true;
    }

    pub(crate) fn warning(&mut self, kind: &str, object: impl ToString, code: VerifyCode, text: String) {
        self.all.push(Finding::warning(kind, object.to_string(), code, text));
    }

    /// Returns the finding that was just added.
    pub(super) fn last(&mut self) -> &mut Finding {
        self.all.last_mut().expect("the caller has added one")
    }
}

/// Puts all items with the same cause into one line, `cause: a, b`. Returns `None` if there are no items.
pub(crate) fn listed(cause: &str, items: impl IntoIterator<Item = impl ToString>) -> Option<String> {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    (!items.is_empty()).then(|| format!("{cause}: {}", items.join(", ")))
}

#[cfg(test)]
impl Findings {
    /// Returns each finding as `object code: text`.
    pub(crate) fn lines(&self) -> Vec<String> {
        self.all
            .iter()
            .map(|found| format!("{} {}: {}", found.object, found.code.as_str(), found.text))
            .collect()
    }
}
