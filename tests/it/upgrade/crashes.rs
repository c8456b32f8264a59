//! A migration survives `kill -9` at any point: the next start gives what an undisturbed one gives, and the old state is kept.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::process::ExitStatusExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use rusqlite::Connection;

use super::{BEFORE_RAFT, FIRST_RAFT, V0_2_0, V0_3_0, VERSION, previous, recorded::unpack};
use crate::harness::{
    cluster::{Cluster, devcluster_program, run, wait_for},
    python::tests_dir,
};

/// Points that are tried in the daily run, spread over all.
const POINTS_DAILY: usize = 12;

type Content = BTreeMap<String, Vec<u8>>;

fn survives_kills(release: &str, daemon: &'static str, content: fn(&Path) -> Content) {
    let host = Host::new(release, daemon);
    host.reset();
    let old = content(&host.state(daemon));
    assert!(!host.start(None));
    let (migrated, copy) = (content(&host.state(daemon)), format!("{daemon}.before-{VERSION}"));
    let kept = content(&host.state(&copy));
    assert!(migrated != old && !kept.is_empty() && kept.iter().all(|(name, value)| old[name] == *value));

    let is_killed = |point| {
        host.reset();
        host.start(Some(point))
    };
    let beyond = (4..).map(|power| 1 << power).find(|point| !is_killed(*point)).unwrap();
    let step = if std::env::var_os("MUSTER_TEST_LONG").is_some() { 1 } else { beyond / POINTS_DAILY };
    let mut kills = 0;
    let first = 1 + usize::try_from(crate::seeds::of_commit()).unwrap() % step;
    for point in (first..beyond).step_by(step).take_while(|point| is_killed(*point)) {
        kills += 1;
        assert!(!host.start(None));
        assert!(content(&host.state(daemon)) == migrated, "the state differs after a kill at point {point}");
        assert!(content(&host.state(&copy)) == kept, "the copy differs after a kill at point {point}");
    }
    assert!(kills >= POINTS_DAILY / 2, "{kills} kills");
}

/// Reads the records that no starting master changes, live and archived, and the store's format.
fn store(directory: &Path) -> Content {
    // Opening would merge the write-ahead log, so a copy is opened.
    let temp = tempfile::tempdir().unwrap();
    for name in ["cluster.db", "cluster.db-wal"].into_iter().filter(|name| directory.join(name).exists()) {
        fs::copy(directory.join(name), temp.path().join(name)).unwrap();
    }
    let store = Connection::open(temp.path().join("cluster.db")).unwrap();
    let sql = "SELECT key, value FROM records WHERE key GLOB '[cegin]*' AND key NOT GLOB 'cl[eu]*' AND key != 'next_job'
               UNION ALL SELECT key, value FROM records WHERE key >= 'finished/' AND key < 'finished/00000000000000000060'
               UNION ALL SELECT key, value FROM archive WHERE key < 'job/00000000000000000060'
               UNION ALL SELECT 'ca', value ->> '$.data.ca' FROM records WHERE key = 'cluster_keys'
               UNION ALL SELECT 'format', format('%d', value ->> '$.data.format') FROM records WHERE key = 'meta'";
    let mut select = store.prepare(sql).unwrap();
    let rows = select.query_map([], |row| Ok((row.get(0)?, row.get::<_, String>(1)?.into_bytes()))).unwrap();
    rows.map(Result::unwrap).collect()
}

fn files(directory: &Path) -> Content {
    let mut found = Content::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let (name, kind) = (entry.file_name().into_string().unwrap(), entry.file_type().unwrap());
        if kind.is_dir() {
            found.extend(
                files(&entry.path()).into_iter().map(|(inner, bytes)| (format!("{name}/{inner}"), bytes)),
            );
        } else if kind.is_file() {
            found.insert(name, fs::read(entry.path()).unwrap());
        }
    }
    found
}

fn compile_kill_at(library: &Path) {
    let mut compile = Command::new("cc");
    compile.args(["-shared", "-fPIC", "-o"]).arg(library).arg(tests_dir().join("it/upgrade/kill_at.c"));
    run(compile).exits(0);
}

/// Runs node1's master daemon until it kills itself at `point` or has raised the level. Returns whether it was killed.
fn is_killed_while_raising(cluster: &Cluster, point: usize) -> bool {
    let mut command = Command::new(devcluster_program().with_file_name("muster-masterd"));
    command.arg("--config").arg(cluster.node_dir(1).join("masterd.toml"));
    command.env("KILL_AT", point.to_string()).env("LD_PRELOAD", cluster.dir().join("kill_at.so"));
    let log = fs::File::options().create(true).append(true).open(cluster.dir().join("raising.log")).unwrap();
    let mut child = command.stdout(Stdio::null()).stderr(log).spawn().unwrap();
    // The trail is read from the store, after the entry has been applied.
    let is_raised = || cluster.gnt("cluster audit --action RaiseLevel").stdout.contains("level 6");
    let mut is_killed = false;
    wait_for("the daemon is killed or has raised the level", || {
        is_killed = child.try_wait().unwrap().is_some();
        is_killed || is_raised()
    });
    child.kill().unwrap();
    assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGKILL));
    is_killed
}

/// One daemon of node1, without a network.
struct Host {
    temp: tempfile::TempDir,
    daemon: &'static str,
}

