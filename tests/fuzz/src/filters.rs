//! A filter of a listing or of a remote API query, in the text form or the JSON list form, or the predicates of a
//! job filter.

use muster_client::filter::{Filter, Value};
use muster_core::engine::{FilterAction, FilterRule, JobFilter};
use serde_json::json;

pub(crate) fn read(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    job_filter(&text);
    let as_list = serde_json::from_str(&text).map(|list| Filter::from_json(&list));
    for parsed in as_list.into_iter().chain([Filter::parse(&text)]) {
        match parsed {
            Ok(filter) => evaluate(&filter),
            Err(error) => assert!(error.to_string().len() < 2_000, "an error quotes only an excerpt"),
        }
    }
}

fn job_filter(predicates: &str) {
    let rule = FilterRule {
        uuid: Default::default(),
        watermark: 7,
        priority: 0,
        predicates: predicates.to_owned(),
        action: FilterAction::Pause,
        user: String::new(),
        reason: String::new(),
        created_ms: 0,
    };
    let Ok(filter) = JobFilter::try_from(rule) else { return };
    let stored = serde_json::to_string(&filter).and_then(|text| serde_json::from_str::<JobFilter>(&text));
    assert_eq!(stored.expect("a stored filter can be read").rule(), filter.rule());
}

/// Gives all fields a value of each type in turn.
fn evaluate(filter: &Filter) {
    let of_json = json!([null, true, 2.5, "", "wéb10.example.org", ["a", 1, ["b"]], [], { "a": 1 }]);
    let others =
        [Value::Unknown, Value::Host("web1".to_owned()), Value::Time("2026-11-30T08:00:00Z".to_owned())];
    let names = filter.fields();
    let declared: std::collections::BTreeSet<&str> = names.into_iter().collect();
    for value in of_json.as_array().into_iter().flatten().map(Value::from).chain(others) {
        let field = |name: &str| {
            assert!(declared.contains(name), "only declared fields are read");
            value.clone()
        };
        filter.matches(&field).ok();
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let filters = [
        r#"[["jobid", [">", "id", "watermark"]], ["opcode", ["=", "OP_ID", "a"]], ["reason", ["?", "source"]]]"#,
        r#"name =~ m/^web\d+/i and not (offline or "test" in tags)"#,
        r#"name !* "db?.*" or path =~ /srv/ or os !~ m#a\#b#s or 5 not in sizes"#,
        "mfree >= 1.5 and os_version<12 and status != 'ADMIN down' and be/vcpus = -2",
        r#"["&", ["=~", "name", "(?i)^web"], ["!", ["?", "offline"]], ["=[]", "tags", "a"]]"#,
        r#"["|", [">", "start_ts", [1, 2]], ["=", "tags", ["a", null]], ["!=", "params", {"a": 1}]]"#,
    ];
    filters.map(|filter| filter.as_bytes().to_vec()).to_vec()
}
