//! The cost of `gnt-hooks audit` beside that of starting its scripts, and the time of a job during an audit.

use std::{
    fs,
    num::NonZero,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use muster_devcluster::Layout;
use tokio::time::sleep;

use crate::{
    Failure,
    client::{Client, add, modify},
    figures::{Figures, Times},
    hooks::{AUDITED, put, remove_scripts},
};

/// The cheapest script, and a guard of the cookbook, which needs `jq`.
const SCRIPTS: [(&str, &str); 2] = [
    ("exit 0", "#!/bin/sh\nexit 0\n"),
    ("60-memory-limit", include_str!("../../../../deploy/examples/hooks/60-memory-limit")),
];
/// The scripts that a node's sandbox runs at once, if it has so many CPUs.
const RUNS_MAX: usize = 4;
/// The pause between two jobs. Without one, the audit would get no CPU time.
const JOB_PAUSE: Duration = Duration::from_millis(20);

/// Needs a cluster without other instances or scripts.
pub(crate) async fn measure(
    layout: &Layout,
    client: &Client,
    instances: u32,
    rounds: u32,
    figures: &mut Figures,
) -> Result<(), Failure> {
    client.jobs((0..instances).map(|number| add(number, "node1"))).await?;
    let operation_file = layout.dir().join("bench-operation.json");
    install(layout, &format!("#!/bin/sh\ncp \"$GANETI_OPERATION_PATH\" '{}'\n", operation_file.display()))?;
    client.dry_run(add(instances, "node1")).await?;
    for (name, text) in SCRIPTS {
        let script = install(layout, text)?;
        let began = Instant::now();
        finish(start_audit(layout)?)?;
        let audit = began.elapsed();
        let floor = start_scripts(layout, &script, &operation_file, instances)?;
        let what = format!("audit of {instances} by {name}");
        figures.ratio(&what, audit.as_secs_f64() * 1e3, "ms", ("xargs -P", floor.as_secs_f64() * 1e3))?;
    }
    let (mut alone, mut beside) = (Times::default(), Times::default());
    for round in 0..rounds {
        sleep(JOB_PAUSE).await;
        alone.add(client.job(modify(0, round)).await?);
    }
    let (mut audit, mut round) = (start_audit(layout)?, rounds);
    while audit.try_wait()?.is_none() {
        sleep(JOB_PAUSE).await;
        beside.add(client.job(modify(0, round)).await?);
        round += 1;
    }
    finish(audit)?;
    figures.times("a job during an audit", &beside, Some(("the same without", &alone)))
}

/// Makes a script the only guard, and returns its file.
fn install(layout: &Layout, text: &str) -> Result<PathBuf, Failure> {
    remove_scripts(layout)?;
    let script = layout.dir().join("bench-guard");
    fs::write(&script, text)?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    put(layout, 1, AUDITED, &script, 1)?;
    Ok(script)
}

fn start_audit(layout: &Layout) -> Result<Child, Failure> {
    let mut command = Command::new(layout.bin().join("gnt-hooks"));
    command.arg("audit").env("MUSTER_SOCKET", layout.master_socket(1));
    Ok(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?)
}

fn finish(mut audit: Child) -> Result<(), Failure> {
    let status = audit.wait()?;
    if status.success() { Ok(()) } else { Err(format!("gnt-hooks audit ended with {status}").into()) }
}

/// Starts a script so many times without a sandbox, as many at once as an audit does.
fn start_scripts(
    layout: &Layout,
    script: &Path,
    operation_file: &Path,
    count: u32,
) -> Result<Duration, Failure> {
    let list = layout.dir().join("bench-list");
    fs::write(&list, "x\n".repeat(usize::try_from(count)?))?;
    let at_once = std::thread::available_parallelism().map_or(1, NonZero::get).min(RUNS_MAX);
    let mut xargs = Command::new("xargs");
    xargs.arg(format!("-P{at_once}")).args(["-n1", "-a"]).arg(&list).arg(script);
    let began = Instant::now();
    let status = xargs.env("GANETI_OPERATION_PATH", operation_file).status()?;
    if status.success() { Ok(began.elapsed()) } else { Err(format!("xargs ended with {status}").into()) }
}
