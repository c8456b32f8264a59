//! The clients: each submits operations of its own choice on a small set of instances, repeats a submission under the same request id
//! until it is answered, and remembers the answers.

use std::collections::HashMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use muster_proto::v1;
use muster_proto::v1::operation::Operation as Op;
use muster_proto::v1::query_service_client::QueryServiceClient;
use muster_tests::rpc;
use muster_tests::sim::Random;

use crate::harness::{
    cluster::Cluster,
    retry::{Masters, TRY_LIMIT},
};

/// Few, so that the clients meet on their locks; one of them is denied most operations.
pub(super) const NAMES: [&str; 6] = ["web0", "web1", "web2", "web3", "web4", "mail-no"];
const NODES: [&str; 3] = ["node1", "node2", "node3"];

/// Of a client between two jobs, at most. Without it all processors would be busy with jobs, and with daemons that begin slowly.
const PAUSE_MS_MAX: u64 = 100;

/// What a client submitted and was answered.
#[derive(Debug, Clone)]
pub(super) struct Submitted {
    /// Unlike every other's; it is the job's reason too.
    pub(super) request_id: String,
    pub(super) operation: v1::Operation,
    pub(super) dry_run: bool,
    pub(super) job: u64,
    /// The job as the client saw it when it had ended.
    pub(super) seen: Option<v1::Job>,
    /// Whether the client asked to cancel it.
    pub(super) canceled: bool,
}

/// One client: submits until it is told to stop.
pub(super) fn client(
    cluster: &Cluster,
    candidates: u32,
    number: u64,
    seed: u64,
    stop: &AtomicBool,
) -> Vec<Submitted> {
    let socket = &cluster.socket();
    let masters = Masters::new((1..=candidates).map(|node| cluster.node_dir(node).join("run/master.sock")));
    let mut random = Random::new(seed.wrapping_mul(1000) + number);
    let mut all: Vec<Submitted> = Vec::new();
    while !stop.load(Ordering::SeqCst) {
        let request_id = format!("seed{seed}-client{number}-{}", all.len());
        let operation = v1::Operation { operation: Some(choose(socket, &mut random)) };
        let dry_run = random.permille(50);
        let job = masters.submit(&request_id, &operation, dry_run);
        let mut submitted =
            Submitted { request_id, operation, dry_run, job, seen: None, canceled: random.permille(40) };
        if submitted.canceled {
            cancel(cluster, job);
        }
        if random.permille(100) {
            let Submitted { request_id, operation, .. } = &submitted;
            assert_eq!(masters.submit(request_id, operation, dry_run), job, "{request_id} is one job");
        }
        if random.permille(700) {
            submitted.seen = Some(masters.follow(job));
        }
        all.push(submitted);
        std::thread::sleep(Duration::from_millis(random.below(PAUSE_MS_MAX)));
    }
    all
}

/// One try by `gnt`: what became of it shows in the job.
fn cancel(cluster: &Cluster, id: u64) {
    drop(cluster.gnt(&format!("job cancel {id}")));
}

