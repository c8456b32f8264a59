//! Search by words, which the master applies to instances and the console to other objects.

use crate::model::Instance;

/// The longest search text, which bounds the work for each object.
pub const SEARCH_BYTES_MAX: usize = 200;
/// A shorter word, such as `db`, is part of many UUIDs and MAC addresses by chance.
const IDENTIFIER_BYTES_MIN: usize = 8;

/// Words that must all occur, in either case.
#[derive(Debug, Clone)]
pub struct Search(Vec<String>);

/// A search text that is too long.
#[derive(Debug, thiserror::Error)]
#[error("the search text has {0} bytes, but at most {SEARCH_BYTES_MAX} are allowed")]
pub struct SearchTooLong(usize);

impl Search {
    pub fn parse(text: &str) -> Result<Self, SearchTooLong> {
        if text.len() > SEARCH_BYTES_MAX {
            return Err(SearchTooLong(text.len()));
        }
        Ok(Search(text.split_whitespace().map(str::to_lowercase).collect()))
    }

    /// Whether each word is part of one of the texts.
    pub fn matches(&self, texts: impl IntoIterator<Item = impl AsRef<str>>) -> bool {
        let texts = Vec::from_iter(texts.into_iter().map(|text| text.as_ref().to_lowercase()));
        self.0.iter().all(|word| texts.iter().any(|text| text.contains(word)))
    }

    /// Returns the first line of a text that has one of the words.
    pub fn line_in<'a>(&self, text: &'a str) -> Option<&'a str> {
        text.lines().find(|line| self.0.iter().any(|word| line.to_lowercase().contains(word)))
    }

    /// Whether the search is for exactly this text.
    pub fn equals(&self, text: &str) -> bool {
        matches!(&self.0[..], [word] if word.eq_ignore_ascii_case(text))
    }

    /// Returns the matching instances; first those whose name or IP address is exactly the search.
    pub fn instances<'a>(&self, all: impl Iterator<Item = &'a Instance>) -> Vec<&'a Instance> {
        let names = |it: &'a Instance| {
            it.nics.iter().filter_map(|nic| Some(nic.ip?.to_string())).chain([it.name.to_string()])
        };
        let long = Vec::from_iter(self.0.iter().filter(|word| word.len() >= IDENTIFIER_BYTES_MIN));
        let mut found = Vec::from_iter(all.filter(|it| {
            let mut texts = it.tags.to_texts();
            texts.extend(names(it).chain([it.notes.as_str().to_owned()]));
            if !long.is_empty() {
                let identifiers = it.nics.iter().map(|nic| nic.mac.to_string()).chain([it.uuid.to_string()]);
                texts.extend(identifiers.filter(|id| long.iter().any(|word| id.contains(*word))));
            }
            self.matches(texts)
        }));
        found.sort_by_cached_key(|it| !names(it).any(|name| self.equals(&name)));
        found
    }
}
