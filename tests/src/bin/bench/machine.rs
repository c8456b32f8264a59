//! What the daemons of a cluster use of the machine.

use std::{fs, process::Command, time::Duration};

use muster_devcluster::{Daemon, Layout};

use crate::{Failure, figures::Figures};

fn pid(layout: &Layout, daemon: Daemon) -> Result<String, Failure> {
    Ok(fs::read_to_string(layout.pid_file(daemon))?.trim().to_owned())
}

/// Memory that is a daemon's own, in MiB: without the pages of its program.
pub(crate) fn memory_mib(layout: &Layout, daemon: Daemon) -> Result<f64, Failure> {
    status_mib(&pid(layout, daemon)?, "RssAnon:")
}

fn status_mib(pid: &str, field: &str) -> Result<f64, Failure> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let kib = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<f64>().ok());
    Ok(kib.ok_or("the system does not tell how much memory a daemon has")? / 1024.0)
}

pub(crate) fn idle_memory(layout: &Layout, figures: &mut Figures) -> Result<(), Failure> {
    figures.number("memory of the master", memory_mib(layout, Daemon::Master(1))?, "MiB")?;
    figures.number("memory of a node", memory_mib(layout, Daemon::Node(2))?, "MiB")
}

/// Tells the most memory that the master has had since this was last told, with the pages of its program.
pub(crate) fn most_memory(layout: &Layout, figures: &mut Figures, when: &str) -> Result<(), Failure> {
    let master = pid(layout, Daemon::Master(1))?;
    figures.number(&format!("most memory of the master {when}"), status_mib(&master, "VmHWM:")?, "MiB")?;
    // Has the system begin again with what there is now.
    Ok(fs::write(format!("/proc/{master}/clear_refs"), "5")?)
}

/// Runs `muster-devcluster` with a verb for one daemon.
pub(crate) fn devcluster(layout: &Layout, verb: &str, daemon: Daemon, preload: &str) -> Result<(), Failure> {
    let mut command = Command::new(std::env::current_exe()?.with_file_name("muster-devcluster"));
    command.arg("--dir").arg(layout.dir()).args([verb, &daemon.to_string()]).env("LD_PRELOAD", preload);
    if command.status()?.success() {
        Ok(())
    } else {
        Err(format!("muster-devcluster {verb} {daemon} failed").into())
    }
}

/// Processor time that the master and all nodes have used.
pub(crate) fn processor_time(layout: &Layout) -> Result<Duration, Failure> {
    let mut all = Duration::ZERO;
    let nodes = (1..).map(Daemon::Node).take_while(|node| layout.pid_file(*node).exists());
    for daemon in std::iter::once(Daemon::Master(1)).chain(nodes) {
        all += used(&pid(layout, daemon)?)?;
    }
    Ok(all)
}

/// Returns the CPU time that a daemon has used.
pub(crate) fn used_by(layout: &Layout, daemon: Daemon) -> Result<Duration, Failure> {
    used(&pid(layout, daemon)?)
}

/// Processor time that a process has used.
pub(crate) fn used(pid: &str) -> Result<Duration, Failure> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let fields: Vec<&str> = stat.rsplit_once(')').ok_or("no process")?.1.split_whitespace().collect();
    // In the system's clock ticks, 100 a second.
    Ok(Duration::from_millis((fields[11].parse::<u64>()? + fields[12].parse::<u64>()?) * 10))
}
