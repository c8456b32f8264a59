//! The firewall's verdict on a connection, in words.

use muster_proto::v1::{ConnectionEnd, ConnectionVerdict};

pub fn headline(verdict: &ConnectionVerdict) -> String {
    let [source, destination] = [&verdict.source, &verdict.destination].map(|end| match end {
        Some(ConnectionEnd { instance: Some(name), address, .. }) => format!("{name} ({address})"),
        Some(ConnectionEnd { address, .. }) => address.clone(),
        None => String::new(),
    });
    let outcome = if verdict.passes { "passes" } else { "is dropped" };
    format!("{} from {source} to {destination} {outcome}", verdict.service)
}

/// Returns a line for each tier of each end.
pub fn reasons(verdict: &ConnectionVerdict) -> Vec<String> {
    let mut lines = Vec::new();
    for (way, end) in [("out of", &verdict.source), ("into", &verdict.destination)] {
        let Some(end) = end else { continue };
        let Some(name) = &end.instance else {
            lines.push(format!(
                "{way} {}: not checked, because it is no instance that you can see",
                end.address
            ));
            continue;
        };
        let place = format!("{way} {name}, NIC {}", end.nic);
        if end.verdicts.is_empty() {
            lines.push(format!("{place}: allowed, because no security group filters it"));
        }
        for tier in &end.verdicts {
            lines.push(match tier.group.as_ref().zip(tier.rule.as_ref()) {
                Some((group, rule)) => format!("{place}: allowed by {group}: {rule}"),
                None => format!(
                    "{place}: no rule of the {}'s groups allows it ({})",
                    tier.tier,
                    tier.groups.join(", ")
                ),
            });
        }
    }
    lines
}
