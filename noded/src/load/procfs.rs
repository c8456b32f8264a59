//! Reads the host's CPU time, load average and pressure stall information (see proc(5)).

use std::{fs, path::Path};

/// The time of all CPUs since the boot, in clock ticks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CpuTime {
    pub(super) busy: u64,
    pub(super) total: u64,
    pub(super) cpus: u32,
}

/// One reading. A value is `None` if the kernel does not provide it.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct HostSample {
    pub(super) cpu: Option<CpuTime>,
    pub(super) load_average: Option<f64>,
    /// Of CPU, memory and I/O over a minute, from 0 to 1.
    pub(super) pressures: [Option<f64>; 3],
}

impl HostSample {
    pub(crate) fn read(proc: &Path) -> Self {
        let read = |file| fs::read_to_string(proc.join(file)).unwrap_or_default();
        HostSample {
            cpu: parse_cpu_time(&read("stat")),
            load_average: read("loadavg").split_whitespace().next().and_then(|field| field.parse().ok()),
            pressures: ["pressure/cpu", "pressure/memory", "pressure/io"].map(|it| parse_pressure(&read(it))),
        }
    }
}

fn parse_cpu_time(stat: &str) -> Option<CpuTime> {
    let mut lines = stat.lines().map_while(|line| line.strip_prefix("cpu"));
    // The later columns, the time in guests, are already part of the first two.
    let columns = lines.next()?.split_whitespace().take(8).map(|field| field.parse().ok());
    let columns: Vec<u64> = columns.collect::<Option<_>>()?;
    let total = columns.iter().try_fold(0_u64, |sum, ticks| sum.checked_add(*ticks))?;
    let (idle, iowait) = (columns.get(3)?, columns.get(4)?);
    Some(CpuTime { busy: total - idle - iowait, total, cpus: lines.count().try_into().ok()? })
}

fn parse_pressure(text: &str) -> Option<f64> {
    let line = text.lines().find_map(|line| line.strip_prefix("some "))?;
    let percent: f64 =
        line.split_whitespace().find_map(|field| field.strip_prefix("avg60="))?.parse().ok()?;
    Some(percent / 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guest_time_counts_once_and_missing_pressure_is_unknown() {
        let proc = tempfile::tempdir().unwrap();
        assert_eq!(HostSample::read(proc.path()), HostSample::default());
        fs::create_dir(proc.path().join("pressure")).unwrap();
        for (file, text) in [
            ("stat", "cpu  50 1 9 30 6 1 1 2 40 1\ncpu0 1\ncpu1 1\nintr 5\n"),
            ("loadavg", "30.25 6.46 11.78 1/135 7347\n"),
            ("pressure/io", "some avg10=1.00 avg60=25.00 avg300=3.00 total=6\nfull avg10=0.08 avg60=1.28\n"),
            ("pressure/cpu", "some avg10=1.00"),
        ] {
            fs::write(proc.path().join(file), text).unwrap();
        }
        let cpu = Some(CpuTime { busy: 64, total: 100, cpus: 2 });
        let expected = HostSample { cpu, load_average: Some(30.25), pressures: [None, None, Some(0.25)] };
        assert_eq!(HostSample::read(proc.path()), expected);
    }
}
