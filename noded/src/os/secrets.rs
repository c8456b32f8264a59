//! Removes the values of private and secret OS parameters from the output of scripts.

use muster_core::{calls::OsContext, params::REDACTED};

/// The texts that must not be shown. None is empty or has a line break.
#[derive(Default)]
pub(super) struct Secrets(Vec<String>);

impl Secrets {
    pub(super) fn of(context: &OsContext) -> Self {
        let values = context.private.iter().chain(context.secret.0.iter()).map(|(_, value)| value);
        // The second spelling is that of bash's `set -x`.
        let spellings = |value: &str| [value.to_owned(), value.replace('\'', r"'\''")];
        let mut texts: Vec<String> = values.filter(|value| !value.is_empty()).flat_map(spellings).collect();
        texts.dedup();
        Secrets(texts)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Replaces all values. They are located first, so that the replacement of one cannot hide another that overlaps it.
    pub(super) fn redact(&self, text: &str) -> String {
        let mut is_hidden = vec![false; text.len()];
        for (start, found) in self.0.iter().flat_map(|value| text.match_indices(value.as_str())) {
            is_hidden[start..start + found.len()].fill(true);
        }
        let mut shown = String::new();
        for (at, character) in text.char_indices() {
            if !is_hidden[at] {
                shown.push(character);
            } else if at == 0 || !is_hidden[at - 1] {
                shown.push_str(REDACTED);
            }
        }
        shown
    }
}

#[cfg(test)]
mod tests {
    use muster_core::params::{Overrides, SecretOsParams};

    use super::*;

    #[test]
    fn all_values_are_replaced() {
        let secrets = Secrets::of(&OsContext {
            private: Overrides::from_pairs([("a", "hunter"), ("b", ""), ("c", "it's")]).unwrap(),
            secret: SecretOsParams(Overrides::from_pairs([("a", "ter2\u{e9}"), ("d", "red")]).unwrap()),
            ..OsContext::default()
        });
        for (text, expected) in [
            ("nothing \u{e9}", "nothing \u{e9}"),
            ("hunter, hunter\n", "<redacted>, <redacted>\n"),
            ("=hunter2\u{e9}=", "=<redacted>="),
            (r"+ echo 'it'\''s'", "+ echo '<redacted>'"),
        ] {
            assert_eq!(secrets.redact(text), expected);
        }
    }
}
