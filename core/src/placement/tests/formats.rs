//! Ganeti's text format, and the responses of allocators.

use super::random_model;
use crate::placement::{iallocator::parse_response, text};

#[test]
fn a_written_cluster_reads_back_also_as_windows_saves_it() {
    let written = text::write(&random_model(3));
    for saved in [written.clone(), written.replace('\n', "\r\n"), written.trim_end().to_owned()] {
        assert_eq!(text::write(&text::read(&saved).unwrap()), written);
    }
}

#[test]
fn an_error_names_the_line_and_the_value() {
    let head = "default|uuid|preferred||\n\na|100|0|100|100|100|2|M|uuid\n";
    for (rest, expected) in [
        ("b|100|0\n", "line 4: a node needs at least 9 columns"),
        ("a|100|0|100|100|100|2|N|uuid\n", "line 4: node a is listed twice"),
        ("b|1e99|0|100|100|100|2|N|uuid\n", "line 4: invalid memory 1e99"),
        ("b|100|0|100|100|100|2|N|other\n", "line 4: invalid group other"),
        ("\ni|1|1|1|running|Y|z||file|\n", "line 5: invalid node z"),
        ("\ni|1|1|1|running|Y|a|a|drbd|\n", "line 5: instance i has a as both"),
        ("\ni|1|1|1|running|Y|a||tape|\n", "line 5: invalid disk template tape"),
    ] {
        let error = text::read(&format!("{head}{rest}")).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
    assert!(text::read("").unwrap_err().why.starts_with("no nodes found"));
}

#[test]
fn an_allocator_answers_with_nodes_or_a_reason() {
    let read = |text: &str| {
        parse_response(text.as_bytes()).map(|nodes| Vec::from_iter(nodes.iter().map(ToString::to_string)))
    };
    assert_eq!(read(r#"{"success": true, "info": "", "result": ["a", "b"]}"#).unwrap(), ["a", "b"]);
    assert_eq!(read(r#"{"success": true, "nodes": "a"}"#).unwrap(), ["a"]);
    assert_eq!(
        read(r#"{"success": false, "info": "full", "result": []}"#).unwrap_err(),
        "found no place: full"
    );
    for bad in ["", "[]", r#"{"success": true, "result": [1]}"#, r#"{"success": true, "result": ["../a"]}"#] {
        assert!(read(bad).unwrap_err().starts_with("gave an invalid response"), "{bad}");
    }
}
