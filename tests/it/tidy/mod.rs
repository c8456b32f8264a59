//! Checks of this repository that no compiler makes: layout, directions of dependencies, sizes, words, and that every rule has its
//! test. Lists of exceptions may only get shorter.

mod circles;
pub(crate) mod docs;
pub(crate) mod files;
mod groups;
pub(crate) mod hook_reference;
mod imports;
mod layout;
mod operations;
mod parameters;
mod rules_shown;
mod sources;
mod vocabulary;
