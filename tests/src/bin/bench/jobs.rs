//! Jobs without scripts: whole commands, many clients at once, and what comes after the commit.

use std::{
    fs::OpenOptions,
    io::Write,
    process::{Command, Stdio},
    time::Instant,
};

use muster_devcluster::Layout;

use crate::{
    Arguments, Failure,
    client::{Client, modify, name},
    figures::{Figures, Times},
    machine,
};

/// `gnt-instance modify` beside `gnt-instance list`, each as an operator types it.
pub(crate) fn commands(layout: &Layout, rounds: u32, figures: &mut Figures) -> Result<(), Failure> {
    let gnt = |arguments: &[&str]| {
        let began = Instant::now();
        let ended = Command::new(layout.bin().join("gnt-instance"))
            .args(arguments)
            .env("MUSTER_SOCKET", layout.master_socket(1))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status()?;
        if ended.success() {
            Ok(began.elapsed())
        } else {
            Err(Failure::from(format!("gnt-instance {arguments:?} failed")))
        }
    };
    let (mut modify, mut list) = (Times::default(), Times::default());
    let instance = name(0);
    for round in 0..rounds {
        let memory = format!("{}M", 200 + round);
        modify.add(gnt(&["modify", "-m", &memory, &instance])?);
        list.add(gnt(&["list"])?);
    }
    figures.times("gnt-instance modify, whole command", &modify, Some(("gnt-instance list", &list)))
}

/// The end of a job after its commit: no script is there.
pub(crate) async fn after_commit(client: &Client, rounds: u32, figures: &mut Figures) -> Result<(), Failure> {
    let (mut changed, mut dry, mut post) = (Times::default(), Times::default(), Times::default());
    for round in 0..rounds {
        changed.add(client.job(modify(0, round)).await?);
        dry.add(client.dry_run(modify(0, round + 1)).await?);
        post.add(client.post_phase(modify(0, round + 2)).await?);
    }
    figures.times("post phase without scripts", &post, None)?;
    figures.times(
        "a job that changes something",
        &changed,
        Some(("its dry run: no commit, no post phase", &dry)),
    )
}

/// Many clients, each with jobs one after another, beside the disk.
pub(crate) async fn together(
    layout: &Layout,
    client: &Client,
    arguments: &Arguments,
    figures: &mut Figures,
) -> Result<(), Failure> {
    let mut disk = Times::default();
    let mut file = OpenOptions::new().create(true).append(true).open(layout.dir().join("bench-disk"))?;
    for _ in 0..arguments.rounds.max(100) {
        let began = Instant::now();
        file.write_all(&[b'x'; 200])?;
        file.sync_data()?;
        disk.add(began.elapsed());
    }
    figures.times("fdatasync of one record", &disk, None)?;

    let used = machine::processor_time(layout)?;
    let began = Instant::now();
    let clients = (0..arguments.clients).map(|number| async move {
        let mut times = Vec::new();
        for round in 0..arguments.jobs {
            times.push(client.job(modify(number, round)).await?);
        }
        Ok::<_, Failure>(times)
    });
    let mut times = Times::default();
    for done in futures::future::join_all(clients).await {
        done?.into_iter().for_each(|time| times.add(time));
    }
    let count = f64::from(arguments.clients) * f64::from(arguments.jobs);
    let took = began.elapsed();
    figures.times(&format!("a job beside {} others", arguments.clients - 1), &times, None)?;
    figures.number(
        &format!("jobs of {} clients", arguments.clients),
        count / took.as_secs_f64(),
        "a second",
    )?;
    let used = machine::processor_time(layout)?.saturating_sub(used);
    figures.number("processor time of all daemons", used.as_secs_f64() * 1e3 / count, "ms a job")
}
