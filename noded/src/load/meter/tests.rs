//! The meter on a simulated clock.

use super::*;

/// A host with four CPUs, half of them busy, and a guest whose two vCPU threads use one CPU in all.
struct Host {
    meter: Meter,
    now: Instant,
    ticks: u64,
    stats: v1::GuestStats,
}

impl Host {
    fn new(meter: Meter) -> Self {
        let stats = v1::GuestStats { vcpu_threads: 2, cpu_wait_ms: Some(0), ..Default::default() };
        let mut host = Host { meter, now: Instant::now(), ticks: 0, stats };
        let (node, guest) = host.step(10, 0);
        assert_eq!((node.cpu_permille, guest), (None, None));
        host
    }

    /// Reports once, after a time in which the host's tasks and the guest's vCPUs have waited for this share.
    fn step(&mut self, seconds: u64, permille: u64) -> (v1::NodeLoad, Option<v1::GuestLoad>) {
        self.now += Duration::from_secs(seconds);
        self.ticks += seconds * 400;
        self.stats.sampled_uptime_ms += seconds * 1000;
        self.stats.cpu_ms += seconds * 1000;
        self.stats.cpu_wait_ms = self.stats.cpu_wait_ms.map(|ms| ms + 2 * seconds * permille);
        let cpu = Some(CpuTime { busy: self.ticks / 2, total: self.ticks, cpus: 4 });
        let sample =
            HostSample { cpu, load_average: None, pressures: [Some(ratio(permille, 1000)), None, None] };
        let guest = v1::GuestState { stats: Some(self.stats.clone()), ..Default::default() };
        let mut state = v1::NodeState { guests: vec![guest], ..Default::default() };
        self.meter.report(self.now, || sample, &mut state);
        (state.load.unwrap(), state.guests[0].stats.as_ref().unwrap().load)
    }

    /// Reports every 10 s. Returns how long the host's and the guest's wait have been high.
    fn run(&mut self, seconds: u64, permille: u64) -> [u32; 2] {
        (0..seconds / 10).for_each(|_| _ = self.step(10, permille));
        let (node, guest) = self.step(0, permille);
        [node.cpu_pressure, guest.unwrap().cpu_wait].map(|stall| stall.unwrap().high_s)
    }
}

#[test]
fn demand_includes_the_wait_and_the_hosts_own_use_excludes_guests() {
    let (node, guest) = Host::new(Meter::default()).step(10, 400);
    assert_eq!((node.cpu_permille, node.own_millicpus, node.io_pressure), (Some(500), Some(1000), None));
    let v1::GuestLoad { used_millicpus, demand_millicpus, cpu_wait, .. } = guest.unwrap();
    assert_eq!((used_millicpus, demand_millicpus, cpu_wait.unwrap().permille), (1000, 1800, 400));
}

#[test]
fn a_dip_ends_a_burst_but_not_sustained_starvation() {
    let mut host = Host::new(Meter::default());
    assert_eq!(host.run(120, 500), [120, 120]);
    assert_eq!(host.run(10, 400), [0, 130]);
    assert_eq!(host.run(300, 500), [300, 430]);
    assert_eq!(host.run(10, 400), [310, 440]);
    assert_eq!(host.run(120, 0), [0, 0]);
}

#[test]
fn one_reading_after_a_long_gap_is_not_starvation() {
    let mut host = Host::new(Meter::default());
    host.step(3600, 500);
    assert_eq!(host.run(0, 500), [60, 60]);
}

#[test]
fn a_restarted_guest_starts_over_and_may_have_no_wait() {
    let mut host = Host::new(Meter::default());
    host.run(600, 500);
    host.stats = v1::GuestStats::default();
    assert_eq!(host.step(10, 500).1, None);
    assert_eq!(host.step(10, 500).1.unwrap().cpu_wait, None);
}

#[test]
fn a_test_cluster_is_never_starved() {
    assert_eq!(Host::new(Meter { ignores_starvation: true, ..Meter::default() }).run(3600, 900), [0, 0]);
}
