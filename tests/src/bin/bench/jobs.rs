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
    client::{Client, add, modify, name},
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
    let (times, rate) = side_by_side(client, arguments).await?;
    figures.times(&format!("a job beside {} others", arguments.clients - 1), &times, None)?;
    figures.number(&format!("jobs of {} clients", arguments.clients), rate, "a second")?;
    let count = f64::from(arguments.clients) * f64::from(arguments.jobs);
    let used = machine::processor_time(layout)?.saturating_sub(used);
    figures.number("processor time of all daemons", used.as_secs_f64() * 1e3 / count, "ms a job")
}

/// Runs the jobs of all clients; returns their times, and how many ended per second.
async fn side_by_side(client: &Client, arguments: &Arguments) -> Result<(Times, f64), Failure> {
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
    Ok((times, f64::from(arguments.clients) * f64::from(arguments.jobs) / began.elapsed().as_secs_f64()))
}

/// Measures the job rate of two clusters in turns, and reports the means.
pub(crate) async fn rate_beside(
    client: &Client,
    baseline: &Layout,
    arguments: &Arguments,
    figures: &mut Figures,
) -> Result<(), Failure> {
    const TURNS: u32 = 5;
    let other = Client::connect(baseline).await?;
    other.clean_up().await?;
    other.jobs((0..arguments.clients).map(|number| add(number, "node1"))).await?;
    let mut means = [0.0; 2];
    for _ in 0..TURNS {
        for (mean, client) in means.iter_mut().zip([client, &other]) {
            client.archive().await?;
            *mean += side_by_side(client, arguments).await?.1 / f64::from(TURNS);
        }
    }
    other.clean_up().await?;
    figures.ratio("jobs, in turns with the baseline", means[0], "a second", ("the baseline", means[1]))
}
