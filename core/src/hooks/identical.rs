//! Finds script results that are identical on many nodes, so that they are stored and shown once (hook rule X10).

use std::collections::BTreeMap;

use super::{Captured, ScriptResult};

/// The smallest number of identical results that are shown as one. Fewer read better one by one.
pub const GROUP_MIN: usize = 4;

/// The parts of a result that must be equal: everything but the run time and the paths of the output files.
type Key<'a> = (&'a str, String, &'a [String], [(&'a [u8], &'a [u8], u64); 2]);

fn key(script: &ScriptResult) -> Key<'_> {
    fn content(stream: &Captured) -> (&[u8], &[u8], u64) {
        (&stream.head, &stream.tail, stream.total_bytes)
    }
    (&script.name, script.outcome.text(), &script.notes, [content(&script.stdout), content(&script.stderr)])
}

/// Partitions results, each given with its node, into groups of indexes in the order of their first members. A group has
/// one member or at least [`GROUP_MIN`]. Its first member has the output.
pub fn group_identical(results: &[(&str, &ScriptResult)]) -> Vec<Vec<usize>> {
    let originals = results.iter().filter(|(_, script)| script.same_as.is_none());
    let originals: BTreeMap<(&str, &str), &ScriptResult> =
        originals.map(|(node, script)| ((*node, script.name.as_str()), *script)).collect();
    let mut groups: BTreeMap<Key<'_>, Vec<usize>> = BTreeMap::new();
    for (index, (_, script)) in results.iter().enumerate() {
        let original = script.same_as.as_ref().and_then(|node| originals.get(&(node.as_str(), &script.name)));
        groups.entry(key(original.unwrap_or(script))).or_default().push(index);
    }
    let split = |group: Vec<usize>| match group.len() {
        GROUP_MIN.. => vec![group],
        _ => group.into_iter().map(|index| vec![index]).collect(),
    };
    let mut groups: Vec<Vec<usize>> = groups.into_values().flat_map(split).collect();
    groups.sort();
    groups
}
