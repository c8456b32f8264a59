//! Turns the guests' counters into rates: the current ones for lists, and samples for the graphs.

use std::{
    array,
    collections::HashMap,
    time::{Duration, Instant},
};

use muster_client::fields;
use muster_host::{lock, wall_clock_ms};
use muster_proto::v1::InstanceInfo;

use crate::graphs::{self, OBJECTS_MAX, Sample, Values};

/// A rate over a longer time would hide a gap in the data, and an older one is not current.
const INTERVAL_MAX: Duration = Duration::from_secs(90);

/// A measured quantity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Metric {
    /// The sum of the next two. By its use alone, a starved guest would look idle.
    Cpu,
    /// Thousandths of the guest's vCPUs.
    CpuUsed,
    CpuWait,
    /// Resident bytes.
    Memory,
    /// Bytes per second, like those below.
    DiskRead,
    DiskWritten,
    Received,
    Sent,
}

impl Metric {
    pub(crate) fn of(self, [cpu, wait, memory_mib, read, written, received, sent]: Values) -> Option<u64> {
        match self {
            Metric::Cpu => Some(cpu?.saturating_add(wait.unwrap_or(0))),
            Metric::CpuUsed => cpu,
            Metric::CpuWait => wait,
            Metric::Memory => Some(memory_mib? << 20),
            Metric::DiskRead => read,
            Metric::DiskWritten => written,
            Metric::Received => received,
            Metric::Sent => sent,
        }
    }
}

/// One reading of a guest's counters.
#[derive(Clone, Copy)]
struct Counters {
    uptime_ms: u64,
    cpu_ms: u64,
    /// Of the average vCPU thread.
    wait_ms: Option<u64>,
    vcpus: u32,
    resident_bytes: u64,
    /// Read, written, received and sent.
    bytes: [u64; 4],
    /// The number of devices in those sums.
    devices: [usize; 2],
}

impl Counters {
    fn of(instance: &InstanceInfo) -> Option<Self> {
        let stats = fields::stats(instance)?;
        let disks = stats.disks.iter().map(|disk| [disk.read_bytes, disk.written_bytes, 0, 0]);
        let nics = stats.nics.iter().map(|nic| [0, 0, nic.received_bytes, nic.sent_bytes]);
        Some(Self {
            uptime_ms: stats.sampled_uptime_ms,
            cpu_ms: stats.cpu_ms,
            wait_ms: stats.cpu_wait_ms.and_then(|ms| ms.checked_div(stats.vcpu_threads.into())),
            vcpus: instance.running.as_ref()?.vcpus.max(1),
            resident_bytes: stats.resident_bytes,
            bytes: disks
                .chain(nics)
                .fold([0_u64; 4], |sum, it| array::from_fn(|i| sum[i].saturating_add(it[i]))),
            devices: [stats.disks.len(), stats.nics.len()],
        })
    }

    /// Returns the rates since an earlier reading, and the interval. There are none if the node has no new reading, or if a
    /// restart, a migration or a hotplug has reset a counter.
    fn since(&self, earlier: &Self) -> Option<(Values, u64)> {
        let interval_ms = self.uptime_ms.checked_sub(earlier.uptime_ms)?;
        if interval_ms == 0
            || Duration::from_millis(interval_ms) > INTERVAL_MAX
            || self.devices != earlier.devices
        {
            return None;
        }
        let rate = |now: u64, then: u64| Some(now.checked_sub(then)?.saturating_mul(1000) / interval_ms);
        let cpu = rate(self.cpu_ms, earlier.cpu_ms)? / u64::from(self.vcpus);
        let wait = self.wait_ms.zip(earlier.wait_ms).and_then(|(now, then)| Some(rate(now, then)?.min(1000)));
        let [read, written, received, sent] = array::from_fn(|i| rate(self.bytes[i], earlier.bytes[i]));
        Some(([Some(cpu), wait, Some(self.resident_bytes >> 20), read, written, received, sent], interval_ms))
    }
}

struct Guest {
    counters: Counters,
    /// The last rates, with their time since the history began.
    latest: Option<(Duration, Values)>,
}

