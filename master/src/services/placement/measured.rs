//! Collects the measured load for the balancer from the nodes' last reports.

use std::collections::HashMap;

use muster_core::{
    model::Cluster,
    placement::{MeasuredLoad, Model},
    text::counted,
};
use uuid::Uuid;

use crate::nodes::{NodeRegistry, load::current_report};

/// The names in one warning.
const NAMES_MAX: usize = 5;

/// Adds the load to a model, and returns warnings about missing measurements.
pub(super) fn weigh(
    model: &mut Model,
    nodes: &NodeRegistry,
    cluster: &Cluster,
    group: Option<&str>,
) -> Result<Vec<String>, String> {
    let missing = model.weigh_load(&collect(nodes, cluster), group)?;
    Ok(warning("node", &missing.nodes).into_iter().chain(warning("instance", &missing.instances)).collect())
}

fn collect(nodes: &NodeRegistry, cluster: &Cluster) -> MeasuredLoad {
    let instances: HashMap<Uuid, _> = cluster.instances.values().map(|it| (it.uuid, it)).collect();
    let mut load = MeasuredLoad::default();
    for node in cluster.nodes.values() {
        let Some(state) = current_report(nodes, node) else { continue };
        load.nodes.extend(state.load.and_then(|it| Some((node.name.to_string(), it.own_millicpus?))));
        load.instances.extend(state.guests.iter().filter_map(|guest| {
            let uuid: Uuid = guest.instance_uuid.parse().ok()?;
            let instance = instances.get(&uuid).filter(|it| it.primary == node.name)?;
            Some((instance.name.to_string(), guest.stats.as_ref()?.load?.demand_millicpus))
        }));
    }
    load
}

fn warning(noun: &str, names: &[String]) -> Option<String> {
    let (shown, others) = names.split_at(names.len().min(NAMES_MAX));
    let (count, more) = (counted(names.len(), noun), if others.is_empty() { "" } else { ", ..." });
    (!names.is_empty()).then(|| {
        format!("no load is measured for {count} ({}{more}); assuming the average", shown.join(", "))
    })
}
