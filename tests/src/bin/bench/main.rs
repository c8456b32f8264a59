//! muster-bench: how fast a cluster is, beside what the machine itself takes for the same. Measures only; decides nothing.
//!
//! ```text
//! muster-devcluster up --dir /tmp/bench --nodes 20
//! muster-bench --dir /tmp/bench
//! ```
//!
//! It makes instances `muster-bench-0`, `muster-bench-1`, ... and puts scripts into the nodes' hook directories.
//! In the end, and before it begins, it removes them and archives its jobs, those of an earlier run that was killed too: one run
//! at a time. Compare figures of one machine and one run only. docs/reference/performance.md says what they mean.

mod audit;
mod beside;
mod client;
mod console;
mod disks;
mod figures;
mod floor;
mod guest;
mod hooks;
mod hostile;
mod jobs;
mod large;
mod machine;
mod nbd;
mod problems;
mod restarts;
mod scale;
mod teams;
mod web;

use std::{
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
};

use clap::{Parser, value_parser};
use muster_devcluster::Layout;

use self::{client::Client, figures::Figures};

/// Measures a cluster of muster-devcluster beside floors of the same machine.
#[derive(Parser)]
struct Arguments {
    /// The cluster's directory
    #[arg(long, env = "MUSTER_DIR")]
    dir: PathBuf,
    /// How often each thing is measured
    #[arg(long, default_value_t = 40, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Clients that submit side by side, each with an instance of its own
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u32).range(1..))]
    clients: u32,
    /// Jobs of each client
    #[arg(long, default_value_t = 200, value_parser = value_parser!(u32).range(1..))]
    jobs: u32,
    /// Also measure a node daemon with 2 GiB, for which node1's is restarted
    #[arg(long)]
    large_daemon: bool,
    /// Then fill the cluster with so many instances, measure it again and leave them there
    #[arg(long)]
    instances: Option<u32>,
    /// Only measure a job beside so many connections to muster-web
    #[arg(long, value_parser = value_parser!(u32).range(1..=2000))]
    connections: Option<u32>,
    /// Only measure a job while so many browsers show the console
    #[arg(long, value_parser = value_parser!(u32).range(1..=1000), conflicts_with = "connections")]
    browsers: Option<u32>,
    /// Only measure jobs beside a hostile node and a hostile reader, for so many seconds
    #[arg(long, conflicts_with_all = ["connections", "browsers"])]
    hostile: Option<u32>,
    /// Only measure restarts of crashed guests, on a cluster with `--hypervisor qemu`
    #[arg(long, conflicts_with_all = ["connections", "browsers", "hostile", "instances"])]
    restarts: bool,
    /// Only measure plain and mirrored disks, on a cluster with `--hypervisor qemu`; combines with --restarts
    #[arg(long, conflicts_with_all = ["connections", "browsers", "hostile", "instances"])]
    disks: bool,
    /// Only measure what depends on the number of nodes; the takeover needs a cluster with `--masters 3`
    #[arg(long, conflicts_with_all = ["connections", "browsers", "hostile", "instances", "restarts", "disks"])]
    many_nodes: bool,
    /// Only fill a new cluster with so many instances, measure the console's pages, and leave the instances there
    #[arg(long, value_name = "INSTANCES", value_parser = value_parser!(u32).range(1..=60_000))]
    #[arg(conflicts_with_all = ["connections", "browsers", "hostile", "instances", "restarts", "disks", "many_nodes"])]
    console: Option<u32>,
    /// Only measure the idle master, and the time until a problem hook learns of a dead node
    #[arg(long, conflicts_with_all = ["connections", "browsers", "hostile", "instances", "restarts", "disks", "many_nodes", "console"])]
    problems: bool,
    /// Only measure an audit of so many instances, and a job during one; needs root and jq
    #[arg(long, value_name = "INSTANCES", value_parser = value_parser!(u32).range(1..=60_000))]
    #[arg(conflicts_with_all = ["connections", "browsers", "hostile", "instances", "restarts", "disks", "many_nodes", "console", "problems"])]
    audit: Option<u32>,
    /// Only fill a new cluster with so many projects of 100 instances and the baseline with as many instances, and compare them
    #[arg(long, requires = "baseline", value_parser = value_parser!(u32).range(1..=500))]
    projects: Option<u32>,
    /// A second cluster as the baseline: another release for the job rate, or a small cluster with --many-nodes
    #[arg(long, value_name = "DIR")]
    baseline: Option<PathBuf>,
    /// One JSON document
    #[arg(long)]
    json: bool,
    /// Serve as a floor: what a node does at the least (used by the program itself)
    #[arg(long, hide = true)]
    floor: bool,
    /// Run beside jobs (used by the program itself)
    #[arg(long, hide = true, requires = "count")]
    beside: Option<beside::Beside>,
    #[arg(long, hide = true)]
    count: Option<u32>,
}