fn choose(socket: &Path, random: &mut Random) -> Op {
    let instance = (*random.pick(&NAMES)).to_owned();
    let node = (*random.pick(&NODES)).to_owned();
    match random.below(100) {
        0..22 => Op::InstanceAdd(add(random, instance)),
        22..31 => Op::InstanceStart(v1::InstanceStart {
            instance,
            force: random.permille(100),
            ..Default::default()
        }),
        31..33 => {
            let kind = (*random.pick(&["soft", "hard", "full"])).to_owned();
            Op::InstanceReboot(v1::InstanceReboot { instance, kind, shutdown_timeout_s: None })
        }
        33..40 => {
            Op::InstanceShutdown(v1::InstanceShutdown { instance, timeout_s: Some(1), ..Default::default() })
        }
        40..42 => {
            let new_name = (*random.pick(&NAMES)).to_owned();
            Op::InstanceRename(v1::InstanceRename { instance, new_name })
        }
        42..44 => {
            Op::DiskGrow(v1::DiskGrow { instance, disk: "sda".to_owned(), by_mib: 1, ..Default::default() })
        }
        44..56 => {
            let mut be_params = HashMap::from([("maxmem".to_owned(), random.range(64, 512).to_string())]);
            if random.permille(500) {
                be_params.insert("vcpus".to_owned(), random.range(1, 8).to_string());
            }
            Op::InstanceModify(v1::InstanceModify { instance, be_params, ..v1::InstanceModify::default() })
        }
        56..66 => Op::InstanceFailover(v1::InstanceFailover {
            instance,
            ignore_consistency: true,
            ..Default::default()
        }),
        66..70 => Op::BackupExport(v1::BackupExport {
            instance,
            node,
            no_shutdown: random.permille(300),
            ..Default::default()
        }),
        70..72 => Op::BackupRemove(v1::BackupRemove { instance, node, ..Default::default() }),
        72..78 => Op::MirrorAdd(v1::MirrorAdd {
            instance,
            disk: "sda".to_owned(),
            node,
            placement: Default::default(),
        }),
        78..82 => mirror_remove(socket, random, instance),
        82..87 => Op::DisksReplace(v1::DisksReplace {
            instance,
            new_secondary: random.permille(500).then_some(node),
            on_primary: false,
            auto: false,
            placement: Default::default(),
        }),
        87..92 => Op::InstanceRemove(v1::InstanceRemove { instance, shutdown_timeout_s: None }),
        92..95 => Op::NodeModify(v1::NodeModify {
            name: "node3".to_owned(),
            drained: Some(random.permille(300)),
            ..Default::default()
        }),
        _ => Op::ClusterModify(v1::ClusterModify {
            hooks: Some(v1::HookPolicy {
                timeout_max_ms: Some(random.range(3_600, 7_200) * 1000),
                ..Default::default()
            }),
            ..Default::default()
        }),
    }
}

fn add(random: &mut Random, name: String) -> v1::InstanceAdd {
    let first = random.index(NODES.len());
    let template = *random.pick(&["mirror", "mirror", "mirror", "file", "diskless"]);
    let disk = |name: &str, size: &str| v1::DeviceSettings {
        values: [("name".to_owned(), name.to_owned()), ("size".to_owned(), size.to_owned())].into(),
    };
    let mut disks = Vec::new();
    if template != "diskless" {
        disks.push(disk("sda", "2"));
        if random.permille(300) {
            disks.push(disk("sdb", "1"));
        }
    }
    v1::InstanceAdd {
        name,
        primary: NODES[first].to_owned(),
        secondary: (template == "mirror").then(|| NODES[(first + 1) % NODES.len()].to_owned()),
        disk_template: template.to_owned(),
        disks,
        be_params: [("maxmem".to_owned(), "64".to_owned()), ("vcpus".to_owned(), "1".to_owned())].into(),
        os: "none".to_owned(),
        no_start: random.permille(300),
        ..Default::default()
    }
}

/// Takes a copy that is there, if the master says so; else one that may not be.
fn mirror_remove(socket: &Path, random: &mut Random, name: String) -> Op {
    let answer = rpc::call(socket, TRY_LIMIT, |channel| async move {
        QueryServiceClient::new(channel).list_instances(v1::ListInstancesRequest::default()).await
    });
    let instances = answer.map(|answer| answer.into_inner().instances).unwrap_or_default();
    let copies = instances.iter().flat_map(|instance| {
        instance.disks.iter().flat_map(|disk| {
            let of_disk = disk.mirrors.iter();
            of_disk.map(|copy| (instance.name.clone(), disk.name.clone(), copy.disk_id))
        })
    });
    let copies: Vec<_> = copies.collect();
    let nothing = (name, "sda".to_owned(), 1);
    let (instance, disk, disk_id) = if copies.is_empty() { nothing } else { random.pick(&copies).clone() };
    Op::MirrorRemove(v1::MirrorRemove { instance, disk, disk_id })
}
