//! Reads the counters of processes and of network devices from `/proc` (see proc(5)).

use std::{
    collections::BTreeMap,
    fs,
    sync::Mutex,
    time::{Duration, Instant},
};

use muster_host::{ProcessId, lock};
use procfs_core::{
    FromRead,
    net::InterfaceDeviceStatus,
    process::{Schedstat, Stat},
};
use rustix::time::{ClockId, clock_gettime};
use uuid::Uuid;

use crate::hypervisor::NicStats;

/// The unit of times in `/proc`: `USER_HZ` is 100, whatever the kernel's own tick is.
const TICK_MS: u64 = 10;
/// Unlike `/sys/class/net`, it always shows the reader's network namespace.
const NET_DEV: &str = "/proc/net/dev";

/// The counters of each network device, by name; `nic` is nil.
type Devices = BTreeMap<String, NicStats>;

/// The last reading of [`NET_DEV`], with its time. The file has a line for each guest, so all guests share a reading.
static DEVICES: Mutex<Option<(Instant, Devices)>> = Mutex::new(None);

/// The resources that a process uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProcessUsage {
    /// Its start, measured from the host's boot.
    started: Duration,
    /// The user and system time of all its threads, which includes the time in guest mode.
    pub(crate) cpu: Duration,
    /// The time that the chosen threads have spent on a run queue, with their number.
    pub(crate) cpu_wait: Option<(Duration, u32)>,
    pub(crate) resident_bytes: u64,
}

impl ProcessUsage {
    pub(crate) fn uptime(&self) -> Duration {
        Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default().saturating_sub(self.started)
    }
}

/// Samples a process and the wait of some of its threads; `None` if it is gone, or its number belongs to another by now.
pub(crate) fn process_usage(process: &ProcessId, threads: &[u32]) -> Option<ProcessUsage> {
    // A process chooses its own name, which need not be UTF-8.
    let read = |file: &str| {
        Some(String::from_utf8_lossy(&fs::read(format!("/proc/{}/{file}", process.pid)).ok()?).into_owned())
    };
    let waits = threads.iter().map(|thread| parse_wait(&read(&format!("task/{thread}/schedstat"))?));
    let count = u32::try_from(threads.len()).ok().filter(|count| *count > 0);
    let cpu_wait = waits.sum::<Option<Duration>>().zip(count);
    let usage = ProcessUsage { cpu_wait, ..parse_process(&read("stat")?)? };
    (usage.started == ticks(process.start_ticks)).then_some(usage)
}

/// Returns the time on a run queue. A kernel that does not count it prints zeros.
fn parse_wait(text: &str) -> Option<Duration> {
    let schedstat = Schedstat::from_read(text.as_bytes()).ok()?;
    (schedstat.pcount > 0).then(|| Duration::from_nanos(schedstat.run_delay))
}

fn ticks(count: u64) -> Duration {
    Duration::from_millis(count.saturating_mul(TICK_MS))
}

fn parse_process(text: &str) -> Option<ProcessUsage> {
    let stat = Stat::from_read(text.as_bytes()).ok()?;
    // A process that has exited has no address space.
    if stat.vsize == 0 {
        return None;
    }
    Some(ProcessUsage {
        cpu_wait: None,
        started: ticks(stat.starttime),
        cpu: ticks(stat.utime.saturating_add(stat.stime)),
        resident_bytes: stat.rss.saturating_mul(page_size()),
    })
}

fn page_size() -> u64 {
    u64::try_from(rustix::param::page_size()).expect("a page size fits")
}

/// Returns the counters of NICs, given with their tap devices, from a reading that is younger than `age_max`.
pub(crate) fn nic_stats(taps: &[(Uuid, String)], age_max: Duration) -> Vec<NicStats> {
    if taps.is_empty() {
        return Vec::new();
    }
    let mut last = lock(&DEVICES);
    last.take_if(|(read, _)| read.elapsed() >= age_max);
    let (_, devices) = last.get_or_insert_with(|| {
        (Instant::now(), parse_devices(&String::from_utf8_lossy(&fs::read(NET_DEV).unwrap_or_default())))
    });
    taps.iter().filter_map(|(nic, tap)| Some(NicStats { nic: *nic, ..devices.get(tap)?.clone() })).collect()
}

fn parse_devices(text: &str) -> Devices {
    let Ok(InterfaceDeviceStatus(devices)) = InterfaceDeviceStatus::from_read(text.as_bytes()) else {
        return Devices::new();
    };
    let mut counters = Devices::new();
    for (name, device) in devices {
        // The tap device receives what the guest sends.
        let stats = NicStats {
            nic: Uuid::nil(),
            sent_bytes: device.recv_bytes,
            sent_packets: device.recv_packets,
            received_bytes: device.sent_bytes,
            received_packets: device.sent_packets,
        };
        counters.insert(name, stats);
    }
    counters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_may_have_any_name() {
        let stat = |memory| {
            let rest = " 0".repeat(28);
            format!("77 (a) S 1 (b) S 1 77 77 0 -1 4194560 9 0 0 0 250 50 7 7 20 0 4 0 1234 {memory}{rest}\n")
        };
        let usage = parse_process(&stat("99999 300")).unwrap();
        assert_eq!(
            (usage.started, usage.cpu, usage.resident_bytes),
            (ticks(1234), Duration::from_secs(3), 300 * page_size())
        );
        assert_eq!(parse_process(&stat("0 0")), None);
        assert_eq!(parse_process("77 (a) S 1"), None);
    }

    #[test]
    fn a_wait_that_the_kernel_does_not_count_is_unknown() {
        assert_eq!(parse_wait("900 2000000 3\n"), Some(Duration::from_millis(2)));
        assert_eq!(["0 0 0\n", "1 2", ""].map(parse_wait), [None; 3]);
    }

    #[test]
    fn a_reused_process_number_is_not_sampled() {
        let own = ProcessId::of(i32::try_from(std::process::id()).unwrap()).unwrap();
        assert!(process_usage(&own, &[]).unwrap().resident_bytes > 0);
        assert_eq!(process_usage(&ProcessId { start_ticks: own.start_ticks + 1, ..own }, &[]), None);
    }

    #[test]
    fn traffic_is_counted_from_the_guests_side() {
        let text = "\
Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed
  tap0: 12345678901 10    0    0    0     0          0         0      700       7    0    0    0     0       0          0
";
        let tap = NicStats {
            sent_bytes: 12_345_678_901,
            sent_packets: 10,
            received_bytes: 700,
            received_packets: 7,
            ..NicStats::default()
        };
        assert_eq!(parse_devices(text), [("tap0".to_owned(), tap)].into());
    }
}
