//! Both forms of a filter against one row, their errors and their limits.

use serde_json::{Value as Json, json};

use super::{Filter, FilterError, Value};

fn field(name: &str) -> Value {
    let row = json!({
        "name": "web1.example.org", "os": "debian 12", "vcpus": 2, "up": true, "offline": false, "tags": ["prod", "ssd"],
        "snodes": [], "gateway": null, "path": "/var/srv-old/a", "notes": "a\nb", "sizes": [16, 64], "params": { "acpi": true },
    });
    match name {
        "silent" => Value::Unknown,
        "name" => Value::from(&row[name]).into_host_names(),
        _ => Value::from(row.get(name).unwrap_or_else(|| panic!("no field {name}"))),
    }
}

fn text(filter: &str) -> Result<bool, FilterError> {
    Filter::parse(filter)?.matches(&field)
}

fn list(filter: &Json) -> Result<bool, FilterError> {
    Filter::from_json(filter)?.matches(&field)
}

#[test]
fn the_text_form_follows_ganeti() {
    let passing = r#"
        name =~ m/^web/
        name =~ /^web\d\./
        name =~ m/^web\\d/
        name =~ /web/
        name =~ m#^WEB#i
        name =~ m|org$| and up
        name =~ m^exam^
        (name =~ m/^(db|web)1/)
        path =~ m/^\/var\//
        notes =~ m/a.b/s
        name !~ m/^db/
        name =* "web?"
        name =* 'w*.example'
        name !* "*.org"
        name == "WEB1.example.org."
        os = "debian 12"
        vcpus >= +2 and vcpus<3 and vcpus != -1
        up
        not offline
        not not up
        not(offline)and(up)
        up or offline and gateway
        not offline and vcpus == 2
        "prod" in tags
        'test' not in tags
        ssd in tags and 64 in sizes and "bian" in os and acpi in params
        tags and not snodes and not gateway
        tags =~ m/^ss/
        up == On and offline == 0
        silent > 1 or up
        not (silent > 1 and offline)"#;
    let failing = r#"
        name =~ m/^eb/
        name =~ m/^WEB/
        name =~ m/web1\.e\.ample/
        notes =~ m/a.b/
        name =* "web"
        os == "Debian 12"
        (up or offline) and gateway
        not up or offline
        "pro" in tags
        silent
        not silent
        silent !~ m/x/
        not (silent > 1 or offline)"#;
    for (filters, expected) in [(passing, true), (failing, false)] {
        for filter in filters.lines().skip(1) {
            assert_eq!(text(filter), Ok(expected), "{filter}");
        }
    }
}

#[test]
fn a_word_or_a_quoted_text_after_the_match_operator_is_a_substring() {
    for (filter, expected) in [
        ("name =~ exam", true),
        ("name =~ 'w.b'", false),
        ("name =~ 'm/web/'", false),
        ("path =~ /var", true),
        ("path =~ /var/", true),
        ("path =~ /srv/", false),
        ("path =~ /var/srv", true),
        ("path =~ /var and path =~ old/", true),
        ("os== in", false),
    ] {
        assert_eq!(text(filter), Ok(expected), "{filter}");
    }
}

#[test]
fn the_list_form_compares_json_values() {
    for (filter, expected) in [
        (json!(["=", "name", "Web1.example.org"]), true),
        (json!(["&"]), true),
        (json!(["|"]), false),
        (json!(["&", ["?", "tags"], ["<", "vcpus", 2]]), false),
        (json!(["|", ["=[]", "tags", "ssd"], ["?", "offline"]]), true),
        (json!(["!", ["=~", "name", "(?i)^WEB[12]"]]), false),
        (json!(["=~", "snodes", ".*"]), true),
        (json!(["=", "gateway", null]), true),
        (json!(["!=", "gateway", "192.0.2.1"]), true),
        (json!(["!=", "os", null]), true),
        (json!(["<=", "gateway", null]), false),
        (json!(["==", "up", true]), true),
        (json!(["=", "tags", ["prod", "ssd"]]), true),
        (json!(["=", "tags", ["prod"]]), false),
        (json!(["=", "snodes", []]), true),
        (json!(["=", "params", { "acpi": true }]), true),
        (json!(["<", "os", "debian 9"]), true),
        (json!([">", "vcpus", [1, 500_000]]), true),
    ] {
        assert_eq!(list(&filter), Ok(expected), "{filter}");
    }
}

