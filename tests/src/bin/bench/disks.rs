//! The CPU cost and the write rate of plain and mirrored disks.
//!
//! The load enters the block graph that the node daemon built, at the node that the guest's device used. The guest is
//! paused, so the figures contain neither its CPU nor a device model.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    time::{Duration, Instant},
};

use muster_devcluster::Layout;
use muster_proto::v1::{InstanceAdd, operation::Operation};
use serde_json::{Value, json};

use crate::{
    Failure,
    client::{self, Client},
    figures::Figures,
    guest::{Guest, live_pid},
    machine,
    nbd::{Connection, Load, Order},
};

const DISK_MIB: u64 = 256;
/// The length of one load on one disk in each round.
const RUN_TIME: Duration = Duration::from_millis(250);
const FLUSHED: Load = Load { block_bytes: 4096, order: Order::Random, depth: 1, flushes: true };
const LARGE: Load = Load { block_bytes: 1 << 20, order: Order::Sequential, depth: 1, flushes: false };
const SEQUENTIAL: Load = Load { block_bytes: 4096, order: Order::Sequential, depth: 16, flushes: false };
const RANDOM: Load = Load { order: Order::Random, ..SEQUENTIAL };
/// The parameters that give a disk the settings of release 8560023.
const RELEASED: &[(&str, &str)] =
    &[("disk_cache", "writeback"), ("disk_aio", "threads"), ("disk_discard", "ignore")];
const BASELINE: &str = "a file as in release 8560023";

/// A disk under test.
struct Disk {
    guest: Guest,
    connection: Connection,
    /// QEMU, and the storage daemon of a replica.
    pids: Vec<i32>,
}

/// The sums of several runs.
#[derive(Debug, Default, Clone, Copy)]
struct Totals {
    writes: u32,
    cpu: Duration,
    wall: Duration,
}

impl Totals {
    fn cpu_us(self) -> f64 {
        self.cpu.as_secs_f64() * 1e6 / f64::from(self.writes)
    }

    fn rate(self) -> f64 {
        f64::from(self.writes) / self.wall.as_secs_f64()
    }
}

pub(crate) async fn measure(
    layout: &Layout,
    client: &Client,
    rounds: u32,
    figures: &mut Figures,
) -> Result<(), Failure> {
    let mut released = Disk::create(layout, client, 0, None, RELEASED).await?;
    let mut tuned = Disk::create(layout, client, 1, None, &[]).await?;
    let mut mirrored = Disk::create(layout, client, 2, Some("node2"), &[]).await?;
    for (what, load) in [("flushed 4 KiB write", FLUSHED), ("sequential 1 MiB write", LARGE)] {
        let [mut of_released, mut of_tuned, mut of_mirrored] = [Totals::default(); 3];
        for _ in 0..rounds {
            released.run(load, &mut of_released).await?;
            tuned.run(load, &mut of_tuned).await?;
            mirrored.run(load, &mut of_mirrored).await?;
        }
        mirrored.check_mirror()?;
        for (kind, totals) in [("file", of_tuned), ("mirror", of_mirrored)] {
            let (cpu, rate) = ((BASELINE, of_released.cpu_us()), (BASELINE, of_released.rate()));
            figures.ratio(&format!("{kind}: CPU per {what}"), totals.cpu_us(), "µs", cpu)?;
            figures.ratio(&format!("{kind}: {what}s"), totals.rate(), "a second", rate)?;
        }
    }
    let [mut sequential, mut random] = [Totals::default(); 2];
    for _ in 0..rounds {
        mirrored.run(SEQUENTIAL, &mut sequential).await?;
        mirrored.run(RANDOM, &mut random).await?;
    }
    mirrored.check_mirror()?;
    let baseline = ("random ones", random.rate());
    figures.ratio("mirror: sequential 4 KiB writes, depth 16", sequential.rate(), "a second", baseline)
}

impl Disk {
    /// Starts an instance with one disk, and connects to that.
    async fn create(
        layout: &Layout,
        client: &Client,
        number: u32,
        secondary: Option<&str>,
        hv_params: &[(&str, &str)],
    ) -> Result<Self, Failure> {
        let add = InstanceAdd {
            disk_template: if secondary.is_some() { "mirror" } else { "file" }.to_owned(),
            secondary: secondary.map(str::to_owned),
            disk_size_mib: DISK_MIB,
            hv_params: hv_params
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
            no_start: false,
            ..client::diskless(number, "node1")
        };
        client.job(Operation::InstanceAdd(add)).await?;
        let instance = client.instance(number).await?;
        let guest = Guest::of(layout, &instance.uuid);
        let mut pids = vec![guest.running_pid()?];
        for replica in instance.disks.iter().flat_map(|disk| &disk.mirrors) {
            let file = layout.node(2).join("state/node/serving").join(&replica.uuid).join("pid");
            pids.push(live_pid(&file).ok_or("the replica has no storage daemon")?);
        }
        let mut connection = export(&guest)?;
        connection.fill(LARGE)?;
        Ok(Disk { guest, connection, pids })
    }

    fn cpu(&self) -> Result<Duration, Failure> {
        self.pids.iter().map(|pid| machine::used(&pid.to_string())).sum()
    }

    async fn run(&mut self, load: Load, totals: &mut Totals) -> Result<(), Failure> {
        // The run blocks, so this is the chance to notice Ctrl-C.
        tokio::task::yield_now().await;
        let (cpu, began) = (self.cpu()?, Instant::now());
        totals.writes += self.connection.run(load, RUN_TIME)?;
        totals.wall += began.elapsed();
        totals.cpu += self.cpu()?.saturating_sub(cpu);
        Ok(())
    }

    /// Fails unless the mirror is in sync: one that broke costs nothing.
    fn check_mirror(&self) -> Result<(), Failure> {
        match self.guest.qmp("query-jobs", &json!({}))?[0]["status"].as_str() {
            Some("ready") => Ok(()),
            Some(_) | None => Err("the mirror broke during the measurement".into()),
        }
    }
}

/// Exports the top of a guest's block graph in place of its device, which tolerates no second writer.
fn export(guest: &Guest) -> Result<Connection, Failure> {
    guest.qmp("stop", &json!({}))?;
    let devices = guest.qmp("qom-list", &json!({ "path": "/machine/peripheral" }))?;
    let mut names = devices.as_array().into_iter().flatten().filter_map(|device| device["name"].as_str());
    let device = names.find(|name| name.starts_with("vd-disk")).ok_or("the guest has no disk")?;
    let mut drive = json!({ "path": format!("/machine/peripheral/{device}"), "property": "drive" });
    let top = guest.qmp("qom-get", &drive)?;
    guest
        .qmp("blockdev-add", &json!({ "driver": "null-co", "node-name": "bench", "size": DISK_MIB << 20 }))?;
    drive["value"] = Value::from("bench");
    guest.qmp("qom-set", &drive)?;
    // QEMU runs as another user. The socket is removed as soon as it has its one client.
    let folder = tempfile::tempdir()?;
    fs::set_permissions(folder.path(), Permissions::from_mode(0o733))?;
    let socket = folder.path().join("nbd");
    guest.qmp("nbd-server-start", &json!({ "addr": { "type": "unix", "data": { "path": socket } } }))?;
    let export = json!({ "type": "nbd", "id": "bench", "node-name": top, "name": "", "writable": true });
    guest.qmp("block-export-add", &export)?;
    Connection::open(&socket)
}
