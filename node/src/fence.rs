//! Runs the site's fence command, which ensures that a node is off: `COMMAND NODE ADDRESS` on this host, without a
//! shell.
//!
//! | environment | |
//! |---|---|
//! | `PATH` | the usual directories |
//! | `GANETI_CLUSTER` | the cluster's name |
//!
//! The environment contains nothing else. The command runs in its own session, in `/`, with empty input. It may be run
//! again for the same failover (after a restart of the master), so it must succeed for a node that is already off. When
//! it exits, the rest of its session is killed. It is killed immediately when the requesting master may no longer be
//! the master, because the node may be in use again.

use std::{
    fs::File,
    future::Future,
    io::{self, Read, Seek, SeekFrom},
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use muster_core::names::NodeName;
use muster_host::{Command, End, Exit, Leftovers, Limits, Process};
use muster_proto::v1;
use rustix::process::{Signal, kill_process_group};
use tokio::task::spawn_blocking;
use tonic::Status;

use crate::{leases::LeaseEnd, node_command::Output};

/// A command that says more is ended: it fills the disk.
const OUTPUT_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// What is read of the output's end.
const TAIL_BYTES_MAX: u64 = 2048;
/// What is said of it.
const TAIL_LINES_MAX: usize = 8;

/// The reason why a node does not count as fenced.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FenceError {
    /// It would be looked for somewhere.
    #[error("the fence command {0:?} is not the absolute path of a program")]
    NotAbsolute(String),
    /// It did not begin.
    #[error("could not run the fence command {command}")]
    NotRun {
        command: String,
        #[source]
        source: io::Error,
    },
    /// It said that the node may not be off.
    #[error("the fence command {command} for {node} {how}{output}")]
    Failed {
        command: String,
        node: NodeName,
        how: String,
        /// The end of its output, in words.
        output: String,
    },
}

/// A request to fence a node.
#[derive(Debug, Clone)]
pub(crate) struct Fencing {
    pub(crate) command: String,
    pub(crate) node: NodeName,
    pub(crate) address: IpAddr,
    pub(crate) cluster: String,
}

impl Fencing {
    /// Reads it from a message.
    ///
    /// # Errors
    /// INVALID_ARGUMENT when there is no such node or address.
    pub(crate) fn parse(wire: v1::FenceStart) -> Result<Self, Status> {
        let node = NodeName::parse(&wire.node_name);
        let node = node.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let address = wire.address.parse();
        let address = address.map_err(|_| Status::invalid_argument("the node's address is not valid"))?;
        Ok(Fencing { command: wire.command, node, address, cluster: wire.cluster_name })
    }
}

/// Runs the command once, until it ends, its limit passes, or `over` comes. Its output is a file in `dir`, by which the next daemon
/// finds a command that this one leaves behind.
pub(crate) async fn fence(
    dir: PathBuf,
    what: Fencing,
    limit: Duration,
    over: impl Future<Output = LeaseEnd>,
) -> Result<(), FenceError> {
    if !Path::new(&what.command).is_absolute() {
        return Err(FenceError::NotAbsolute(what.command));
    }
    let Fencing { command, node, .. } = what.clone();
    let not_run = |source| FenceError::NotRun { command: command.clone(), source };
    let started = spawn_blocking(move || start(&dir, &what)).await;
    let (output, mut process) =
        started.unwrap_or_else(|error| Err(io::Error::other(error))).map_err(not_run)?;
    let limits = Limits {
        time: Some(limit),
        output: &[output.file()],
        output_bytes_max: OUTPUT_BYTES_MAX,
        leftovers: Leftovers::End,
    };
    let mut end = None;
    let group = process.pid();
    let killed = async {
        end = Some(over.await);
        // Without a grace, in which it could still switch something off. The group may be empty already.
        kill_process_group(group, Signal::KILL).unwrap_or_default();
    };
    let (ended, still_there) = process.finish(&limits, killed).await.map_err(not_run)?;
    if let Some(error) = still_there {
        // It is found when the daemon starts again.
        tracing::error!(%error, "cannot kill a fence command");
    }
    let how = match ended {
        End::Exit(Exit::Code(0)) => return Ok(()),
        End::Exit(Exit::Code(code)) => format!("failed with exit code {code}"),
        End::Exit(Exit::Signal(signal)) => format!("was killed by signal {signal}"),
        End::TimedOut => format!("did not finish within {} s and was killed", limit.as_secs()),
        End::TooMuchOutput => format!("wrote more than {OUTPUT_BYTES_MAX} bytes and was killed"),
        End::Cancelled => {
            format!("was killed because {}", end.map(|end| end.to_string()).unwrap_or_default())
        }
    };
    let output = spawn_blocking(move || tail(&output)).await.unwrap_or_default();
    Err(FenceError::Failed { command, node, how, output })
}

