//! Writes long lists of host names compactly, in the range notation of Slurm and ClusterShell: `node[1-40,42]`.

use std::collections::{BTreeMap, BTreeSet};

/// Fewer names than this are not written as a range.
const RANGE_MIN: usize = 4;

/// The text around the last number of a name's first label, and that number's width if it is padded with zeros.
type Pattern<'a> = (&'a str, &'a str, usize);

fn split(name: &str) -> Option<(Pattern<'_>, u64)> {
    let label = name.split('.').next()?;
    let end = label.rfind(|c: char| c.is_ascii_digit())? + 1;
    let start = label[..end].trim_end_matches(|c: char| c.is_ascii_digit()).len();
    let digits = &name[start..end];
    let width = if digits.len() > 1 && digits.starts_with('0') { digits.len() } else { 0 };
    Some(((&name[..start], &name[end..], width), digits.parse().ok()?))
}

/// Joins names with commas. Four or more that differ only in a number are written as ranges, and no name is left out.
pub fn name_ranges<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names: Vec<&str> = names.into_iter().collect();
    let mut numbers: BTreeMap<Pattern<'_>, BTreeSet<u64>> = BTreeMap::new();
    for (pattern, number) in names.iter().filter_map(|name| split(name)) {
        numbers.entry(pattern).or_default().insert(number);
    }
    let mut written = BTreeSet::new();
    let part = |name: &&'a str| match split(name) {
        Some((pattern, _)) if numbers[&pattern].len() >= RANGE_MIN => {
            let (before, after, width) = pattern;
            written.insert(pattern).then(|| format!("{before}[{}]{after}", ranges(&numbers[&pattern], width)))
        }
        Some(_) | None => Some((*name).to_owned()),
    };
    names.iter().filter_map(part).collect::<Vec<_>>().join(", ")
}

fn ranges(numbers: &BTreeSet<u64>, width: usize) -> String {
    let numbers: Vec<u64> = numbers.iter().copied().collect();
    let range = |run: &[u64]| match run {
        [first, .., last] => format!("{first:0width$}-{last:0width$}"),
        _ => format!("{:0width$}", run[0]),
    };
    numbers.chunk_by(|a, b| a + 1 == *b).map(range).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbered_names_become_ranges() {
        for (names, expected) in [
            ("", ""),
            ("node3 node1 node2", "node3, node1, node2"),
            ("node1 node10 node2 node3 gw node5", "node[1-3,5,10], gw"),
            (
                "r1n01.dc2.org r1n02.dc2.org r1n04.dc2.org r1n05.dc2.org r2n01.dc2.org",
                "r1n[01-02,04-05].dc2.org, r2n01.dc2.org",
            ),
            ("n0 n1 n2 n3 n01", "n[0-3], n01"),
            ("n99999999999999999999999 a.b1", "n99999999999999999999999, a.b1"),
        ] {
            assert_eq!(name_ranges(names.split_whitespace()), expected);
        }
    }
}
