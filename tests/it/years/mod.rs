//! Clusters that grow old: the retention of history, scheduled checks, and five years without an operator.

mod checks;
mod five_years;
mod history;
mod lists;
mod removed;

use std::{
    cell::Cell,
    fs,
    ops::Deref,
    path::PathBuf,
    process::Command,
    time::{Duration, SystemTime},
};

use rusqlite::{Connection, OpenFlags};
use serde_json::Value;

use crate::harness::{
    cluster::{Cluster, run, wait_for, wait_until},
    tools::faketime,
};

const DAY_MS: i64 = 86_400_000;

/// A cluster whose daemons have a clock that the test sets. `gnt`, QEMU and restic keep the real time.
struct Aged {
    cluster: Cluster,
    clock: tempfile::TempDir,
    /// Days from now.
    day: Cell<i64>,
}

impl Deref for Aged {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

fn with_clock(mut command: Command, clock: &tempfile::TempDir) -> Command {
    command.env("LD_PRELOAD", faketime()).env("FAKETIME_TIMESTAMP_FILE", clock.path().join("offset"));
    command
        .env("FAKETIME_CACHE_DURATION", "1")
        .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
        .env("NO_FAKE_STAT", "1");
    command
}

fn set_offset(clock: &tempfile::TempDir, day: i64) {
    let new = clock.path().join("new");
    fs::write(&new, format!("{day:+}d")).unwrap();
    fs::rename(new, clock.path().join("offset")).unwrap();
}

impl Aged {
    fn up(nodes: u32) -> Self {
        Self::with(0, &["--nodes", &nodes.to_string()], |_| {})
    }

    fn with(day: i64, args: &[&str], prepare: impl FnOnce(&Cluster)) -> Self {
        let clock = tempfile::tempdir().unwrap();
        set_offset(&clock, day);
        let cluster = Cluster::made(args, prepare, |command| with_clock(command, &clock));
        let aged = Aged { cluster, clock, day: Cell::new(day) };
        aged.go_to(day);
        aged
    }

    fn start(&self, daemon: &str) {
        run(with_clock(self.devcluster_command(&["start", daemon]), &self.clock)).exits(0);
    }

    /// Sets the clock, and waits until the master's calendar has seen that.
    fn go_to(&self, day: i64) {
        self.day.set(day);
        set_offset(&self.clock, day);
        let now_ms = i64::try_from(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
        wait_for("the calendar has advanced", || {
            let seen_ms = self.record("calendar")["wall_ms"].as_i64();
            seen_ms.is_some_and(|ms| (ms - now_ms - day * DAY_MS).abs() < DAY_MS / 2)
        });
    }

    /// Lets a little more than a day pass so many times. Each counts as one day of running time.
    fn live(&self, days: u32) {
        for _ in 0..days {
            self.go_to(self.day.get() + 2);
        }
    }

    fn store_file(&self) -> PathBuf {
        self.node_dir(1).join("state/master/cluster.db")
    }

    fn store(&self) -> Connection {
        // Reading a job makes the master write all its commits to the file.
        self.gnt("job info 999999999");
        let store = Connection::open_with_flags(self.store_file(), OpenFlags::SQLITE_OPEN_READ_ONLY).unwrap();
        store.busy_timeout(Duration::from_secs(30)).unwrap();
        store
    }

    fn record(&self, key: &str) -> Value {
        let text =
            self.store().query_row("SELECT value FROM records WHERE key = ?1", [key], |row| row.get(0));
        let text: String = text.unwrap_or_else(|_| "{}".to_owned());
        serde_json::from_str::<Value>(&text).unwrap()["data"].take()
    }

    /// Waits until the output of a command passes a test.
    #[track_caller]
    fn until(&self, line: &str, is_so: impl Fn(&str) -> bool) {
        let mut last = String::new();
        let has_come = wait_until(Duration::from_secs(180), || {
            std::thread::sleep(Duration::from_millis(200));
            let output = self.gnt(line);
            last = output.stdout + &output.stderr;
            is_so(&last)
        });
        assert!(
            has_come,
            "on day {}, gnt {line} still says:\n{last}\n{}",
            self.day.get(),
            self.gnt("job list").stdout
        );
    }
}
