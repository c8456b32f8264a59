//! Grouping of similar problems, so that text output has one line for each cause.

use std::collections::BTreeMap;

/// Groups items by key. Groups are in order of first appearance, and none is empty.
pub fn by_key<K: Ord + Clone, T>(items: impl IntoIterator<Item = (K, T)>) -> Vec<(K, Vec<T>)> {
    let mut positions: BTreeMap<K, usize> = BTreeMap::new();
    let mut groups: Vec<(K, Vec<T>)> = Vec::new();
    for (key, item) in items {
        let position = *positions.entry(key.clone()).or_insert(groups.len());
        if position == groups.len() {
            groups.push((key, Vec::new()));
        }
        groups[position].1.push(item);
    }
    groups
}

/// Removes repeated names, keeping the order.
pub fn distinct<'a>(names: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    by_key(names.into_iter().map(|name| (name, ()))).into_iter().map(|(name, _)| name).collect()
}

/// Turns pairs of a subject and a cause into one line for each cause: `node1, node2: connection refused`.
pub fn by_cause(problems: impl IntoIterator<Item = (String, String)>) -> Vec<String> {
    let groups = by_key(problems.into_iter().map(|(subject, cause)| (cause, subject)));
    let line = |(cause, subjects): (String, Vec<String>)| {
        format!("{}: {cause}", distinct(subjects.iter().map(String::as_str)).join(", "))
    };
    groups.into_iter().map(line).collect()
}

/// Replaces a name with a placeholder, so that messages which differ only in their subject compare equal.
///
/// Longer names that contain it are left alone: `web1` matches neither `web10` nor `web1.example.org`.
pub fn masked(text: &str, name: &str, placeholder: &str) -> String {
    if name.is_empty() {
        return text.to_owned();
    }
    let is_in_name = |c: char| c.is_alphanumeric() || c == '-' || c == '_';
    let (mut result, mut copied) = (String::new(), 0);
    for (start, _) in text.match_indices(name) {
        let end = start + name.len();
        let after = &text[end..];
        let is_part = text[..start].ends_with(|c: char| is_in_name(c) || c == '.')
            || after.strip_prefix('.').unwrap_or(after).starts_with(is_in_name);
        if !is_part {
            result.push_str(&text[copied..start]);
            result.push_str(placeholder);
            copied = end;
        }
    }
    result.push_str(&text[copied..]);
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_gets_one_line_in_order_of_appearance() {
        let problems =
            [("node3", "timeout"), ("node1", "refused"), ("node2", "timeout"), ("node3", "timeout")];
        let lines = by_cause(problems.map(|(node, cause)| (node.to_owned(), cause.to_owned())));
        assert_eq!(lines, ["node3, node2: timeout", "node1: refused"]);
        assert!(by_cause(Vec::new()).is_empty());
    }

    #[test]
    fn only_whole_names_are_masked() {
        for (text, expected) in [
            ("web1", "X"),
            ("no instance \"web1\"; start web1.", "no instance \"X\"; start X."),
            ("web10, myweb1, web1-old", "web10, myweb1, web1-old"),
            ("web1.example.org, old.web1", "web1.example.org, old.web1"),
        ] {
            assert_eq!(masked(text, "web1", "X"), expected);
        }
        assert_eq!(masked("a b", "", "X"), "a b");
    }
}
