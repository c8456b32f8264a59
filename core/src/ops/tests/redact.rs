//! No operation shows a secret.

use crate::ops::{all_examples, examples};

#[test]
fn no_example_shows_its_secret() {
    let has_secret = |json: String| json.contains(examples::SECRET);
    let mut found = 0;
    for (cluster, context, op) in all_examples() {
        found += usize::from(has_secret(serde_json::to_string(&op).unwrap()));
        assert!(!has_secret(serde_json::to_string(&op.redacted()).unwrap()), "{op:?}");
        assert!(!has_secret(format!("{op:?} {cluster:?} {context:?}")), "{}", op.title());
    }
    assert_eq!(
        found, 6,
        "add, apply, modify, reinstall, rebuild and OS modify have an example with a secret"
    );
}