/// The last readings of all running guests, by the UUID of their instance.
pub(crate) struct History {
    began: Instant,
    guests: HashMap<String, Guest>,
}

impl History {
    pub(super) fn new(began: Instant) -> Self {
        Self { began, guests: HashMap::new() }
    }

    /// Adds a reading of all instances to the graphs.
    pub(super) fn record(&mut self, now: Instant, instances: &[InstanceInfo]) {
        let samples = self.advance(now, instances);
        lock(&graphs::GUESTS).add(wall_clock_ms(), &samples);
    }

    /// Replaces the readings, and returns the rates since the last ones.
    fn advance<'a>(&mut self, now: Instant, instances: &'a [InstanceInfo]) -> Vec<Sample<'a>> {
        let (earlier, mut samples) = (std::mem::take(&mut self.guests), Vec::new());
        let readings = instances.iter().filter_map(|it| Some((&it.uuid, Counters::of(it)?)));
        for (uuid, counters) in readings.take(OBJECTS_MAX) {
            let known = earlier.get(uuid);
            let mut latest = known.and_then(|guest| guest.latest);
            if let Some((values, interval_ms)) = known.and_then(|guest| counters.since(&guest.counters)) {
                samples.push(Sample { uuid, values, interval_ms });
                latest = Some((now - self.began, values));
            }
            self.guests.insert(uuid.clone(), Guest { counters, latest });
        }
        samples
    }

    /// Returns the current value of a running guest.
    pub(crate) fn latest(&self, now: Instant, instance: &InstanceInfo, metric: Metric) -> Option<u64> {
        fields::stats(instance)?;
        let (time, values) = self.guests.get(&instance.uuid)?.latest?;
        metric.of(values).filter(|_| now - self.began <= time + INTERVAL_MAX)
    }
}

#[cfg(test)]
mod tests {
    use muster_proto::v1::{GuestDiskStats, GuestNicStats, GuestStats, RunningGuest};

    use super::*;

    /// A guest with two vCPUs, whose four byte counters grow by 16, 32, 48 and 64 each second.
    fn guest(uptime_s: u64, cpu_s: u64) -> InstanceInfo {
        let [read_bytes, written_bytes, received_bytes, sent_bytes] =
            [16, 32, 48, 64].map(|it| it * uptime_s);
        let stats = GuestStats {
            sampled_uptime_ms: uptime_s * 1000,
            cpu_ms: cpu_s.saturating_mul(1000),
            cpu_wait_ms: Some(uptime_s * 200),
            vcpu_threads: 2,
            resident_bytes: 5 << 20,
            disks: vec![GuestDiskStats { read_bytes, written_bytes, ..Default::default() }],
            nics: vec![GuestNicStats { received_bytes, sent_bytes, ..Default::default() }],
            ..Default::default()
        };
        let running = Some(RunningGuest { vcpus: 2, stats: Some(stats), ..Default::default() });
        InstanceInfo { running, ..Default::default() }
    }

    #[test]
    fn rates_follow_the_guests_clock_and_expire() {
        let now = Instant::now();
        let mut history = History::new(now);
        history.advance(now, &[guest(100, 0)]);
        let values = history.advance(now, &[guest(110, 5)])[0].values;
        assert_eq!(values, [250, 100, 5, 16, 32, 48, 64].map(Some));
        assert_eq!(history.latest(now, &guest(0, 0), Metric::Cpu), Some(350));
        assert_eq!(history.latest(now + 2 * INTERVAL_MAX, &guest(0, 0), Metric::Cpu), None);
        history.advance(now, &[]);
        assert!(history.guests.is_empty());
    }

    #[test]
    fn repeats_restarts_and_outages_give_no_rate() {
        let now = Instant::now();
        let mut history = History::new(now);
        let readings = [(100, 0), (160, 60), (160, 60), (5, 1), (65, 13), (185, 99), (245, u64::MAX)];
        let rates =
            readings.map(|(uptime, cpu)| history.advance(now, &[guest(uptime, cpu)]).pop()?.values[0]);
        assert_eq!(rates, [None, Some(500), None, None, Some(100), None, Some(u64::MAX / 120_000)]);
    }
}