fn start(dir: &Path, what: &Fencing) -> io::Result<(Output, Process)> {
    let output = Output::make(dir)?;
    let command = Command {
        program: Path::new(&what.command),
        arguments: &[what.node.to_string(), what.address.to_string()],
        env: &[("GANETI_CLUSTER".to_owned(), what.cluster.clone())],
        directory: Path::new("/"),
        log: output.file(),
    };
    let process = command.spawn()?;
    Ok((output, process))
}

/// Formats the last lines of the output as the end of an error message.
fn tail(output: &Output) -> String {
    let mut bytes = Vec::new();
    // What can't be read is not shown.
    let read = File::open(output.path()).and_then(|mut file| {
        file.seek(SeekFrom::Start(output.bytes().saturating_sub(TAIL_BYTES_MAX)))?;
        file.take(TAIL_BYTES_MAX).read_to_end(&mut bytes)
    });
    read.unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let mut last: Vec<&str> = text.trim().lines().rev().take(TAIL_LINES_MAX).collect();
    last.reverse();
    muster_core::text::output_suffix(&last.join("\n"))
}

#[cfg(test)]
mod tests {
    use muster_host::error_chain;
    use muster_proto::transport::FENCE_LIMIT;
    use rustix::process::Pid;
    use std::{fs, future::pending, os::unix::fs::PermissionsExt};
    use tokio::time::timeout;

    use super::*;

    /// No wait of a test takes longer.
    const TEST_LIMIT: Duration = Duration::from_secs(30);

    struct Site(tempfile::TempDir);

    impl Site {
        fn new(text: &str) -> Self {
            let folder = tempfile::tempdir().unwrap();
            let script = folder.path().join("fence");
            fs::write(&script, format!("#!/bin/sh\ncd {}\n{text}\n", folder.path().display())).unwrap();
            fs::set_permissions(&script, fs::Permissions::from_mode(0o700)).unwrap();
            Site(folder)
        }

        fn file(&self, name: &str) -> PathBuf {
            self.0.path().join(name)
        }

        async fn fence(&self, limit: Duration) -> Result<(), String> {
            self.fence_until(limit, pending()).await
        }

        async fn fence_until(
            &self,
            limit: Duration,
            over: impl Future<Output = LeaseEnd>,
        ) -> Result<(), String> {
            let command = self.file("fence").display().to_string();
            let fenced = fence(self.file("outputs"), fencing(&command), limit, over).await;
            assert_eq!(fs::read_dir(self.file("outputs")).unwrap().count(), 0);
            fenced.map_err(|error| error_chain(&error).replace(&command, "COMMAND"))
        }

        /// The number that the script wrote of one of its processes.
        async fn process(&self) -> Pid {
            let read = || fs::read_to_string(self.file("pid")).ok()?.strip_suffix('\n')?.parse().ok();
            Pid::from_raw(eventually(read).await).unwrap()
        }
    }

    fn fencing(command: &str) -> Fencing {
        let (node, address) = (NodeName::parse("node2").unwrap(), "192.0.2.2".parse().unwrap());
        Fencing { command: command.to_owned(), node, address, cluster: "dev".to_owned() }
    }

    #[tokio::test]
    async fn a_command_that_is_being_written_is_waited_for() {
        let site = Site::new("true");
        // Keeps it open for a while, and says when it has it.
        let mut writer = std::process::Command::new("sh")
            .args(["-c", "exec 3>>\"$0\"; echo open; exec sleep 0.3"])
            .arg(site.file("fence"))
            .stdout(std::process::Stdio::piped())
            .spawn()
            .unwrap();
        std::io::Read::read_exact(writer.stdout.as_mut().unwrap(), &mut [0; 5]).unwrap();
        site.fence(TEST_LIMIT).await.unwrap();
        writer.wait().unwrap();
    }

    async fn eventually<T>(mut look: impl FnMut() -> Option<T>) -> T {
        let wait = async {
            loop {
                match look() {
                    Some(found) => return found,
                    None => tokio::time::sleep(Duration::from_millis(10)).await,
                }
            }
        };
        timeout(TEST_LIMIT, wait).await.expect("the test's limit has passed")
    }

    /// Nobody reaps a grandchild but init, which may not do so at once.
    async fn gone(process: Pid) {
        let stat = PathBuf::from(format!("/proc/{}/stat", process.as_raw_pid()));
        let dead = || match fs::read_to_string(&stat) {
            Ok(text) => text.rsplit(") ").next()?.starts_with(['Z', 'X']).then_some(()),
            Err(_) => Some(()),
        };
        eventually(dead).await;
    }

