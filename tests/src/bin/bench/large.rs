//! The costs that depend on the number of nodes: adding one, a fan-out, an idle master and a takeover.

use std::{
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use muster_devcluster::{Daemon, Layout};
use muster_proto::v1::{TagObject, TagsSet, operation::Operation};

use crate::{
    Failure,
    client::Client,
    figures::{Figures, Times},
    hooks, machine,
};

/// The nodes whose times make one figure.
const SAMPLE: usize = 20;
/// An idle master is watched for this long in each round, and for at most a minute.
const IDLE_PER_ROUND: Duration = Duration::from_millis(1500);
const TAKEOVERS_MAX: u32 = 7;
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn measure(
    layout: &Layout,
    baseline: Option<&Layout>,
    rounds: u32,
    figures: &mut Figures,
) -> Result<(), Failure> {
    let client = Client::connect(layout).await?;
    adding(&client, figures).await?;
    hooks::many_nodes(layout, &client, rounds, figures).await?;
    let layouts: Vec<&Layout> = std::iter::once(layout).chain(baseline).collect();
    idle(&layouts, IDLE_PER_ROUND * rounds.min(40), figures).await?;
    if layouts.iter().all(|layout| layout.pid_file(Daemon::Master(3)).exists()) {
        let mut times = vec![Times::default(); layouts.len()];
        for _ in 0..rounds.min(TAKEOVERS_MAX) {
            for (times, layout) in times.iter_mut().zip(&layouts) {
                times.add(takeover(layout).await?);
            }
        }
        let floor = times.get(1).map(|times| ("the baseline", times));
        figures.times("next job accepted after the master's death", &times[0], floor)?;
    }
    Ok(())
}

/// Reads from the job list how long `muster-devcluster up` took for each node. It starts four programs for one.
async fn adding(client: &Client, figures: &mut Figures) -> Result<(), Failure> {
    let mut floor = Times::default();
    for _ in 0..SAMPLE {
        let began = Instant::now();
        for program in ["gnt", "muster-hooksrv", "muster-hooksrv", "gnt"] {
            let program = std::env::current_exe()?.with_file_name(program);
            Command::new(program).arg("--version").stdout(Stdio::null()).status()?;
        }
        floor.add(began.elapsed());
    }
    let ended = client.nodes_added_ms().await?;
    let gaps: Vec<u64> = ended.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).collect();
    // The first gap is that of the third node.
    for end in [18, 198].into_iter().filter(|end| *end < gaps.len()).chain([gaps.len()]) {
        let mut times = Times::default();
        gaps[end.saturating_sub(SAMPLE)..end].iter().for_each(|gap| times.add(Duration::from_millis(*gap)));
        let what = format!("starting and adding node {}", end + 2);
        figures.times(&what, &times, Some(("four program starts", &floor)))?;
    }
    Ok(())
}

pub(crate) async fn idle(layouts: &[&Layout], time: Duration, figures: &mut Figures) -> Result<(), Failure> {
    let mut before = Vec::new();
    for layout in layouts {
        let master = Daemon::Master(Client::connect(layout).await?.master().await?);
        before.push((layout, master, machine::used_by(layout, master)?));
    }
    tokio::time::sleep(time).await;
    let mut shares = Vec::new();
    for (layout, master, used) in before {
        shares.push(100.0 * machine::used_by(layout, master)?.saturating_sub(used).div_duration_f64(time));
    }
    match shares.get(1) {
        Some(floor) => figures.ratio("idle master", shares[0], "% of a core", ("the baseline", *floor)),
        None => figures.number("idle master", shares[0], "% of a core"),
    }
}

/// Kills the master, and returns how long it took until another accepted a job. The daemon is then started again.
async fn takeover(layout: &Layout) -> Result<Duration, Failure> {
    let master = Client::connect(layout).await?.master().await?;
    let survivor = Client::connect_to(layout, master % 3 + 1).await?;
    let object = Some(TagObject { kind: "cluster".to_owned(), name: String::new() });
    let tag = TagsSet { object, tags: vec!["bench".to_owned()] };
    let began = Instant::now();
    machine::devcluster(layout, "kill", Daemon::Master(master), "")?;
    let job = loop {
        match survivor.submit(Operation::TagsSet(tag.clone()), true).await {
            Err(_) if began.elapsed() < TAKEOVER_TIMEOUT => {
                tokio::time::sleep(Duration::from_millis(20)).await
            }
            submitted => break submitted,
        }
    };
    let took = began.elapsed();
    machine::devcluster(layout, "start", Daemon::Master(master), "")?;
    survivor.follow(job?).await?;
    // Lets the restarted candidate catch up, and the new master connect to all nodes.
    tokio::time::sleep(Duration::from_secs(3)).await;
    Ok(took)
}
