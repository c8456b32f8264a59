//! Turns counters into moving averages, and counts the time for which each wait has been high.

#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use muster_core::starvation::Threshold;
use muster_proto::v1;

use super::procfs::{CpuTime, HostSample};

/// Set for the daemons of test clusters, which share a busy machine: no wait counts as high.
const IGNORE_STARVATION: &str = "MUSTER_IGNORE_STARVATION";
/// The time constants of the averages that are shown, and of those that the balancer weighs.
const SHORT: Duration = Duration::from_secs(60);
const LONG: Duration = Duration::from_secs(900);
/// Reports can follow each other within a clock tick, which is too short for a rate.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Of two reports that are gathered at once, the later one may have the older sample of a guest.
const REORDERING_MS_MAX: u64 = 15_000;
pub(super) const PRESSURES: [Threshold; 3] =
    [Threshold::CPU_PRESSURE, Threshold::MEMORY_PRESSURE, Threshold::IO_PRESSURE];

#[expect(clippy::as_conversions, reason = "the conversion saturates, and has no other spelling")]
pub(super) fn thousandths(value: f64) -> u32 {
    (value * 1000.0).round() as u32
}

#[expect(clippy::as_conversions, reason = "the growth of a counter is far below 2^53")]
fn ratio(part: u64, whole: u64) -> f64 {
    part as f64 / whole.max(1) as f64
}

/// An exponential moving average of samples at uneven intervals. It has no bias towards zero at its start.
#[derive(Default)]
struct Average {
    sum: f64,
    weight: f64,
}

impl Average {
    fn add(&mut self, value: f64, interval: Duration, time_constant: Duration) -> u32 {
        let kept = (-interval.div_duration_f64(time_constant)).exp();
        self.sum = self.sum * kept + value * (1.0 - kept);
        self.weight = self.weight * kept + (1.0 - kept);
        thousandths(self.sum / self.weight)
    }
}

/// The time for which a wait has been high without a break.
#[derive(Default)]
struct HighTime(Duration);

impl HighTime {
    fn seconds(&self) -> u32 {
        u32::try_from(self.0.as_secs()).unwrap_or(u32::MAX)
    }

    fn add(&mut self, permille: u32, interval: Duration, threshold: Option<Threshold>) -> v1::Stall {
        let is_high = threshold.is_some_and(|it| it.is_high(permille, self.seconds()));
        // After a time without a master, the value vouches for its last minute only.
        self.0 = if is_high { self.0 + interval.min(SHORT) } else { Duration::ZERO };
        v1::Stall { permille, high_s: self.seconds() }
    }
}

#[derive(Default)]
struct GuestMeter {
    uptime_ms: u64,
    cpu_ms: u64,
    wait_ms: Option<u64>,
    /// The CPUs that it used in the last interval.
    rate: f64,
    used: Average,
    demand: Average,
    wait: Average,
    high: HighTime,
    load: Option<v1::GuestLoad>,
}

impl GuestMeter {
    fn new(stats: &v1::GuestStats) -> Self {
        let (uptime_ms, cpu_ms, wait_ms) = (stats.sampled_uptime_ms, stats.cpu_ms, stats.cpu_wait_ms);
        GuestMeter { uptime_ms, cpu_ms, wait_ms, ..Self::default() }
    }