impl Host {
    fn new(release: &str, daemon: &'static str) -> Self {
        let host =
            Host { temp: tempfile::Builder::new().prefix("muster-").tempdir_in("/tmp").unwrap(), daemon };
        unpack(release, host.temp.path());
        compile_kill_at(&host.path("kill_at.so"));
        let places = ["state", "run", "hooks", "storage", "os", "export"];
        let places = places.map(|name| format!("{name}_dir = {:?}\n", host.path("host").join(name)));
        fs::write(host.path("config.toml"), format!("name = 'node1'\n{}", places.concat())).unwrap();
        host
    }

    fn path(&self, name: &str) -> PathBuf {
        self.temp.path().join(name)
    }

    fn state(&self, name: &str) -> PathBuf {
        self.path("host/state").join(name)
    }

    /// Puts the release's files back.
    fn reset(&self) {
        let mut copy = Command::new("sh");
        copy.current_dir(self.temp.path()).args(["-ec", "rm -rf host; cp -a node1 host"]);
        run(copy).exits(0);
    }

    /// Runs the daemon until it listens or kills itself at `point`, and returns whether it did the latter.
    fn start(&self, point: Option<usize>) -> bool {
        let socket = self.path("host/run").join(format!("{}.sock", self.daemon));
        fs::remove_file(&socket).ok();
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--net", "env"]);
        if let Some(point) = point {
            command.args([
                format!("KILL_AT={point}"),
                format!("LD_PRELOAD={}", self.path("kill_at.so").display()),
            ]);
        }
        command.arg(devcluster_program().with_file_name(format!("muster-{}d", self.daemon)));
        command.arg("--config").arg(self.path("config.toml"));
        let mut child = command
            .stdout(Stdio::null())
            .stderr(fs::File::create(self.path("log")).unwrap())
            .spawn()
            .unwrap();
        wait_for("the daemon listens or ends", || socket.exists() || child.try_wait().unwrap().is_some());
        let listens = socket.exists();
        child.kill().unwrap();
        let status = child.wait().unwrap();
        assert_eq!(status.signal(), Some(libc::SIGKILL), "{}", fs::read_to_string(self.path("log")).unwrap());
        !listens
    }
}

mod labs {
    use super::*;

    #[test]
    fn the_store_of_67e0b052_survives_kills_during_its_migration() {
        survives_kills(V0_3_0, "master", store);
    }

    #[test]
    fn the_store_of_f737f81d_survives_kills_during_its_migration() {
        survives_kills(V0_2_0, "master", store);
    }

    #[test]
    fn a_node_of_5759b74_survives_kills_during_its_migration() {
        survives_kills(BEFORE_RAFT, "node", |directory| {
            let mut files = files(directory);
            // A write that was cut short leaves its temporary file.
            files.retain(|name, _| !name.ends_with(".new"));
            // A journal ends with zeros until it is opened again.
            for (_, bytes) in files.iter_mut().filter(|(name, _)| name.ends_with("journal")) {
                bytes.retain(|byte| *byte != 0);
            }
            files
        });
    }
}

mod long {
    use super::*;

    #[test]
    fn raising_the_level_survives_kills() {
        let cluster = &Cluster::of_build(&previous::programs(), &["--nodes", "1"], |_| {});
        for name in ["web1", "web2", "web3"] {
            previous::gnt(cluster, &format!("instance add -t file -n node1 -s 1M -o none {name}")).exits(0);
        }
        previous::stop(cluster, "master");
        previous::upgrade(cluster, "node1");
        compile_kill_at(&cluster.dir().join("kill_at.so"));
        let state = cluster.node_dir(1).join("state");
        let (old, copy) = (store(&state.join("master")), state.join(format!("master.before-{VERSION}")));

        // The first kills lead up to the commit. Every start after it applies that entry again, so the count starts anew.
        let is_committed = || {
            fs::read_to_string(cluster.dir().join("raising.log"))
                .unwrap()
                .contains("raised the cluster's level")
        };
        assert!(
            (1..)
                .step_by(3)
                .find(|point| !is_killed_while_raising(cluster, *point) || is_committed())
                .is_some()
        );
        let mut partial_copies = 0;
        for _ in (1..).take_while(|point| is_killed_while_raising(cluster, *point)) {
            partial_copies += usize::from(state.join(format!("master.before-{VERSION}.partial")).exists());
        }
        assert!(partial_copies > 0, "no kill has interrupted the copy");

        let instances = |content: Content| {
            Vec::from_iter(content.into_iter().filter(|(key, _)| key.starts_with("instance/")))
        };
        assert_eq!(store(&copy)["format"], b"5");
        assert_eq!(instances(old.clone()).len(), 3);
        assert!(instances(store(&copy)) == instances(old.clone()));
        assert!(instances(store(&state.join("master"))) == instances(old));
        cluster.devcluster(&["start", "master"]).exits(0);
        assert_eq!(cluster.info().level, 6);
        cluster.ok("instance remove -f web2");
    }

    #[test]
    fn the_store_of_5759b74_survives_kills_during_its_migration() {
        survives_kills(BEFORE_RAFT, "master", store);
    }

    #[test]
    fn the_store_of_8560023_survives_kills_during_its_migration() {
        survives_kills(FIRST_RAFT, "master", store);
    }
}
