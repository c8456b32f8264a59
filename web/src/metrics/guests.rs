//! The series of each guest. Its name is the label `guest`, because Prometheus uses `instance` for the scraped target.

use std::fmt::Display;

use muster_client::fields::{
    PAUSE_CAUSES, cpu_wait, disk_stats, is_starved, nic_stats, pause_cause, restart_attempts, stats,
};
use muster_proto::v1::{GuestDiskStats, GuestNicStats, InstanceInfo};

use super::{Page, ratio, seconds};

/// The name of a counter of devices, its help text, and its value.
type Counter<T> = (&'static str, &'static str, fn(&T) -> u64);

const DISK_COUNTERS: [Counter<GuestDiskStats>; 4] = [
    ("guest_disk_read_bytes_total", "Data that the guest has read.", |it| it.read_bytes),
    ("guest_disk_written_bytes_total", "Data that the guest has written.", |it| it.written_bytes),
    ("guest_disk_reads_total", "Read requests that have completed.", |it| it.reads),
    ("guest_disk_writes_total", "Write requests that have completed.", |it| it.writes),
];

const NIC_COUNTERS: [Counter<GuestNicStats>; 4] = [
    ("guest_network_receive_bytes_total", "Data that the guest has received.", |it| it.received_bytes),
    ("guest_network_transmit_bytes_total", "Data that the guest has sent.", |it| it.sent_bytes),
    ("guest_network_receive_packets_total", "Packets that the guest has received.", |it| it.received_packets),
    ("guest_network_transmit_packets_total", "Packets that the guest has sent.", |it| it.sent_packets),
];

pub(super) fn add(page: &mut Page, instances: &[InstanceInfo]) {
    of_processes(page, instances);
    of_devices(page, instances);
    let help = "Automatic restarts since the guest last ran for ten minutes.";
    of_guests(page, ["guest_restart_attempts", "gauge", help], instances, |it| Some(restart_attempts(it)));
    page.head("guest_io_error", "gauge", "Whether the guest is paused because a disk is full or failing.");
    for instance in instances.iter().filter(|instance| instance.running.is_some()) {
        for cause in PAUSE_CAUSES {
            let is_cause = u8::from(pause_cause(instance) == Some(cause));
            page.line("guest_io_error", &labels_with(instance, ("cause", cause)), is_cause);
        }
    }
}

fn labels_with<'a>(instance: &'a InstanceInfo, more: (&'a str, &'a str)) -> [(&'a str, &'a str); 3] {
    [("guest", &instance.name), ("node", &instance.primary), more]
}

/// Adds a metric with one line for each instance that has a value.
fn of_guests<T: Display>(
    page: &mut Page,
    [name, kind, help]: [&str; 3],
    instances: &[InstanceInfo],
    value: impl Fn(&InstanceInfo) -> Option<T>,
) {
    page.head(name, kind, help);
    for instance in instances {
        if let Some(value) = value(instance) {
            page.line(name, &[("guest", &instance.name), ("node", &instance.primary)], value);
        }
    }
}

fn of_processes(page: &mut Page, instances: &[InstanceInfo]) {
    let uptime = ["guest_uptime_seconds", "gauge", "Time since the guest's process started on its node."];
    of_guests(page, uptime, instances, |it| Some(seconds(stats(it)?.uptime_ms)));
    let cpu = ["guest_cpu_seconds_total", "counter", "CPU time that the guest's process has used."];
    of_guests(page, cpu, instances, |it| Some(seconds(stats(it)?.cpu_ms)));
    let waited =
        ["guest_cpu_wait_seconds_total", "counter", "Time that the guest's vCPUs have waited for a CPU."];
    of_guests(page, waited, instances, |it| stats(it)?.cpu_wait_ms.map(seconds));
    let wait =
        ["guest_cpu_wait_ratio", "gauge", "Share of time that the average vCPU waited, over a minute."];
    of_guests(page, wait, instances, |it| cpu_wait(it).map(ratio));
    let starved = ["guest_starved", "gauge", "Whether the guest's wait for a CPU has been high for minutes."];
    of_guests(page, starved, instances, |it| cpu_wait(it).map(|_| u8::from(is_starved(it))));
    let resident = ["guest_resident_memory_bytes", "gauge", "Memory of the node that the guest occupies."];
    of_guests(page, resident, instances, |it| Some(stats(it)?.resident_bytes));
    let memory = ["guest_memory_bytes", "gauge", "Memory with which the guest was started."];
    of_guests(page, memory, instances, |it| Some(it.running.as_ref()?.memory_mib.saturating_mul(super::MIB)));
    let vcpus = ["guest_vcpus", "gauge", "Number of vCPUs with which the guest was started."];
    of_guests(page, vcpus, instances, |it| Some(it.running.as_ref()?.vcpus));
}

fn of_devices(page: &mut Page, instances: &[InstanceInfo]) {
    for (name, help, value) in DISK_COUNTERS {
        page.head(name, "counter", help);
        for instance in instances {
            for (index, disk) in disk_stats(instance) {
                page.line(name, &labels_with(instance, ("disk", &instance.disks[index].name)), value(disk));
            }
        }
    }
    for (name, help, value) in NIC_COUNTERS {
        page.head(name, "counter", help);
        for instance in instances {
            for (index, nic) in nic_stats(instance) {
                let label = instance.nics[index].name.clone().unwrap_or_else(|| index.to_string());
                page.line(name, &labels_with(instance, ("nic", &label)), value(nic));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use muster_proto::v1::{GuestIoError, RestartInfo, RunningGuest};

    use super::*;

    #[test]
    fn a_paused_guest_has_its_cause_and_a_stopped_one_only_its_restarts() {
        let instance =
            |name: &str| InstanceInfo { name: name.into(), primary: "n1".into(), ..Default::default() };
        let io_error = Some(GuestIoError { no_space: true, ..GuestIoError::default() });
        let instances = [
            InstanceInfo {
                running: Some(RunningGuest { io_error, ..Default::default() }),
                ..instance("full")
            },
            InstanceInfo {
                restart: Some(RestartInfo { attempts: 6, ..Default::default() }),
                ..instance("down")
            },
        ];
        let mut page = Page::default();
        add(&mut page, &instances);
        let lines = |part| page.0.lines().filter(|line| line.contains(part)).collect::<Vec<_>>();
        let causes = [
            r#"muster_guest_io_error{guest="full",node="n1",cause="no_space"} 1"#,
            r#"muster_guest_io_error{guest="full",node="n1",cause="io_error"} 0"#,
        ];
        assert_eq!(lines("cause="), causes);
        assert_eq!(lines("\"down\""), [r#"muster_guest_restart_attempts{guest="down",node="n1"} 6"#]);
    }
}
