//! The daemon's archives, and the tasks that sample the nodes and save. The console samples the guests.
//!
//! The archives hold all projects' points, so read them only by a UUID that the master has listed for the user.

use std::{
    path::{Path, PathBuf},
    sync::Mutex,
    time::Duration,
};

use muster_client::{Master, ask, fields};
use muster_host::{
    error_chain, lock,
    tasks::{self, Task},
    wall_clock_ms,
};
use muster_proto::v1::{NodeInfo, SummarizeRequest};
use tokio::{task::spawn_blocking, time::sleep};

use super::{Sample, Values, archive::Archive, files};

pub(crate) static GUESTS: Mutex<Archive> = Mutex::new(Archive::new());
pub(crate) static NODES: Mutex<Archive> = Mutex::new(Archive::new());

/// A node's values are averages over a minute, and each minute of a graph needs one.
const NODE_PERIOD_MS: u64 = 30_000;
/// The pause after a save grows with its size, so that a large cluster does not wear out the disk.
const SAVE_PAUSE_PER_ROW: Duration = Duration::from_millis(5);
const SAVE_PAUSE_MIN: Duration = Duration::from_secs(2);
const SAVE_PAUSE_MAX: Duration = Duration::from_secs(60);

/// Loads the archives, and saves them from now on. No fault of their files stops the daemon.
pub(crate) fn open(state_dir: &Path) {
    for (name, archive) in [("guests", &GUESTS), ("nodes", &NODES)] {
        let directory = state_dir.join("graphs").join(name);
        match files::load(&directory) {
            Ok(loaded) => {
                *lock(archive) = loaded;
                Task::optional("graph-files").spawn(run_saver(directory, archive));
            }
            Err(error) => {
                tracing::error!("graphs will not be saved: cannot use {}: {error}", directory.display())
            }
        }
    }
}

async fn run_saver(directory: PathBuf, archive: &'static Mutex<Archive>) {
    let (mut pause, mut has_failed) = (SAVE_PAUSE_MIN, false);
    loop {
        tasks::pass();
        sleep(pause.clamp(SAVE_PAUSE_MIN, SAVE_PAUSE_MAX)).await;
        if lock(archive).unsaved.is_empty() {
            continue;
        }
        let directory = directory.clone();
        let saved = match spawn_blocking(move || files::save(&directory, archive)).await {
            Ok(saved) => saved,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_shutting_down) => return,
        };
        match (&saved, has_failed) {
            (Err(error), false) => tracing::error!(error = error_chain(error), "cannot save the graphs"),
            (Ok(_), true) => tracing::info!("the graphs are saved again"),
            (Err(_), true) | (Ok(_), false) => {}
        }
        has_failed = saved.is_err();
        pause =
            saved.map_or(SAVE_PAUSE_MAX, |rows| SAVE_PAUSE_PER_ROW * u32::try_from(rows).unwrap_or(u32::MAX));
    }
}

/// Returns a node's CPU use, load average, used MiB of memory, and the pressures of CPU, memory and I/O. All but the
/// memory are thousandths.
pub(crate) fn node_values(node: &NodeInfo) -> Option<Values> {
    let (state, load) = (fields::node_report(node)?, node.load.unwrap_or_default());
    let [used, average] = [load.cpu_permille, load.load_average_milli].map(|it| it.map(u64::from));
    let [cpu, memory, io] = fields::PRESSURES.map(|(_, _, of)| of(load).map(|it| u64::from(it.permille)));
    let used_mib = state.memory_total_mib.saturating_sub(state.memory_free_mib);
    Some([used, average, Some(used_mib), cpu, memory, io, None])
}

fn node_sample(node: &NodeInfo) -> Option<Sample<'_>> {
    Some(Sample { uuid: &node.uuid, values: node_values(node)?, interval_ms: NODE_PERIOD_MS })
}

/// Samples the nodes from now on.
pub(crate) fn sample_nodes(master: Master) {
    let summarize =
        |master: Master| async move { master.summaries().summarize_nodes(SummarizeRequest {}).await };
    Task::optional("node-samples").spawn(async move {
        loop {
            tasks::pass();
            match ask(&master, summarize).await {
                Ok(listed) => {
                    let samples = Vec::from_iter(listed.nodes.iter().filter_map(node_sample));
                    lock(&NODES).add(wall_clock_ms(), &samples);
                }
                Err(status) => tracing::debug!(error = status.message(), "cannot sample the nodes"),
            }
            sleep(Duration::from_millis(NODE_PERIOD_MS)).await;
        }
    });
}
