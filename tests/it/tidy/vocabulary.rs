//! `core/src/vocabulary.txt` against the tables.

use std::fs;

use muster_core::vocabulary::Vocabulary;

use super::files::{nothing_found, top};

/// Stored records have these words, so none may go without a migration. With `MUSTER_RECORD_RELEASE` set, this records them.
#[test]
fn the_tables_have_every_word_of_the_previous_release() {
    let current = Vocabulary::current().0;
    if std::env::var_os("MUSTER_RECORD_RELEASE").is_some() {
        let lines = String::from_iter(current.iter().map(|word| format!("{word}\n")));
        return fs::write(top().join("core/src/vocabulary.txt"), lines).unwrap();
    }
    nothing_found(&Vec::from_iter(&Vocabulary::previous().0 - &current));
}
