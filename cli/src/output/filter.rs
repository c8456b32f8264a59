//! The values of listings as `-F` compares them: sizes and durations take literals with units.

use std::time::Duration;

use muster_client::filter::{self, Unit};

use super::value::Value;
use crate::args::{duration, size_mib};

const SIZE: Unit = Unit {
    parse: |literal| with_unit(literal, mib_of_one),
    description: "a size, for example 512M, 1.5G or a number of MiB",
};
const SPAN: Unit = Unit {
    parse: |literal| {
        with_unit(literal, seconds_of_one).or_else(|| duration(literal).ok().map(|span| span.as_secs_f64()))
    },
    description: "a duration, for example 90s, 1.5h or a number of seconds",
};

/// Converts a value for the filter's evaluator.
pub(super) fn comparable(value: &Value) -> filter::Value {
    let text = value.for_scripts();
    let number = |unit| filter::Value::Number(text.parse().unwrap_or(f64::NAN), text.clone(), unit);
    match value {
        Value::Unknown => filter::Value::Unknown,
        Value::Absent => filter::Value::Absent,
        Value::Text(_) | Value::Parts(..) => filter::Value::Text(text),
        Value::List(items) => filter::Value::List(items.iter().cloned().map(filter::Value::Text).collect()),
        Value::Structured(whole) => filter::Value::from(whole),
        Value::Bool(truth) => filter::Value::Bool(*truth),
        Value::Time(_) => filter::Value::Time(text),
        Value::Number(_) => number(Unit::NONE),
        Value::Size(_) => number(SIZE),
        Value::Span(ms) => filter::Value::Number(Duration::from_millis(*ms).as_secs_f64(), text, SPAN),
    }
}

/// Parses a number, which may have decimals, and its unit; `of_one` gives the value of one such unit.
fn with_unit(literal: &str, of_one: impl Fn(&str) -> Option<f64>) -> Option<f64> {
    let at = literal.find(|c: char| !c.is_ascii_digit() && c != '.')?;
    let (number, unit) = literal.split_at(at);
    let is_single = unit.bytes().all(|byte| !byte.is_ascii_digit());
    if is_single { Some(number.parse::<f64>().ok()? * of_one(unit.trim_start())?) } else { None }
}

fn mib_of_one(unit: &str) -> Option<f64> {
    // So that units below a MiB have a value too.
    let mib = size_mib(&format!("1024{unit}")).ok()?;
    Some(mib.to_string().parse::<f64>().ok()? / 1024.0)
}

fn seconds_of_one(unit: &str) -> Option<f64> {
    duration(&format!("1{unit}")).ok().map(|span| span.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use muster_client::filter::Filter;
    use serde_json::Value as Json;

    use super::*;

    fn holds(filter: &str, value: &Value) -> bool {
        let passes = Filter::parse(filter).and_then(|filter| filter.matches(&|_| comparable(value)));
        passes.unwrap_or_else(|why| panic!("{filter}: {why}"))
    }

    #[test]
    fn values_are_compared_by_their_kind() {
        let text = Value::Text("debian".to_owned());
        let list = Value::List(vec!["fake".to_owned(), "qemu".to_owned()]);
        for (filter, value, expected) in [
            ("f == debian", &text, true),
            ("f=='debian'", &text, true),
            ("f != debian", &text, false),
            ("f =~ bia", &text, true),
            ("f =~ x", &text, false),
            ("f > centos", &text, true),
            ("f > 9", &Value::Text("12".to_owned()), true),
            ("f == 12", &Value::Text("12".to_owned()), true),
            ("f == 22.1", &Value::Text("22.10".to_owned()), false),
            ("f != 22.1", &Value::Text("22.10".to_owned()), true),
            ("f == nan", &Value::Text("nan".to_owned()), true),
            ("f < 10", &Value::Text("9.2.0".to_owned()), true),
            ("f < 10", &Value::Text("10.0.2".to_owned()), false),
            ("f >= 9.1", &Value::Text("9.10".to_owned()), true),
            ("f > node9", &Value::Text("node10".to_owned()), true),
            ("f > 1.5G", &Value::Size(2048), true),
            ("f > 2.5 ", &Value::Size(2), false),
            ("f < 1.5h", &Value::Span(5_000_000), true),
            ("f < 1h30m", &Value::Span(5_000_000), true),
            ("f > 2h30m", &Value::Span(9_100_000), true),
            ("f > 0.5T", &Value::Size(500_000), false),
            ("f == ''", &Value::Number(3), false),
            ("f != ''", &Value::Bool(false), true),
            ("f =~ 1", &Value::Number(314), true),
            ("f > 2G", &Value::Size(4096), true),
            ("f <= 4096", &Value::Size(4096), true),
            ("f < 2G", &Value::Size(4096), false),
            ("f >= 0", &Value::Number(-1), false),
            ("f < 1h", &Value::Span(60_000), true),
            ("f > 59.5", &Value::Span(60_000), true),
            ("f == yes", &Value::Bool(true), true),
            ("f == false", &Value::Bool(true), false),
            ("f == qemu", &list, true),
            ("f != qemu", &list, false),
            ("f != kvm", &list, true),
            ("f =~ em", &list, true),
            ("f == ''", &list, false),
            ("f == ''", &Value::List(Vec::new()), true),
            ("f > 2020-01-01", &Value::Time(1_700_000_000_000), true),
            ("f == a", &Value::Parts("a".to_owned(), Json::Null), true),
        ] {
            assert_eq!(holds(filter, value), expected, "{filter} {value:?}");
        }
    }

    #[test]
    fn what_is_not_there_is_empty_and_what_is_unknown_passes_nothing() {
        assert!(holds("f == ''", &Value::Absent) && holds("f != x", &Value::Absent));
        assert!(!holds("f < 5", &Value::Absent) && !holds("f > x", &Value::Absent));
        for filter in ["f == ''", "f != x", "f < 5", "f =~ ''"] {
            assert!(!holds(filter, &Value::Unknown), "{filter}");
        }
    }

    #[test]
    fn operators_and_keywords_in_quotes_are_text() {
        assert!(holds("f == '(a|b)'", &Value::Text("(a|b)".to_owned())));
        assert!(holds("f == \"a and b\" and f>=a and f != y ", &Value::Text("a and b".to_owned())));
    }

    #[test]
    fn every_field_can_be_named_in_a_filter() {
        use crate::output::{
            cluster, exports, groups, hook_policy, hook_runs, hook_sets, hooks, instances, jobs, networks,
            nodes, oses,
        };
        fn names<T>(fields: &[crate::output::fields::Field<T>]) -> Vec<&'static str> {
            fields.iter().map(|field| field.name).collect()
        }
        let all = [
            names(&nodes::FIELDS),
            names(nodes::PENDING_FIELDS),
            names(&instances::FIELDS),
            names(jobs::FIELDS),
            names(cluster::CLIENT_FIELDS),
            names(exports::FIELDS),
            names(groups::FIELDS),
            names(networks::FIELDS),
            names(oses::FIELDS),
            names(oses::PLACE_FIELDS),
            names(hooks::FIELDS),
            names(hook_runs::FIELDS),
            names(hook_sets::FIELDS),
            names(hook_policy::FIELDS),
        ]
        .concat();
        assert!(all.len() > 100, "{}", all.len());
        for name in all {
            let found = Filter::parse(&format!("{name}==x")).unwrap_or_else(|why| panic!("{name}: {why}"));
            assert_eq!(found.fields(), [name]);
        }
    }
}
