//! Reads the counters of processes and of network devices from `/proc` (see proc(5)).

use std::{
    collections::BTreeMap,
    fs,
    sync::Mutex,
    time::{Duration, Instant},
};

use muster_host::{ProcessId, lock};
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
    let status = read("status")?;
    let waits = threads.iter().map(|thread| parse_wait(&read(&format!("task/{thread}/schedstat"))?));
    let count = u32::try_from(threads.len()).ok().filter(|count| *count > 0);
    let cpu_wait = waits.sum::<Option<Duration>>().zip(count);
    let usage = ProcessUsage { cpu_wait, ..parse_process(&read("stat")?, &status)? };
    (usage.started == ticks(process.start_ticks)).then_some(usage)
}

/// Parses `schedstat`: nanoseconds on a CPU, nanoseconds on a run queue, and time slices. A kernel that does not
/// count them prints zeros.
fn parse_wait(schedstat: &str) -> Option<Duration> {
    let mut fields = schedstat.split_whitespace().skip(1).map(|field| field.parse::<u64>().ok());
    let (waited, slices) = (fields.next()??, fields.next()??);
    (slices > 0).then(|| Duration::from_nanos(waited))
}

fn ticks(count: u64) -> Duration {
    Duration::from_millis(count.saturating_mul(TICK_MS))
}

fn parse_process(stat: &str, status: &str) -> Option<ProcessUsage> {
    // The name, field 2, may contain blanks and parentheses.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
    let (user, system, start) = (field(14)?, field(15)?, field(22)?);
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let resident_kib: u64 = resident.split_whitespace().next()?.parse().ok()?;
    Some(ProcessUsage {
        cpu_wait: None,
        started: ticks(start),
        cpu: ticks(user.saturating_add(system)),
        resident_bytes: resident_kib.saturating_mul(1024),
    })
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
    let device = |line: &str| {
        let (name, counters) = line.split_once(':')?;
        let counters: Vec<u64> = counters.split_whitespace().map_while(|it| it.parse().ok()).collect();
        // Eight columns for receiving, then eight for sending. The tap device receives what the guest sends.
        let &[sent_bytes, sent_packets, _, _, _, _, _, _, received_bytes, received_packets, ..] =
            &counters[..]
        else {
            return None;
        };
        let stats = NicStats { nic: Uuid::nil(), received_bytes, sent_bytes, received_packets, sent_packets };
        Some((name.trim().to_owned(), stats))
    };
    text.lines().filter_map(device).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_may_have_any_name() {
        let stat = "77 (a) S 1 (b) S 1 77 77 0 -1 4194560 9 0 0 0 250 50 7 7 20 0 4 0 1234 99999 300 1\n";
        let usage = parse_process(stat, "Name:\tVmRSS: 1\nVmRSS:\t    2048 kB\n").unwrap();
        assert_eq!(
            (usage.started, usage.cpu, usage.resident_bytes),
            (ticks(1234), Duration::from_secs(3), 2 << 20)
        );
        assert_eq!(parse_process(stat, "State:\tZ (zombie)\n"), None);
        assert_eq!(parse_process("77 (a) S 1", "VmRSS: 1 kB"), None);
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
  tap0:12345678901 10    0    0    0     0          0         0      700       7    0    0    0     0       0          0
 short: 1 2 3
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
