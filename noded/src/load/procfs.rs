//! Reads the host's CPU time, load average and pressure stall information (see proc(5)).

use std::{fs, path::Path};

use procfs_core::{
    ExplicitSystemInfo, FromRead, FromReadSI, KernelStats, LoadAverage, parse_pressure_record,
};

/// The library needs these only for conversions that are not used here.
const SYSTEM: ExplicitSystemInfo =
    ExplicitSystemInfo { boot_time_secs: 0, ticks_per_second: 100, page_size: 4096, is_little_endian: true };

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
            load_average: LoadAverage::from_read(read("loadavg").as_bytes())
                .ok()
                .map(|load| hundredths(load.one)),
            pressures: ["pressure/cpu", "pressure/memory", "pressure/io"].map(|it| parse_pressure(&read(it))),
        }
    }
}

fn parse_cpu_time(stat: &str) -> Option<CpuTime> {
    let KernelStats { total: all, cpu_time: each, .. } =
        KernelStats::from_read(stat.as_bytes(), &SYSTEM).ok()?;
    // The time in guests is already part of the first two.
    let busy = [Some(all.user), Some(all.nice), Some(all.system), all.irq, all.softirq, all.steal];
    let busy = busy.into_iter().flatten().try_fold(0, u64::checked_add)?;
    let total = busy.checked_add(all.idle)?.checked_add(all.iowait?)?;
    Some(CpuTime { busy, total, cpus: each.len().try_into().ok()? })
}

/// Parses the line `some`. Before Linux 5.13, the file for the CPU has no other.
fn parse_pressure(text: &str) -> Option<f64> {
    let line = text.lines().find(|line| line.starts_with("some "))?;
    Some(hundredths(parse_pressure_record(line).ok()?.avg60) / 100.0)
}

/// Widens a number that the kernel has printed with two decimals, without adding digits.
fn hundredths(value: f32) -> f64 {
    (f64::from(value) * 100.0).round() / 100.0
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
            (
                "stat",
                "cpu  50 1 9 30 6 1 1 2 40 1\ncpu0 1 0 0 0\ncpu1 1 0 0 0\nintr 5\nctxt 1\nbtime 1\nprocesses 1\n",
            ),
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
