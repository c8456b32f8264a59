//! The resource use of each guest over the last hour and day, in rings of a fixed size.

use std::{
    array,
    collections::{HashMap, HashSet},
    time::{Duration, Instant},
};

use muster_client::fields;
use muster_proto::v1::InstanceInfo;

/// Guests that have a history. Each takes about 5 KiB.
const GUESTS_MAX: usize = 32_768;
/// A rate over a longer time would hide a gap in the data, and an older one is not current.
const INTERVAL_MAX: Duration = Duration::from_secs(90);
/// The unit of stored byte rates, with which 32 bits hold 64 GiB/s.
const RATE_UNIT: u64 = 16;

/// A measured quantity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Metric {
    /// Thousandths of the guest's vCPUs.
    Cpu,
    /// Resident bytes.
    Memory,
    /// Bytes per second, like those below.
    DiskRead,
    DiskWritten,
    Received,
    Sent,
}

/// The value of each metric, in its stored unit.
type Values = [u32; 6];

impl Metric {
    fn of(self, [cpu, memory_mib, read, written, received, sent]: Values) -> u64 {
        let (value, unit) = match self {
            Metric::Cpu => (cpu, 1),
            Metric::Memory => (memory_mib, 1 << 20),
            Metric::DiskRead => (read, RATE_UNIT),
            Metric::DiskWritten => (written, RATE_UNIT),
            Metric::Received => (received, RATE_UNIT),
            Metric::Sent => (sent, RATE_UNIT),
        };
        u64::from(value) * unit
    }
}

/// The period that a graph covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Span {
    Hour,
    Day,
}

impl Span {
    /// Returns the time over which one point is averaged.
    pub(crate) fn step(self) -> Duration {
        Duration::from_secs(match self {
            Span::Hour => 60,
            Span::Day => 900,
        })
    }

    fn points(self) -> usize {
        match self {
            Span::Hour => 60,
            Span::Day => 96,
        }
    }

    fn slot(self, time: Duration) -> u64 {
        time.as_secs() / self.step().as_secs()
    }
}

/// The points of one span. The last is the running mean of the slot `newest`.
struct Ring {
    span: Span,
    points: Box<[Option<Values>]>,
    newest: u64,
    weighted_sums: [u64; 6],
    weight_ms: u64,
}

impl Ring {
    fn new(span: Span) -> Self {
        Self {
            span,
            points: vec![None; span.points()].into(),
            newest: 0,
            weighted_sums: [0; 6],
            weight_ms: 0,
        }
    }

    /// Counts the points that have left the span since the last sample.
    fn expired(&self, time: Duration) -> usize {
        let slots = self.span.slot(time).saturating_sub(self.newest);
        usize::try_from(slots).unwrap_or(usize::MAX).min(self.points.len())
    }

    fn add(&mut self, time: Duration, values: Values, interval_ms: u64) {
        let expired = self.expired(time);
        if expired > 0 {
            self.points[..expired].fill(None);
            self.points.rotate_left(expired);
            (self.newest, self.weighted_sums, self.weight_ms) = (self.span.slot(time), [0; 6], 0);
        }
        self.weight_ms += interval_ms;
        self.weighted_sums = array::from_fn(|i| self.weighted_sums[i] + u64::from(values[i]) * interval_ms);
        self.points[self.span.points() - 1] =
            Some(self.weighted_sums.map(|sum| narrow(sum / self.weight_ms)));
    }
}

fn narrow(value: u64) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}

/// One reading of a guest's counters.
#[derive(Clone, Copy)]
struct Counters {
    uptime_ms: u64,
    cpu_ms: u64,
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
        let bytes = |i: usize| Some(rate(self.bytes[i], earlier.bytes[i])?.div_ceil(RATE_UNIT));
        Some((
            [cpu, self.resident_bytes >> 20, bytes(0)?, bytes(1)?, bytes(2)?, bytes(3)?].map(narrow),
            interval_ms,
        ))
    }
}

struct Guest {
    counters: Counters,
    latest: Option<(Instant, Values)>,
    rings: [Ring; 2],
}

/// The histories of all guests, by the UUID of their instance.
pub(crate) struct History {
    began: Instant,
    guests: HashMap<String, Guest>,
}

impl History {
    pub(super) fn new(began: Instant) -> Self {
        Self { began, guests: HashMap::new() }
    }

