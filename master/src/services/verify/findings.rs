//! The list of findings to which every check adds.
//!
//! The CLI groups findings with the same code and text. A text therefore does not repeat its object's name, and one
//! cause always has the same wording.

use muster_core::verify::VerifyCode;
use muster_proto::v1;

/// The errors and warnings found so far.
#[derive(Default)]
pub(super) struct Findings(pub(super) Vec<v1::VerifyFinding>);

impl Findings {
    pub(super) fn error(&mut self, kind: &str, object: impl ToString, code: VerifyCode, text: String) {
        self.push(true, kind, object.to_string(), code, text);
    }

    pub(super) fn warning(&mut self, kind: &str, object: impl ToString, code: VerifyCode, text: String) {
        self.push(false, kind, object.to_string(), code, text);
    }

    fn push(&mut self, error: bool, kind: &str, object: String, code: VerifyCode, text: String) {
        self.0.push(v1::VerifyFinding {
            error,
            object_type: kind.to_owned(),
            object,
            code: code.as_str().to_owned(),
            text,
            script: None,
        });
    }
}

/// Puts all items with the same cause into one line, `cause: a, b`. Returns `None` if there are no items.
pub(super) fn listed(cause: &str, items: impl IntoIterator<Item = impl ToString>) -> Option<String> {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    (!items.is_empty()).then(|| format!("{cause}: {}", items.join(", ")))
}

#[cfg(test)]
impl Findings {
    /// Returns each finding as `object code: text`.
    pub(super) fn lines(&self) -> Vec<String> {
        self.0.iter().map(|found| format!("{} {}: {}", found.object, found.code, found.text)).collect()
    }
}
