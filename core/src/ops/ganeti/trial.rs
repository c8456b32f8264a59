//! Tries a whole move in memory, so that `gnt import ganeti check` applies the very rules of the import's operations.

use super::{cluster::GanetiClusterImport, import::GanetiInstanceImport};
use crate::{
    ganeti::{GanetiConfig, SourceCluster, SourceInstance, Verdict},
    hypervisor::HypervisorKind,
    model::{Cluster, Node},
    ops::{CheckInput, Op, Plan, Refusal, SubmitContext, examples},
};

/// Adds to each instance's assessment why its import would be refused, by a new cluster that all of Ganeti's nodes have joined.
pub fn try_import(config: &GanetiConfig, source: &SourceCluster, instances: &mut [SourceInstance]) {
    let moving = with_settings(joined(config, source), source);
    for instance in instances.iter_mut().filter(|it| it.assessment.verdict() != Verdict::Refused) {
        let cluster = match &moving {
            Ok(cluster) => cluster,
            Err(why) => {
                let reason = format!("the cluster's settings cannot be imported: {why}");
                instance.assessment.add(Verdict::Refused, reason, "change them in Ganeti");
                continue;
            }
        };
        let refusal = |live| {
            let (name, found) = (instance.record.name.clone(), Some(Box::new(instance.clone())));
            plan(cluster, GanetiInstanceImport { instance: name, live, shutdown_timeout_s: None, found })
                .err()
        };
        if let Some(why) = refusal(false) {
            instance.assessment.add(Verdict::Refused, why.message, "change that in Ganeti before the move");
        } else if let Some(why) =
            (instance.assessment.verdict() == Verdict::Live).then(|| refusal(true)).flatten()
        {
            instance.assessment.add(Verdict::Reboot, why.message, "import it with a reboot");
        }
    }
}

fn plan(cluster: &Cluster, op: impl Into<Op>) -> Result<Plan, Refusal> {
    let context = SubmitContext { now_ms: u64::MAX, ..SubmitContext::default() };
    op.into().plan(CheckInput {
        cluster,
        context: &context,
        local: &cluster.master,
        undone: &[],
        hosts: None,
    })
}

/// Returns an empty cluster with the nodes of Ganeti.
fn joined(config: &GanetiConfig, source: &SourceCluster) -> Cluster {
    let new = examples::new_cluster();
    let node = |(name, ip): (&crate::names::NodeName, _)| {
        (
            name.clone(),
            Node { name: name.clone(), primary_ip: ip, secondary_ip: ip, ..new.nodes[&new.master].clone() },
        )
    };
    let nodes = config.node_addresses().map(node).collect();
    Cluster { hypervisor: HypervisorKind::Qemu, master: source.master.clone(), nodes, ..new }
}

fn with_settings(cluster: Cluster, source: &SourceCluster) -> Result<Cluster, Refusal> {
    let edits =
        plan(&cluster, GanetiClusterImport { node: None, found: Some(Box::new(source.clone())) })?.edits;
    let mut slot = Some(cluster);
    edits.into_iter().for_each(|edit| edit.apply(&mut slot));
    Ok(slot.expect("an import does not destroy the cluster"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::ganeti::sample;

    /// Changes the sample and the NIC of `file1`. Returns the cluster, and the refused instances with their reasons.
    fn refused(change: impl Fn(&mut Value, &mut Value)) -> (SourceCluster, Vec<String>) {
        let mut json = sample::config("/srv");
        let id = json["instances"]
            .as_object()
            .unwrap()
            .iter()
            .find(|(_, it)| it["name"] == "file1")
            .unwrap()
            .0
            .clone();
        let mut nic = json["instances"][&id]["nics"][0].take();
        change(&mut json, &mut nic);
        json["instances"][&id]["nics"][0] = nic;
        let config = GanetiConfig::parse(json.to_string().as_bytes()).unwrap();
        let (source, mut instances) = (config.cluster(), config.instances());
        try_import(&config, &source, &mut instances);
        let line = |it: &SourceInstance| {
            Some(format!("{}: {}", it.record.name, it.assessment.against(Verdict::Reboot)?))
        };
        (source, instances.iter().filter_map(line).collect())
    }

    #[test]
    fn what_the_import_would_refuse_is_refused() {
        const LAST: &str = "ffffffff-ffff-ffff-ffff-ffffffffffff";
        assert_eq!(refused(|_, _| ()).1, [""; 0]);
        let check = |change: &dyn Fn(&mut Value, &mut Value), count: usize, part: &str| {
            let found = refused(change).1;
            assert!(found.len() == count && found.iter().all(|it| it.contains(part)), "{part}: {found:?}");
        };
        let second_network = |subnet: &'static str| {
            move |json: &mut Value, nic: &mut Value| {
                json["networks"][LAST] = json!({ "name": "blue", "network": subnet });
                (nic["network"], nic["ip"]) = (json!(LAST), Value::Null);
            }
        };
        check(&second_network("10.77.0.0/24"), 1, "of network old overlap");
        check(&second_network("10.78.0.0/24"), 1, "not connected");
        check(&|_, nic| nic["ip"] = json!("10.77.0.3"), 2, "10.77.0.3 is reserved for the Ganeti instance");
        check(&|_, nic| nic["ip"] = json!("192.0.2.3"), 1, "node node3 already has the address");
        check(&|_, nic| nic["nicparams"]["link"] = json!("br8"), 1, "but would get mode=bridged,link=br7");
    }

    #[test]
    fn an_imported_network_is_one_that_can_be_modified() {
        for (gateway6, kept) in [("fe80::1", true), ("2001:db8:9::1", false)] {
            let (source, found) = refused(|json, _| {
                let network = json["networks"].as_object_mut().unwrap().values_mut().next().unwrap();
                (network["network6"], network["gateway6"]) = (json!("2001:db8::/64"), json!(gateway6));
            });
            assert_eq!((source.networks[0].gateway6.is_some(), found.len()), (kept, 0));
            assert_eq!(source.notes.0.iter().any(|it| it.reason.contains(gateway6)), !kept);
        }
    }
}
