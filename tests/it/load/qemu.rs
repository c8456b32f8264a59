//! The wait of a real guest that has to share a CPU.

mod long {
    use std::{fs, thread, time::Instant};

    use rustix::{
        process::Pid,
        thread::{CpuSet, sched_getcpu, sched_setaffinity},
    };
    use serde_json::json;

    use crate::harness::{
        cluster::{wait_for, wait_until},
        guests::{self, BOOT_LIMIT, ask, booted},
        tools::not_run,
    };

    fn waited_ms(thread: i32) -> u64 {
        let schedstat = fs::read_to_string(format!("/proc/{thread}/schedstat")).unwrap();
        schedstat.split(' ').nth(1).unwrap().parse::<u64>().unwrap() / 1_000_000
    }

    /// Competes with a thread for one CPU, until that thread has waited for so long in all.
    fn compete(thread: i32, until_ms: u64) {
        let (mut one, began) = (CpuSet::new(), Instant::now());
        one.set(sched_getcpu());
        for pinned in [Pid::from_raw(thread), None] {
            sched_setaffinity(pinned, &one).unwrap();
        }
        while waited_ms(thread) < until_ms {
            assert!(began.elapsed() < BOOT_LIMIT, "the vCPU does not wait");
        }
    }

    #[test]
    fn the_wait_of_the_vcpu_threads_and_the_hosts_load_are_reported() {
        if !fs::read_to_string("/proc/self/schedstat").is_ok_and(|text| text != "0 0 0\n") {
            return not_run("a guest's wait for a CPU: the kernel lacks CONFIG_SCHED_INFO");
        }
        let cluster = guests::cluster(1);
        cluster.ok("instance add -t file -s 16M -n node1 -m 96M -o tiny web1");
        booted(&cluster, 1, "web1", 1);
        let stats = || {
            cluster.ok("node list --live");
            cluster.instance("web1").running.and_then(|guest| guest.stats).unwrap_or_default()
        };
        wait_for("the wait is sampled", || stats().cpu_wait_ms.is_some());
        let cpus = guests::qmp(&guests::monitor(&cluster, 1, "web1"), "query-cpus-fast", json!({})).unwrap();
        let vcpu = i32::try_from(cpus[0]["thread-id"].as_i64().unwrap()).unwrap();
        ask(&cluster, "web1", "while :; do :; done & echo busy $?\n", "busy 0");
        let least_ms = waited_ms(vcpu) + 1000;
        thread::spawn(move || compete(vcpu, least_ms)).join().unwrap();
        ask(&cluster, "web1", "kill $!; echo idle $?\n", "idle 0");

        assert!(wait_until(BOOT_LIMIT, || stats().cpu_wait_ms() >= least_ms), "{:?}", stats());
        let stats = stats();
        assert!(stats.cpu_wait_ms() <= waited_ms(vcpu) && stats.vcpu_threads == 1, "{stats:?}");
        let wait = stats.load.unwrap().cpu_wait.unwrap();
        // However busy the machine is, a test cluster counts no time towards starvation.
        assert!((1..=1000).contains(&wait.permille) && wait.high_s == 0, "{stats:?}");
        let node = cluster.nodes()[0].load.unwrap();
        assert!(!node.simulated && node.cpu_permille() > 0 && node.load_average_milli.is_some(), "{node:?}");
        assert_eq!(node.cpu_pressure.map(|it| it.high_s), fs::read("/proc/pressure/cpu").ok().map(|_| 0));
    }
}
