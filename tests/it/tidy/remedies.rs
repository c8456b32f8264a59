//! The console has advice for every code that a verification can report.

use std::collections::BTreeSet;

use super::files::sources;

fn codes(path: &str) -> BTreeSet<String> {
    let is_code = |word: &&str| {
        word.len() > 3
            && word.starts_with('E')
            && word.chars().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit())
    };
    let sources = sources("rs");
    let lines = sources
        .iter()
        .filter(|source| source.path.starts_with(path))
        .flat_map(|source| source.product_lines());
    lines.flat_map(|(_, line)| line.split('"')).filter(is_code).map(str::to_owned).collect()
}

#[test]
fn every_finding_has_a_remedy() {
    let reported = codes("master/src/services/");
    assert!(reported.contains("ENODEN1"));
    assert_eq!(codes("web/src/console/pages/remedies.rs"), reported);
}
