//! Tests of the model, mostly on clusters in the text format.

mod balancing;
mod cpus;
mod formats;
mod measured;
mod rules;

use super::{Model, text};

/// Builds a cluster of one group from `NAME MEMORY [TAGS]` for each node, `NAME MEMORY PRIMARY[:SECONDARY] [TAGS]` for each
/// instance, and cluster tags. A node has 1,000 MiB of disk space and 8 vCPUs; an instance takes 10 MiB and one. A primary
/// that ends in `*` means shared storage, and a node's name that ends in `!` that it is offline.
fn model(nodes: &[&str], instances: &[&str], tags: &[&str]) -> Model {
    let words = |line: &&str| -> [String; 4] {
        let mut words = line.split(' ').map(str::to_owned);
        std::array::from_fn(|_| words.next().unwrap_or_default())
    };
    let instances: Vec<[String; 4]> = instances.iter().map(words).collect();
    let mut text = "default|uuid|preferred||\n\n".to_owned();
    for [name, memory, tags, _] in nodes.iter().map(words) {
        let (role, name) = (if name.ends_with('!') { 'Y' } else { 'N' }, name.trim_end_matches('!'));
        let (mut free, mut disk) = (memory.parse::<i64>().unwrap(), 1000);
        for [_, memory, at, _] in &instances {
            free -= if at.split([':', '*']).next() == Some(name) { memory.parse().unwrap() } else { 0 };
            disk -= if at.split(':').any(|node| node == name) { 10 } else { 0 };
        }
        text += &format!("{name}|{memory}|0|{free}|1000|{disk}|2|{role}|uuid|1|{tags}|N|0|0|1.0\n");
    }
    text += "\n";
    for [name, memory, at, tags] in &instances {
        let (primary, secondary, template) = match (at.split_once(':'), at.strip_suffix('*')) {
            (Some((primary, secondary)), _) => (primary, secondary, "drbd"),
            (None, Some(primary)) => (primary, "", "sharedfile"),
            (None, None) => (at.as_str(), "", "file"),
        };
        text += &format!("{name}|{memory}|10|1|running|Y|{primary}|{secondary}|{template}|{tags}|0|-|N\n");
    }
    text::read(&format!("{text}\n{}\n", tags.join("\n"))).unwrap()
}

/// Builds a lopsided cluster of five nodes, with mirrored, shared and local instances and an exclusion tag.
fn random_model(seed: u64) -> Model {
    let mut state = seed;
    let mut below = |bound: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % bound
    };
    let instance = |index| {
        let primary = below(4).min(below(4));
        let at = match below(5) {
            0 => format!("n{primary}"),
            1 | 2 => format!("n{primary}*"),
            _ => format!("n{primary}:n{}", (primary + 1 + below(3)) % 4),
        };
        let tag = if index < 4 { format!("service:{}", index / 2) } else { String::new() };
        format!("i{index} {} {at} {tag}", 10 << below(4))
    };
    let instances: Vec<String> = (0..14).map(instance).collect();
    let nodes = ["n0 500", "n1 300", "n2 300", "n3 200", "n4 400"];
    model(&nodes, &Vec::from_iter(instances.iter().map(String::as_str)), &["htools:iextags:service"])
}
