//! Collects the reports of guest agents from the nodes. The nodes have validated them, but a node is not trusted either.

use std::{collections::BTreeMap, net::IpAddr};

use futures::future::join_all;
use muster_core::{model::Instance, names::NodeName};
use muster_proto::v1::{AgentReport, GuestInterface};
use uuid::Uuid;

use crate::{leader::guests::guest_reports::printable, nodes::NodeRegistry};

/// The limits that node.proto states.
const INTERFACES_MAX: usize = 32;
const ADDRESSES_MAX: usize = 16;
const NAME_CHARS_MAX: usize = 64;
/// An InfiniBand address has 20 bytes.
const MAC_CHARS_MAX: usize = 59;
const PROBLEM_CHARS_MAX: usize = 200;

/// Asks the primary nodes of instances in parallel, and returns the reports by instance. A node's failure becomes the
/// problem of each of its guests.
pub(super) async fn ask(nodes: &NodeRegistry, instances: &[&Instance]) -> BTreeMap<Uuid, AgentReport> {
    let mut by_node: BTreeMap<&NodeName, Vec<Uuid>> = BTreeMap::new();
    for instance in instances {
        by_node.entry(&instance.primary).or_default().push(instance.uuid);
    }
    let asked = by_node.into_iter().map(|(node, mut uuids)| async move {
        // A request may name an instance many times.
        uuids.sort_unstable();
        uuids.dedup();
        let mut answer = async { nodes.node(node)?.ask_agents(&uuids).await }.await;
        let reports = uuids.into_iter().filter_map(|uuid| {
            let report = match &mut answer {
                Ok(answer) => answer.reports.remove(&uuid.to_string())?,
                Err(error) => AgentReport {
                    interfaces: Vec::new(),
                    problem: Some(format!("cannot ask {node}: {error}")),
                },
            };
            Some((uuid, bounded(report)))
        });
        reports.collect::<Vec<_>>()
    });
    join_all(asked).await.into_iter().flatten().collect()
}

fn bounded(report: AgentReport) -> AgentReport {
    let interface = |interface: GuestInterface| {
        let is_mac = interface.mac.len() <= MAC_CHARS_MAX
            && interface.mac.chars().all(|c| c.is_ascii_hexdigit() || c == ':');
        GuestInterface {
            name: printable(&interface.name, NAME_CHARS_MAX),
            mac: if is_mac { interface.mac } else { String::new() },
            addresses: interface.addresses.iter().filter_map(|it| address(it)).take(ADDRESSES_MAX).collect(),
        }
    };
    AgentReport {
        interfaces: report.interfaces.into_iter().take(INTERFACES_MAX).map(interface).collect(),
        problem: report.problem.map(|problem| printable(&problem, PROBLEM_CHARS_MAX)),
    }
}

/// Returns the canonical form of a valid `ADDRESS/PREFIX`.
fn address(text: &str) -> Option<String> {
    let (ip, prefix) = text.split_once('/')?;
    let (ip, prefix): (IpAddr, u8) = (ip.parse().ok()?, prefix.parse().ok()?);
    (prefix <= if ip.is_ipv4() { 32 } else { 128 }).then(|| format!("{ip}/{prefix}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_cut_to_the_limits_and_loses_invalid_values() {
        let mut addresses =
            ["192.0.2.1/33", "x/8", "192.0.2.1", "2001:DB8::1/064"].map(String::from).to_vec();
        addresses.resize(100, "192.0.2.1/24".to_owned());
        let interface =
            GuestInterface { name: "\u{1b}e\u{202e}".repeat(100), mac: "aa:\n".into(), addresses };
        let report =
            bounded(AgentReport { interfaces: vec![interface; 100], problem: Some("x\r".repeat(999)) });
        let first = &report.interfaces[0];
        assert_eq!((report.interfaces.len(), first.addresses.len()), (32, 16));
        assert_eq!((first.name.clone(), first.mac.as_str()), ("e".repeat(64), ""));
        assert_eq!(first.addresses[..2], ["2001:db8::1/64", "192.0.2.1/24"]);
        assert_eq!(report.problem, Some("x".repeat(200)));
    }
}
