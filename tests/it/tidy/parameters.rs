//! `docs/reference/parameters.md` against the parameter tables.

use muster_tests::parameter_reference::parameter_reference;

use super::files::check_generated;

#[test]
fn the_parameter_reference_is_that_of_the_tables() {
    check_generated("docs/reference/parameters.md", &parameter_reference());
}
