//! What hook scripts cost: how much longer a job takes with them than without.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
    time::Instant,
};

use muster_devcluster::{Daemon, Layout};
use muster_proto::v1::{NodeRemove, operation::Operation};

use crate::{
    Failure,
    client::{Client, modify},
    figures::{Figures, Times},
    floor::Floor,
    machine,
};

/// What its scripts are called.
const NAME: &str = "muster-bench";
/// The directories that it puts scripts into.
const ONE: &str = "instance-modify-pre.d";
const MANY: &str = "node-remove-pre.d";
pub(crate) const AUDITED: &str = "effect-create-pre.d";

/// Removes the scripts of this run and of one that was killed.
pub(crate) fn remove_scripts(layout: &Layout) -> Result<(), Failure> {
    for node in 1.. {
        let hooks = layout.node(node).join("hooks");
        if !hooks.is_dir() {
            return Ok(());
        }
        for folder in [ONE, MANY, AUDITED] {
            let Ok(entries) = fs::read_dir(hooks.join(folder)) else { continue };
            for entry in entries {
                let path = entry?.path();
                if path.to_string_lossy().ends_with(NAME) {
                    fs::remove_file(path)?;
                }
            }
        }
    }
    Ok(())
}

/// Puts as many programs into a hook directory; that directory.
pub(crate) fn put(
    layout: &Layout,
    node: u32,
    folder: &str,
    program: &Path,
    count: u32,
) -> Result<PathBuf, Failure> {
    let folder = layout.node(node).join("hooks").join(folder);
    fs::create_dir_all(&folder)?;
    for number in 0..count {
        fs::hard_link(program, folder.join(format!("{number:03}-{NAME}")))?;
    }
    Ok(folder)
}

/// A program that only ends, without libraries.
fn trivial_program(layout: &Layout) -> Result<PathBuf, Failure> {
    let (source, program) = (layout.dir().join("bench-true.c"), layout.dir().join("bench-true"));
    if !program.exists() {
        fs::write(&source, "int main(void) { return 0; }\n")?;
        let made = Command::new("cc").args(["-O2", "-static", "-o"]).arg(&program).arg(&source).status()?;
        if !made.success() {
            return Err("cc could not make a static program".into());
        }
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
    }
    Ok(program)
}

/// 1, 10 and 100 programs on the master's own node, beside `run-parts`.
pub(crate) async fn one_node(
    layout: &Layout,
    client: &Client,
    rounds: u32,
    figures: &mut Figures,
) -> Result<(), Failure> {
    let program = trivial_program(layout)?;
    let mut bare = Times::default();
    for round in 0..rounds {
        bare.add(client.job(modify(0, round)).await?);
    }
    figures.times("a job without scripts", &bare, None)?;
    for count in [1, 10, 100] {
        let folder = put(layout, 1, ONE, &program, count)?;
        let (mut jobs, mut floor) = (Times::default(), Times::default());
        for round in 0..rounds {
            jobs.add(client.job(modify(0, round)).await?);
            let began = Instant::now();
            Command::new("run-parts").arg(&folder).status()?;
            floor.add(began.elapsed());
        }
        let what = format!("{count} scripts before a job on one node");
        figures.times(&what, &jobs.less(bare.median()), Some(("run-parts", &floor)))?;
        remove_scripts(layout)?;
    }
    Ok(())
}

/// One program, started by a node daemon that has touched 2 GiB, beside the same from one that has not.
pub(crate) async fn large_daemon(
    layout: &Layout,
    client: &Client,
    rounds: u32,
    figures: &mut Figures,
) -> Result<(), Failure> {
    let library = layout.dir().join("bench-touch.so");
    make_library(&library)?;
    put(layout, 1, ONE, &trivial_program(layout)?, 1)?;
    let mut all = Vec::new();
    for preload in ["", library.to_str().ok_or("the directory is not text")?] {
        restart_node(layout, preload)?;
        // The first one finds the connection lost.
        client.job(modify(0, 0)).await?;
        let mut jobs = Times::default();
        for round in 0..rounds {
            jobs.add(client.job(modify(0, round)).await?);
        }
        all.push(jobs);
    }
    restart_node(layout, "")?;
    remove_scripts(layout)?;
    figures.times("a job with a script, 2 GiB in the daemon", &all[1], Some(("a small daemon", &all[0])))
}

/// A library that fills the memory of a program which is no keeper.
fn make_library(library: &Path) -> Result<(), Failure> {
    let source = library.with_extension("c");
    fs::write(&source, include_str!("touch.c"))?;
    let made =
        Command::new("cc").args(["-O1", "-shared", "-fPIC", "-o"]).arg(library).arg(&source).status()?;
    if made.success() { Ok(()) } else { Err("cc could not make a library".into()) }
}

fn restart_node(layout: &Layout, preload: &str) -> Result<(), Failure> {
    machine::devcluster(layout, "kill", Daemon::Node(1), "")?;
    machine::devcluster(layout, "start", Daemon::Node(1), preload)
}

/// No script and one on every node but one, beside `xargs` running as many.
pub(crate) async fn many_nodes(
    layout: &Layout,
    client: &Client,
    rounds: u32,
    figures: &mut Figures,
) -> Result<(), Failure> {
    let nodes = u32::try_from(client.node_count().await?)?;
    if nodes < 3 {
        return Ok(());
    }
    let asked = nodes - 1;
    let last = || Operation::NodeRemove(NodeRemove { name: format!("node{nodes}") });
    let servers = Floor::start(layout, asked).await?;
    let (mut jobs, mut floor) = (Times::default(), Times::default());
    for _ in 0..rounds {
        jobs.add(client.pre_phase(last()).await?);
        floor.add(servers.call_all().await?);
    }
    drop(servers);
    figures.times(
        &format!("no script on each of {asked} nodes"),
        &jobs,
        Some(("bare gRPC calls", &floor)),
    )?;

    let (script, list) = (layout.dir().join("bench-exit"), layout.dir().join("bench-list"));
    fs::write(&script, "#!/bin/sh\nexit 0\n")?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    fs::write(&list, "x\n".repeat(usize::try_from(asked)?))?;
    (1..=nodes).try_for_each(|node| put(layout, node, MANY, &script, 1).map(drop))?;
    // The first run on a node starts its supervisor.
    client.pre_phase(last()).await?;
    let (mut jobs, mut floor) = (Times::default(), Times::default());
    for _ in 0..rounds {
        jobs.add(client.pre_phase(last()).await?);
        let began = Instant::now();
        Command::new("xargs").args(["-P2", "-n1", "-a"]).arg(&list).arg(&script).status()?;
        floor.add(began.elapsed());
    }
    figures.times(&format!("one script on each of {asked} nodes"), &jobs, Some(("xargs -P2", &floor)))?;
    remove_scripts(layout)
}
