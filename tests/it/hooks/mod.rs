//! Hook points, hook sets, the `gnt-hooks` commands and the example scripts. `rules` has the numbered hook rules.

mod audit;
mod checks;
mod copies;
mod corpus;
mod example_files;
mod examples;
mod history;
mod insight;
mod points;
mod rehearse;
mod server;
pub(crate) mod supervisor;
mod sync;
mod variables;
