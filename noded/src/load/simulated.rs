//! The load in a cluster with the fake hypervisor: idle, unless the table `[load]` of the fault file says otherwise.
//! `docs/monitoring/load.md` lists its keys.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use muster_core::starvation::Threshold;
use muster_proto::v1;
use serde::Deserialize;

use super::meter::{PRESSURES, thousandths};
use crate::hypervisor::GuestReport;

/// An injected load. Shares are percentages.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct InjectedLoad {
    /// The host's own use, to which that of the guests is added.
    cpu: u8,
    load_average: f64,
    cpu_pressure: u8,
    memory_pressure: u8,
    io_pressure: u8,
    no_psi: bool,
    /// How long all of this has lasted.
    for_s: u32,
    /// By name, or `*` for all others. The rest have no counters.
    guests: BTreeMap<String, InjectedGuest>,
}

#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct InjectedGuest {
    cpu: u8,
    wait: u8,
}

/// Returns a percentage of a number, in thousandths.
fn share(percent: u8, of: u32) -> u32 {
    (u32::from(percent) * 10).saturating_mul(of)
}

impl InjectedLoad {
    fn stall(&self, percent: u8, threshold: Threshold) -> v1::Stall {
        let permille = share(percent, 1);
        v1::Stall { permille, high_s: if threshold.is_high(permille, 0) { self.for_s } else { 0 } }
    }

    fn of_guest(&self, guest: &GuestReport) -> Option<InjectedGuest> {
        let spec = guest.spec.as_ref().filter(|_| guest.is_up())?;
        self.guests.get(spec.name.as_str()).or(self.guests.get("*")).copied()
    }

    /// Returns a guest's counters after a further interval of this load.
    fn advance(&self, guest: &GuestReport, stats: &v1::GuestStats, ms: u64) -> Option<v1::GuestStats> {
        let InjectedGuest { cpu, wait } = self.of_guest(guest)?;
        let (used, waited) = (share(cpu, guest.vcpus), share(wait, guest.vcpus));
        Some(v1::GuestStats {
            uptime_ms: stats.uptime_ms + ms,
            sampled_uptime_ms: stats.uptime_ms + ms,
            cpu_ms: stats.cpu_ms + ms * u64::from(used) / 1000,
            cpu_wait_ms: Some(stats.cpu_wait_ms() + ms * u64::from(waited) / 1000),
            vcpu_threads: guest.vcpus,
            resident_bytes: guest.memory_mib << 20,
            load: Some(v1::GuestLoad {
                used_millicpus: used,
                demand_millicpus: used.saturating_add(waited),
                cpu_wait: Some(self.stall(wait, Threshold::CPU_WAIT)),
                starved: false,
            }),
            ..v1::GuestStats::default()
        })
    }
}

/// The counters of simulated guests by the instance's UUID, with the time of their last report.
#[derive(Default)]
pub(crate) struct Simulation(BTreeMap<String, (Instant, v1::GuestStats)>);

impl Simulation {
    /// Adds an injected load to a report.
    pub(crate) fn report(
        &mut self,
        load: &InjectedLoad,
        list_guests: impl FnOnce() -> Vec<GuestReport>,
        state: &mut v1::NodeState,
    ) {
        let (now, mut earlier) = (Instant::now(), std::mem::take(&mut self.0));
        for guest in if load.guests.is_empty() { Vec::new() } else { list_guests() } {
            let uuid = guest.instance.to_string();
            let (then, stats) = earlier.remove(&uuid).unwrap_or((now, v1::GuestStats::default()));
            // In steps of 100 ms, so that every percentage is a whole number of milliseconds.
            let ms = u64::try_from((now - then).as_millis() / 100 * 100).unwrap_or_default();
            let sampled = then + Duration::from_millis(ms);
            self.0.extend(load.advance(&guest, &stats, ms).map(|stats| (uuid, (sampled, stats))));
        }
        for guest in &mut state.guests {
            guest.stats = self.0.get(&guest.instance_uuid).map(|(_, stats)| stats.clone());
        }
        let own = share(load.cpu, state.cpus);
        let guests = self.0.values().filter_map(|(_, stats)| Some(stats.load?.used_millicpus));
        let percents = [load.cpu_pressure, load.memory_pressure, load.io_pressure];
        let [cpu_pressure, memory_pressure, io_pressure] = std::array::from_fn(|index| {
            (!load.no_psi).then(|| load.stall(percents[index], PRESSURES[index]))
        });
        state.load = Some(v1::NodeLoad {
            cpu_permille: Some((guests.fold(own, u32::saturating_add) / state.cpus.max(1)).min(1000)),
            load_average_milli: Some(thousandths(load.load_average)),
            cpu_pressure,
            memory_pressure,
            io_pressure,
            own_millicpus: Some(own),
            simulated: true,
        });
    }
}