    #[tokio::test]
    async fn exit_0_is_fenced_and_the_command_sees_only_what_is_documented() {
        let site = Site::new("echo \"$@\" > args; env > env; cat > stdin; pwd -P > /dev/null");
        assert_eq!(site.fence(FENCE_LIMIT).await, Ok(()));
        assert_eq!(fs::read_to_string(site.file("args")).unwrap(), "node2 192.0.2.2\n");
        assert_eq!(fs::read_to_string(site.file("stdin")).unwrap(), "");
        let env = fs::read_to_string(site.file("env")).unwrap();
        let names = env.lines().map(|line| line.split_once('=').unwrap().0);
        // The shell sets these three by itself.
        let mut names: Vec<&str> =
            names.filter(|name| !["PWD", "OLDPWD", "_", "SHLVL"].contains(name)).collect();
        names.sort_unstable();
        assert_eq!(names, ["GANETI_CLUSTER", "PATH"]);
        assert!(env.contains("GANETI_CLUSTER=dev\n"), "{env}");
        // A master that was restarted in the middle runs it again.
        assert_eq!(site.fence(FENCE_LIMIT).await, Ok(()));
    }

    #[tokio::test]
    async fn a_failure_shows_the_last_lines() {
        let loud = "i=0; while [ $i -lt 20000 ]; do echo line $i; i=$((i+1)); done";
        let site = Site::new(&format!("{loud}; printf 'no \\033 power switch\\n\\n' >&2; exit 3"));
        let error = site.fence(FENCE_LIMIT).await.unwrap_err();
        assert!(
            error.starts_with("the fence command COMMAND for node2 failed with exit code 3; output: "),
            "{error}"
        );
        assert!(error.ends_with("line 19998\nline 19999\nno \x1b power switch"), "{error}");
        assert!(!error.contains("line 19900"), "{error}");
        let error = Site::new("exit 1").fence(FENCE_LIMIT).await.unwrap_err();
        assert_eq!(error, "the fence command COMMAND for node2 failed with exit code 1");
        let error = Site::new("kill -9 $$").fence(FENCE_LIMIT).await.unwrap_err();
        assert_eq!(error, "the fence command COMMAND for node2 was killed by signal 9");
    }

    #[tokio::test]
    async fn a_command_that_hangs_is_killed_with_its_group() {
        let site = Site::new("echo asking; sleep 600 & echo $! > pid; wait");
        let error = site.fence(Duration::from_secs(1)).await.unwrap_err();
        let expected =
            "the fence command COMMAND for node2 did not finish within 1 s and was killed; output: asking";
        assert_eq!(error, expected);
        gone(site.process().await).await;
    }

    #[tokio::test]
    async fn what_a_command_leaves_behind_does_not_hold_the_job() {
        let site = Site::new("sleep 600 & echo $! > pid");
        assert_eq!(timeout(TEST_LIMIT, site.fence(FENCE_LIMIT)).await.unwrap(), Ok(()));
        gone(site.process().await).await;
        // One that has left the group holds the output open.
        let site = Site::new("setsid -f sh -c 'echo $$ > pid; exec sleep 600'; sleep 0.2");
        assert_eq!(timeout(TEST_LIMIT, site.fence(FENCE_LIMIT)).await.unwrap(), Ok(()));
        rustix::process::kill_process(site.process().await, Signal::KILL).unwrap();
    }

    #[tokio::test]
    async fn m8_a_command_whose_master_may_be_none_is_killed_without_a_grace() {
        let site = Site::new("trap 'echo acted > acted' TERM; sleep 600 & echo $! > pid; wait; wait");
        let over = async {
            site.process().await;
            LeaseEnd::Silence
        };
        let error = site.fence_until(FENCE_LIMIT, over).await.unwrap_err();
        let expected =
            "the fence command COMMAND for node2 was killed because the master has been unresponsive for 3 s";
        assert_eq!(error, expected);
        gone(site.process().await).await;
        assert!(!site.file("acted").exists());
    }

    #[tokio::test]
    async fn what_an_earlier_daemon_left_running_is_found_by_its_output() {
        let site = Site::new("sleep 600 & echo $! > pid; wait");
        let (dir, what) = (site.file("outputs"), fencing(&site.file("fence").display().to_string()));
        let started = start(&dir, &what).unwrap();
        let process = site.process().await;
        spawn_blocking(move || crate::node_command::clean(&dir)).await.unwrap().unwrap();
        gone(process).await;
        drop(started);
    }

    #[tokio::test]
    async fn a_program_that_is_missing_or_no_path_is_told() {
        let site = Site::new("exit 0");
        fs::remove_file(site.file("fence")).unwrap();
        let error = site.fence(FENCE_LIMIT).await.unwrap_err();
        assert!(error.starts_with("could not run the fence command COMMAND: "), "{error}");
        assert!(error.contains("No such file"), "{error}");
        let fenced = fence(site.file("outputs"), fencing("sh"), FENCE_LIMIT, pending()).await;
        assert!(matches!(fenced, Err(FenceError::NotAbsolute(_))));
    }
}