#[test]
fn errors_name_the_place_and_the_cause() {
    for (filter, cause) in [
        ("", "expected a field at its end"),
        ("vcpus >", "expected a value at its end"),
        ("vcpus => 1", "expected an operator"),
        ("up offline", "before \"offline\""),
        ("up and", "expected a field"),
        ("up and or offline", "expected a field"),
        ("(up", "expected `and`, `or` or `)`"),
        ("up)", "before \")\""),
        ("up | offline", "as words"),
        ("os==a|up", "put \"a|up\" in quotes"),
        ("os == 'a", "the quote is not closed"),
        ("'a' == os", "expected `in` or `not in`"),
        ("name =~ m/a", "closing delimiter"),
        ("name =~ m/a/g", "unknown flags \"g\""),
        ("name =~ m/(/", "cannot use the pattern \"(\""),
        ("up or vcpus == many", "\"many\" cannot be compared with the field vcpus: it is a number"),
        ("2 in vcpus", "neither a list nor text"),
    ] {
        let error = text(filter).unwrap_err().to_string();
        assert!(error.contains(cause), "{filter}: {error}");
    }
    for (filter, cause) in [
        (json!([]), "starts with an operator"),
        (json!(["=", "name"]), "a field and a value"),
        (json!(["~", "name", "a"]), "one of the operators"),
        (json!(["=", "os", 5]), "5 cannot be compared with the field os: it is text"),
    ] {
        let error = list(&filter).unwrap_err().to_string();
        assert!(error.contains(cause), "{filter}: {error}");
    }
}

#[test]
fn limits_are_named() {
    let parentheses = |depth| text(&format!("{}up{}", "(".repeat(depth), ")".repeat(depth)));
    let lists = |depth| list(&(1..depth).fold(json!(["?", "up"]), |inner, _| json!(["&", inner])));
    assert_eq!((parentheses(16), lists(16)), (Ok(true), Ok(true)));
    for (result, limit) in [
        (parentheses(17), "the limit is 16 levels"),
        (lists(17), "the limit is 16 levels"),
        (text(&"not ".repeat(10_000)), "the limit is 16 levels"),
        (text(&"up or ".repeat(20_000)), "the limit is 65536"),
        (text(&format!("os =~ m/{}/", "a".repeat(1025))), "the limit is 1024"),
        (text("os =~ m/(a{1000}){1000}/"), "size limit of 64 KiB"),
        (text(&format!("{}up", "os =* a or ".repeat(65))), "the limit is 64"),
    ] {
        let error = result.unwrap_err().to_string();
        assert!(error.contains(limit) && error.len() < 200, "{error}");
    }
}

/// Returns a random filter in both forms, with its result.
fn random_filter(state: &mut u64, depth: usize) -> (String, Json, bool) {
    *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    let leaf = |text: &str, list, result| (text.to_owned(), list, result);
    match (*state >> 33) % if depth == 0 { 4 } else { 10 } {
        0 => leaf("offline", json!(["?", "offline"]), false),
        1 => leaf("vcpus >= 2", json!([">=", "vcpus", 2]), true),
        2 => leaf("name =~ m/^db/", json!(["=~", "name", "^db"]), false),
        3 => leaf("'ssd' in tags", json!(["=[]", "tags", "ssd"]), true),
        4 | 5 => {
            let (text, list, result) = random_filter(state, depth - 1);
            (format!("not {text}"), json!(["!", list]), !result)
        }
        choice => {
            let (left, right) = (random_filter(state, depth - 1), random_filter(state, depth - 1));
            let (word, sign, result) =
                if choice < 8 { ("and", "&", left.2 && right.2) } else { ("or", "|", left.2 || right.2) };
            (format!("({} {word} {})", left.0, right.0), json!([sign, left.1, right.1]), result)
        }
    }
}

#[test]
fn both_forms_of_a_random_filter_agree() {
    for seed in 0..500 {
        let (as_text, as_list, expected) = random_filter(&mut { seed }, 5);
        assert_eq!((text(&as_text), list(&as_list)), (Ok(expected), Ok(expected)), "seed {seed}: {as_text}");
    }
}