    /// Adds a sample of all instances, and forgets those that were removed.
    pub(super) fn record(&mut self, now: Instant, instances: &[InstanceInfo]) {
        let existing: HashSet<&String> = instances.iter().map(|instance| &instance.uuid).collect();
        self.guests.retain(|uuid, _| existing.contains(uuid));
        for (uuid, counters) in instances.iter().filter_map(|it| Some((&it.uuid, Counters::of(it)?))) {
            if let Some(guest) = self.guests.get_mut(uuid) {
                if let Some((values, interval_ms)) = counters.since(&guest.counters) {
                    guest.rings.iter_mut().for_each(|ring| ring.add(now - self.began, values, interval_ms));
                    guest.latest = Some((now, values));
                }
                guest.counters = counters;
            } else if self.guests.len() < GUESTS_MAX {
                let rings = [Span::Hour, Span::Day].map(Ring::new);
                self.guests.insert(uuid.clone(), Guest { counters, latest: None, rings });
            }
        }
    }

    /// Returns the current value of a running guest.
    pub(crate) fn latest(&self, now: Instant, instance: &InstanceInfo, metric: Metric) -> Option<u64> {
        fields::stats(instance)?;
        let (time, values) = self.guests.get(&instance.uuid)?.latest?;
        (now - time <= INTERVAL_MAX).then(|| metric.of(values))
    }

    /// Returns the points of a span that ends now, oldest first, with `None` for each gap.
    pub(crate) fn series(&self, now: Instant, uuid: &str, span: Span, metric: Metric) -> Vec<Option<u64>> {
        let ring = self.guests.get(uuid).and_then(|guest| guest.rings.iter().find(|ring| ring.span == span));
        let kept = ring.map(|ring| &ring.points[ring.expired(now - self.began)..]).unwrap_or_default();
        let mut points = Vec::from_iter(kept.iter().map(|point| point.map(|values| metric.of(values))));
        points.resize(span.points(), None);
        points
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
            resident_bytes: 5 << 20,
            disks: vec![GuestDiskStats { read_bytes, written_bytes, ..Default::default() }],
            nics: vec![GuestNicStats { received_bytes, sent_bytes, ..Default::default() }],
            ..Default::default()
        };
        let running = Some(RunningGuest { vcpus: 2, stats: Some(stats), ..Default::default() });
        InstanceInfo { running, ..Default::default() }
    }

    /// Records samples of time, uptime and CPU time in seconds. Returns the time of the last one too.
    fn recorded(samples: impl IntoIterator<Item = (u64, u64, u64)>) -> (History, Instant) {
        let mut now = Instant::now();
        let mut history = History::new(now);
        for (time, uptime, cpu) in samples {
            now = history.began + Duration::from_secs(time);
            history.record(now, &[guest(uptime, cpu)]);
        }
        (history, now)
    }

    #[test]
    fn a_point_is_the_weighted_mean_of_the_rates_on_the_guests_clock() {
        let (history, now) = recorded([(0, 100, 0), (10, 110, 20), (20, 110, 20), (30, 140, 20)]);
        let metrics = [
            Metric::Cpu,
            Metric::Memory,
            Metric::DiskRead,
            Metric::DiskWritten,
            Metric::Received,
            Metric::Sent,
        ];
        let points = metrics.map(|metric| history.series(now, "", Span::Hour, metric)[59].unwrap());
        assert_eq!(points, [250, 5 << 20, 16, 32, 48, 64]);
        assert_eq!(history.latest(now, &guest(0, 0), Metric::Cpu), Some(0));
        assert_eq!(history.latest(now + 2 * INTERVAL_MAX, &guest(0, 0), Metric::Cpu), None);
    }

    #[test]
    fn restarts_and_outages_leave_gaps() {
        let (history, now) = recorded([
            (0, 100, 0),
            (60, 160, 60),
            (120, 5, 1),
            (180, 65, 13),
            (300, 185, 99),
            (360, 245, u64::MAX),
        ]);
        let expected = [Some(500), None, Some(100), None, None, Some(u32::MAX.into())];
        assert_eq!(history.series(now, "", Span::Hour, Metric::Cpu)[54..], expected);
    }

    #[test]
    fn old_points_and_removed_instances_are_dropped() {
        let (mut history, now) = recorded((0..=2 * 86_400).step_by(30).map(|time| (time, time, time)));
        assert_eq!(history.series(now, "", Span::Day, Metric::Cpu), [Some(500); 96]);
        let later = now + Duration::from_secs(3600);
        assert_eq!(history.series(later, "", Span::Hour, Metric::Cpu), [None; 60]);
        assert_eq!(history.series(later, "", Span::Day, Metric::Cpu)[91..93], [Some(500), None]);
        let many = (0..=GUESTS_MAX).map(|it| InstanceInfo { uuid: it.to_string(), ..guest(1, 1) });
        history.record(later, &Vec::from_iter(many));
        assert_eq!((history.guests.len(), history.guests.contains_key("")), (GUESTS_MAX, false));
    }
}