    /// Adds a sample; `None` if its counters are those of a new process.
    fn advance(mut self, stats: &v1::GuestStats, threshold: Option<Threshold>) -> Option<Self> {
        if let Some(behind_ms) = self.uptime_ms.checked_sub(stats.sampled_uptime_ms) {
            return (behind_ms <= REORDERING_MS_MAX).then_some(self);
        }
        let interval_ms = stats.sampled_uptime_ms - self.uptime_ms;
        let interval = Duration::from_millis(interval_ms);
        let rate = |(now, then): (u64, u64)| Some(ratio(now.checked_sub(then)?, interval_ms));
        let (used, threads) = (rate((stats.cpu_ms, self.cpu_ms))?, f64::from(stats.vcpu_threads.max(1)));
        // The kernel adds a wait when it ends, so one interval can get more than its length.
        let waited = stats.cpu_wait_ms.zip(self.wait_ms).and_then(rate).map(|it| it.min(threads));
        let wait = waited.map(|waited| self.wait.add(waited / threads, interval, SHORT));
        self.load = Some(v1::GuestLoad {
            used_millicpus: self.used.add(used, interval, SHORT),
            demand_millicpus: self.demand.add(used + waited.unwrap_or(0.0), interval, LONG),
            cpu_wait: wait.map(|permille| self.high.add(permille, interval, threshold)),
            starved: false,
        });
        let GuestMeter { uptime_ms, cpu_ms, wait_ms, .. } = Self::new(stats);
        Some(GuestMeter { uptime_ms, cpu_ms, wait_ms, rate: used, ..self })
    }
}

/// The averages of a host and its guests.
#[derive(Default)]
pub(crate) struct Meter {
    ignores_starvation: bool,
    last: Option<(Instant, Option<CpuTime>)>,
    cpu: Average,
    own: Average,
    high: [HighTime; 3],
    load: v1::NodeLoad,
    /// By the instance's UUID.
    guests: BTreeMap<String, GuestMeter>,
}

impl Meter {
    pub(crate) fn from_environment() -> Self {
        Meter { ignores_starvation: std::env::var_os(IGNORE_STARVATION).is_some(), ..Self::default() }
    }

    /// Adds the load to a report that has the guests' counters.
    pub(crate) fn report(
        &mut self,
        now: Instant,
        read: impl FnOnce() -> HostSample,
        state: &mut v1::NodeState,
    ) {
        let threshold = (!self.ignores_starvation).then_some(Threshold::CPU_WAIT);
        let mut earlier = std::mem::take(&mut self.guests);
        for guest in &mut state.guests {
            let Some(stats) = &mut guest.stats else { continue };
            let meter = earlier.remove(&guest.instance_uuid).and_then(|it| it.advance(stats, threshold));
            let meter = meter.unwrap_or_else(|| GuestMeter::new(stats));
            stats.load = meter.load;
            self.guests.insert(guest.instance_uuid.clone(), meter);
        }
        if self.last.is_none_or(|(then, _)| now - then >= INTERVAL_MIN) {
            self.add_host(now, read());
        }
        state.load = Some(self.load);
    }

    fn add_host(&mut self, now: Instant, sample: HostSample) {
        let (then, earlier) = self.last.replace((now, sample.cpu)).unwrap_or((now, None));
        let interval = now - then;
        let [cpu_pressure, memory_pressure, io_pressure] = std::array::from_fn(|index| {
            let threshold = (!self.ignores_starvation).then_some(PRESSURES[index]);
            Some(self.high[index].add(thousandths(sample.pressures[index]?), interval, threshold))
        });
        let busy = sample.cpu.zip(earlier).and_then(|(new, old)| {
            let share = ratio(new.busy.checked_sub(old.busy)?, new.total.checked_sub(old.total)?).min(1.0);
            Some((share, share * f64::from(new.cpus)))
        });
        // Until each guest has a rate, its CPU time would count as the host's.
        let of_guests: Option<f64> = self.guests.values().map(|it| it.load.map(|_| it.rate)).sum();
        let own = busy.zip(of_guests).map(|((_, all), guests)| self.own.add(all - guests, interval, LONG));
        self.load = v1::NodeLoad {
            cpu_permille: busy.map(|(share, _)| self.cpu.add(share, interval, SHORT)),
            load_average_milli: sample.load_average.map(thousandths),
            cpu_pressure,
            memory_pressure,
            io_pressure,
            own_millicpus: own.or(self.load.own_millicpus),
            simulated: false,
        };
    }
}
