//! The response time of each page of the console, in a cluster with many instances.

use std::time::{Duration, Instant, UNIX_EPOCH};

use muster_devcluster::Layout;
use muster_proto::v1::{
    InstanceAdd, NetworkAdd, NetworkConnect, ScheduleAdd, ScheduleSettings, TextList, operation::Operation,
};
use tokio::time::sleep;

use crate::{
    Failure,
    client::{Client, diskless, name},
    figures::{Figures, Times},
    web::{Session, serve},
};

/// Below `/console/`; `@` stands for an instance.
const PAGES: &str = "? problems instances instances?sort=cpu instances?q=10.0.1 instances/@ instances/@/modify \
                     instances/@/migrate instances/@/screen new-instance new-instance?name=new&os=none \
                     selection/reboot?instance=@ nodes nodes/node2 nodes/node2/evacuate networks networks/bench pools \
                     pools/file images backups backups/@ balance balance?attempt=1 maintenance jobs jobs?q=error jobs/1 \
                     batch?jobs=1,2 deferred hooks hooks/runs search?find=10.0.1 problems?check=1";
/// The mark of a page that waits for a slow query.
const INCOMPLETE: &str = "aria-busy";
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(300);

/// Fills the cluster with running, mirrored instances, and measures. They and their jobs stay for another run.
pub(crate) async fn measure(
    layout: &Layout,
    client: &Client,
    instances: u32,
    rounds: u32,
    figures: &mut Figures,
) -> Result<(), Failure> {
    fill(client, instances).await?;
    let _web = serve(layout).await?;
    let session = Session::log_in(layout).await?;
    for page in PAGES.split(' ') {
        let (path, began) = (format!("/console/{}", page.replace('@', &name(0))), Instant::now());
        let mut text = session.get(&path).await?;
        let mut first = Times::default();
        first.add(began.elapsed());
        if text.contains(INCOMPLETE) {
            while text.contains(INCOMPLETE) {
                if began.elapsed() > COMPLETION_TIMEOUT {
                    return Err(format!("{path} stays incomplete").into());
                }
                sleep(Duration::from_millis(500)).await;
                text = session.get(&path).await?;
            }
            figures.number(&format!("{path}, until complete"), began.elapsed().as_secs_f64(), "s")?;
        }
        let mut times = Times::default();
        for _ in 0..rounds {
            let began = Instant::now();
            session.get(&path).await?;
            times.add(began.elapsed());
        }
        figures.times(&path, &times, Some(("its first request", &first)))?;
    }
    Ok(())
}

async fn fill(client: &Client, instances: u32) -> Result<(), Failure> {
    let (nodes, existing) = (u32::try_from(client.node_count().await?)?, client.instances().await?);
    if nodes < 2 {
        return Err("mirrored instances need two nodes".into());
    }
    let bench = || "bench".to_owned();
    if existing.is_empty() {
        let network = NetworkAdd { name: bench(), subnet: "10.0.0.0/16".into(), ..Default::default() };
        client.job(Operation::NetworkAdd(network)).await?;
        let link = NetworkConnect {
            network: bench(),
            group: "default".into(),
            mode: "routed".into(),
            ..Default::default()
        };
        client.job(Operation::NetworkConnect(link)).await?;
    }
    let node = |index: u32| format!("node{}", index % nodes + 1);
    let add = |number: u32| {
        Operation::InstanceAdd(InstanceAdd {
            secondary: Some(node(number + 1 + number / nodes % (nodes - 1))),
            disk_template: "mirror".into(),
            disk_size_mib: 1,
            memory_mib: 128 << (number % 7 % 4),
            network: Some(bench()),
            ip: Some(format!("10.0.{}.{}", number / 250, number % 250 + 1)),
            tags: vec![bench()],
            no_start: false,
            ..diskless(number, &node(number))
        })
    };
    client.jobs((0..instances).filter(|number| !existing.contains(number)).map(add)).await?;
    if existing.is_empty() {
        // Its first run is 23 hours away.
        let at = Some(format!("{:02}:00", (UNIX_EPOCH.elapsed()?.as_secs() / 3600 + 23) % 24));
        let settings = ScheduleSettings {
            node: Some(node(0)),
            at,
            tags: Some(TextList { items: vec![bench()] }),
            ..Default::default()
        };
        client.job(Operation::ScheduleAdd(ScheduleAdd { name: bench(), settings: Some(settings) })).await?;
    }
    Ok(())
}
