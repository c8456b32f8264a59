//! A QEMU guest on node1: its process, and its operator socket.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    time::Duration,
};

use muster_devcluster::{Daemon, Layout};
use serde_json::{Value, json};

use crate::Failure;

/// The longest wait for QEMU or the cluster.
pub(crate) const LIMIT: Duration = Duration::from_secs(60);

pub(crate) struct Guest {
    pid_file: PathBuf,
    operator: PathBuf,
}

/// Reads a pid file, if its process exists.
pub(crate) fn live_pid(file: &Path) -> Option<i32> {
    let pid = fs::read_to_string(file).ok()?.trim().parse().ok()?;
    Path::new(&format!("/proc/{pid}")).exists().then_some(pid)
}

impl Guest {
    pub(crate) fn of(layout: &Layout, instance_uuid: &str) -> Self {
        Guest {
            pid_file: layout.node(1).join("state/node/qemu").join(instance_uuid).join("pid"),
            operator: layout.socket(Daemon::Node(1)).with_file_name(format!("{instance_uuid}.o")),
        }
    }

    pub(crate) fn pid(&self) -> Option<i32> {
        live_pid(&self.pid_file)
    }

    /// Returns the pid of a guest that was started.
    pub(crate) fn running_pid(&self) -> Result<i32, Failure> {
        Ok(self.pid().ok_or("the guest has no QEMU process: start the cluster with --hypervisor qemu")?)
    }

    /// Executes a QMP command, and returns its result.
    pub(crate) fn qmp(&self, command: &str, arguments: &Value) -> Result<Value, Failure> {
        let mut stream = UnixStream::connect(&self.operator)?;
        stream.set_read_timeout(Some(LIMIT))?;
        let request = json!({ "execute": command, "arguments": arguments, "id": 1 });
        writeln!(stream, r#"{{"execute":"qmp_capabilities"}}{request}"#)?;
        for line in BufReader::new(stream).lines() {
            let answer: Value = serde_json::from_str(&line?)?;
            if answer["id"] == 1 {
                let refused = || format!("QEMU refused {command}: {}", answer["error"]["desc"]);
                return Ok(answer.get("return").ok_or_else(refused)?.clone());
            }
        }
        Err(format!("QEMU exited during {command}").into())
    }
}