type Failure = Box<dyn std::error::Error>;

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let ended = runtime.map_err(Failure::from).and_then(|runtime| runtime.block_on(run(&arguments)));
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            writeln!(io::stderr(), "muster-bench: {error}").ok();
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: &Arguments) -> Result<(), Failure> {
    if arguments.floor {
        return floor::serve().await;
    }
    let layout = Layout::open(&arguments.dir)?;
    if let (Some(beside), Some(count)) = (arguments.beside, arguments.count) {
        return beside::run(beside, &layout, count).await;
    }
    let client = Client::connect(&layout).await?;
    let mut figures = Figures::new(arguments.json);
    if let Some((projects, baseline)) = arguments.projects.zip(arguments.baseline.as_deref()) {
        let baseline = Client::connect(&Layout::open(baseline)?).await?;
        teams::measure(&client, &baseline, arguments, projects, &mut figures).await?;
        return figures.end();
    }
    if arguments.problems {
        problems::measure(&layout, &mut figures).await?;
        return figures.end();
    }
    if let Some(instances) = arguments.console {
        console::measure(&layout, &client, instances, arguments.rounds, &mut figures).await?;
        return figures.end();
    }
    clean_up(&layout, &client).await?;
    let measured = tokio::select! {
        measured = measure(&layout, &client, arguments, &mut figures) => measured,
        Ok(()) = tokio::signal::ctrl_c() => Err("interrupted".into()),
    };
    // The master may have been restarted.
    let client = Client::connect(&layout).await?;
    clean_up(&layout, &client).await?;
    measured?;
    if let Some(instances) = arguments.instances {
        scale::measure(&layout, &client, arguments, instances, &mut figures).await?;
    }
    figures.end()
}

async fn clean_up(layout: &Layout, client: &Client) -> Result<(), Failure> {
    hooks::remove_scripts(layout)?;
    client.clean_up().await
}

async fn measure(
    layout: &Layout,
    client: &Client,
    arguments: &Arguments,
    figures: &mut Figures,
) -> Result<(), Failure> {
    let connections = arguments.connections.map(|count| (beside::Beside::Connections, count));
    let browsers = arguments.browsers.map(|count| (beside::Beside::Browsers, count));
    if let Some(load) = connections.or(browsers) {
        client.job(client::add(0, "node1")).await?;
        return web::measure(layout, client, load, arguments.jobs, figures).await;
    }
    if let Some(instances) = arguments.audit {
        return audit::measure(layout, client, instances, arguments.rounds, figures).await;
    }
    if let Some(seconds) = arguments.hostile {
        return hostile::measure(layout, client, seconds, arguments.clients, figures).await;
    }
    let baseline = arguments.baseline.as_deref().map(Layout::open).transpose()?;
    if arguments.many_nodes {
        return large::measure(layout, baseline.as_ref(), arguments.rounds, figures).await;
    }
    if arguments.restarts {
        restarts::measure(layout, client, arguments.rounds, figures).await?;
    }
    if arguments.disks {
        disks::measure(layout, client, arguments.rounds, figures).await?;
    }
    if arguments.restarts || arguments.disks {
        return Ok(());
    }
    machine::idle_memory(layout, figures)?;
    for instance in 0..arguments.clients.max(10) {
        client.job(client::add(instance, "node1")).await?;
    }
    hooks::one_node(layout, client, arguments.rounds, figures).await?;
    if arguments.large_daemon {
        hooks::large_daemon(layout, client, arguments.rounds, figures).await?;
    }
    hooks::many_nodes(layout, client, arguments.rounds, figures).await?;
    jobs::commands(layout, arguments.rounds, figures)?;
    jobs::after_commit(client, arguments.rounds, figures).await?;
    jobs::together(layout, client, arguments, figures).await?;
    match baseline {
        Some(baseline) => jobs::rate_beside(client, &baseline, arguments, figures).await,
        None => Ok(()),
    }
}
