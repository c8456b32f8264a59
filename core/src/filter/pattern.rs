//! Regular expressions and globs. Matching takes time linear in the text, and their size and number are bounded.

use regex_lite::{Regex, RegexBuilder};

use super::tree::{FilterError, excerpt};

const PATTERN_BYTES_MAX: usize = 1024;
/// Repetitions such as `(a{100}){100}` make a short pattern large.
const COMPILED_KIB_MAX: usize = 64;
const PATTERNS_MAX: usize = 64;

#[derive(Debug, Clone)]
pub(super) struct Pattern(Regex);

impl Pattern {
    pub(super) fn is_in(&self, text: &str) -> bool {
        self.0.is_match(text)
    }
}

/// Compiles and counts the patterns of one filter.
#[derive(Default)]
pub(super) struct Patterns {
    count: usize,
}

impl Patterns {
    /// Compiles a regular expression; `flags` are `i` and `s`.
    pub(super) fn regex(&mut self, source: &str, flags: &str) -> Result<Pattern, FilterError> {
        check_length(source)?;
        self.compile(source, source, flags)
    }

    /// Compiles a glob for host names: `*` and `?` do not match a dot, and any domain may follow.
    pub(super) fn glob(&mut self, glob: &str) -> Result<Pattern, FilterError> {
        check_length(glob)?;
        let translate = |character: char| match character {
            '*' => "[^.]*".to_owned(),
            '?' => "[^.]".to_owned(),
            other => regex_lite::escape(&other.to_string()),
        };
        let source: String = glob.chars().map(translate).collect();
        self.compile(glob, &format!(r"^{source}(?:\..*)?$"), "")
    }

    fn compile(&mut self, typed: &str, source: &str, flags: &str) -> Result<Pattern, FilterError> {
        self.count += 1;
        if self.count > PATTERNS_MAX {
            return Err(FilterError(format!(
                "the filter has too many regular expressions and globs: the limit is {PATTERNS_MAX}"
            )));
        }
        let mut builder = RegexBuilder::new(source);
        builder.case_insensitive(flags.contains('i')).dot_matches_new_line(flags.contains('s'));
        builder.size_limit(COMPILED_KIB_MAX << 10).build().map(Pattern).map_err(|error| {
            let mut cause = error.to_string();
            if cause.contains("size limit") {
                cause.push_str(&format!(" of {COMPILED_KIB_MAX} KiB"));
            }
            FilterError(format!("cannot use the pattern {:?}: {cause}", excerpt(typed)))
        })
    }
}

fn check_length(source: &str) -> Result<(), FilterError> {
    match source.len() {
        0..=PATTERN_BYTES_MAX => Ok(()),
        length => Err(FilterError(format!(
            "the pattern {:?} has {length} bytes: the limit is {PATTERN_BYTES_MAX}",
            excerpt(source)
        ))),
    }
}
