//! The measured load of nodes and guests, and its fields. Only the master decides what is starvation.

use muster_proto::v1::{GuestLoad, InstanceInfo, NodeInfo, NodeLoad, Stall};
use serde_json::json;

use super::{Field, Kind, instance::is_unreported, stats};

/// A resource's name in metrics, its name in text, and its pressure.
pub type Pressure = (&'static str, &'static str, fn(NodeLoad) -> Option<Stall>);

pub const PRESSURES: [Pressure; 3] = [
    ("cpu", "CPU", |it| it.cpu_pressure),
    ("memory", "memory", |it| it.memory_pressure),
    ("io", "I/O", |it| it.io_pressure),
];

/// Rounds thousandths to a percentage.
pub fn percent(permille: u32) -> u32 {
    permille.saturating_add(5) / 10
}

/// Returns a node's load average of one minute.
pub fn load_average(node: &NodeInfo) -> Option<f64> {
    Some(f64::from(node.load?.load_average_milli?) / 1000.0)
}

fn guest_load(instance: &InstanceInfo) -> Option<GuestLoad> {
    stats(instance)?.load
}

/// Returns a guest's CPU use, in thousandths of its vCPUs.
pub fn cpu_use(instance: &InstanceInfo) -> Option<u32> {
    guest_load(instance)?.used_millicpus.checked_div(instance.running.as_ref()?.vcpus)
}

/// Returns the time that a guest's vCPUs wait for a CPU, in thousandths.
pub fn cpu_wait(instance: &InstanceInfo) -> Option<u32> {
    Some(guest_load(instance)?.cpu_wait?.permille)
}

/// Whether the master finds a guest starved of CPU time.
pub fn is_starved(instance: &InstanceInfo) -> bool {
    guest_load(instance).is_some_and(|load| load.starved)
}

fn share<T: 'static>(name: &str, title: &str, about: &str, permille: fn(&T) -> Option<u32>) -> Field<T> {
    Field::new(name, title, Kind::Number, about, move |it| json!(permille(it).map(percent)))
}

pub(super) fn instance_fields() -> [Field; 3] {
    let lacks_wait = |it: &InstanceInfo| is_unreported(it) || (stats(it).is_some() && cpu_wait(it).is_none());
    [
        share("cpu_use", "CPU_use", "CPU use over a minute, in percent of its vCPUs", cpu_use)
            .unknown_if(|it| is_unreported(it) || (stats(it).is_some() && cpu_use(it).is_none())),
        share("cpu_wait", "CPU_wait", "Percentage of time that its vCPUs wait for a CPU", cpu_wait)
            .unknown_if(lacks_wait),
        Field::new("starved", "Starved", Kind::Bool, "Whether that wait has been high for minutes", |it| {
            json!(cpu_wait(it).map(|_| is_starved(it)))
        })
        .unknown_if(lacks_wait),
    ]
}

fn node_cpu_use(node: &NodeInfo) -> Option<u32> {
    node.load?.cpu_permille
}

fn pressure<const INDEX: usize>(node: &NodeInfo) -> Option<u32> {
    Some(PRESSURES[INDEX].2(node.load?)?.permille)
}

fn pressure_field<const INDEX: usize>(title: &str) -> Field<NodeInfo> {
    let (name, resource, _) = PRESSURES[INDEX];
    let about = format!("Percentage of time in which tasks wait for {resource}");
    share(&format!("{name}_pressure"), title, &about, pressure::<INDEX>)
        .unknown_if(|node| pressure::<INDEX>(node).is_none())
}

pub(super) fn node_fields() -> Vec<Field<NodeInfo>> {
    let is_overloaded = |node: &NodeInfo| json!(node.load.map(|_| !node.starvation.is_empty()));
    vec![
        share("cpu_use", "CPUUse", "CPU use over a minute, in percent of its CPUs", node_cpu_use)
            .unknown_if(|node| node_cpu_use(node).is_none()),
        Field::new("load", "Load", Kind::Other, "Load average of one minute", |node| {
            json!(load_average(node))
        })
        .unknown_if(|node| load_average(node).is_none()),
        pressure_field::<0>("CPUPressure"),
        pressure_field::<1>("MemPressure"),
        pressure_field::<2>("IOPressure"),
        Field::new(
            "overloaded",
            "Overloaded",
            Kind::Bool,
            "Whether it has lacked a resource for minutes",
            is_overloaded,
        )
        .unknown_if(|node| node.load.is_none()),
    ]
}
