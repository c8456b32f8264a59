//! The time from a guest's crash to its new process, beside that of a manual start.

use std::time::{Duration, Instant};

use muster_devcluster::Layout;
use muster_proto::v1::{InstanceAdd, InstanceStart, operation::Operation};
use rustix::process::{Pid, Signal, kill_process};

use crate::{
    Failure,
    client::{self, Client},
    figures::{Figures, Times},
    guest::{Guest, LIMIT},
};

const POLL_PERIOD: Duration = Duration::from_millis(2);

pub(crate) async fn measure(
    layout: &Layout,
    client: &Client,
    rounds: u32,
    figures: &mut Figures,
) -> Result<(), Failure> {
    let (mut starts, mut restarts) = (Times::default(), Times::default());
    // Each round has a new instance, because the second restart of one waits for its back-off.
    for _ in 0..rounds {
        let be_params = [("on_failure".to_owned(), "restart".to_owned())].into();
        client.job(Operation::InstanceAdd(InstanceAdd { be_params, ..client::diskless(0, "node1") })).await?;
        let guest = Guest::of(layout, &client.instance(0).await?.uuid);
        let start =
            Operation::InstanceStart(InstanceStart { instance: client::name(0), ..Default::default() });
        let started = async { client.job(start).await.and_then(|_| guest.running_pid()) };
        let (pid, time) = tokio::try_join!(started, until_new_process(&guest, None))?;
        starts.add(time);
        kill_process(Pid::from_raw(pid).ok_or("the guest has no pid")?, Signal::KILL)?;
        restarts.add(until_new_process(&guest, Some(pid)).await?);
        client.job(client::remove(0)).await?;
    }
    figures.times("from kill -9 to the guest's new process", &restarts, Some(("a manual start", &starts)))
}

async fn until_new_process(guest: &Guest, old: Option<i32>) -> Result<Duration, Failure> {
    let began = Instant::now();
    while guest.pid().is_none_or(|pid| Some(pid) == old) {
        if began.elapsed() > LIMIT {
            let seconds = LIMIT.as_secs();
            return Err(format!("no guest started within {seconds} s: see gnt-cluster watcher info").into());
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
    Ok(began.elapsed())
}
