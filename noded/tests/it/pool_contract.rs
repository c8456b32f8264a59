//! The contract that every kind of pool fulfils, on the real storage: create, attach, write, grow, detach, remove, adopt,
//! snapshot, roll back, clone and trash. Each call is interrupted by a kill of the daemon at one tool after another, and then repeated.
#![expect(clippy::unwrap_used, reason = "the helpers are the test")]

use std::{
    collections::BTreeSet,
    fs::{self, File},
    ops::Range,
    os::unix::fs::FileExt,
    sync::Arc,
    time::{Duration, Instant},
};

use muster_core::{
    calls::{BackupCall, NodeCall, TrashCall, TrashData, VolumeCall, VolumeCopy},
    names::InstanceName,
    params::syntax,
    storage::{Pool, PoolKind, PoolName, PoolParams, VolumeId, VolumeInfo, VolumeRef},
};
use muster_proto::v1;
use tonic::Streaming;
use uuid::Uuid;

use crate::{
    program::{Program, context, output},
    storage_lab::{self, VolumeDir, sh},
};

const MIB: u64 = 1024 * 1024;
/// Neither is a whole number of LVM extents.
const SIZES_MIB: [u64; 2] = [5, 10];

/// A pool, with shell commands that use its own tools.
struct Subject<'a> {
    kind: &'a str,
    params: &'a str,
    /// Prints whatever Muster has put there.
    list: &'a str,
    /// Creates a volume `old` of 8 MiB that starts with `precious`.
    create_old: &'a str,
    /// Succeeds if the volume `$id` shares its data with another one; `true` for a pool that copies.
    is_clone: &'a str,
}

struct Bench {
    program: Program,
    pool: Pool,
    calls: u64,
}

fn children(pid: u32) -> Vec<String> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
    let lists = threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    lists.flat_map(|list| Vec::from_iter(list.split_whitespace().map(str::to_owned))).collect()
}

impl Bench {
    async fn new(subject: &Subject<'_>) -> Self {
        let mut program = Program::start().await;
        program.kill();
        sh(&format!(
            "echo 'extstorage_dirs = [\"{}/providers\"]' >>{}",
            fs::canonicalize(storage_lab::DIR).unwrap().display(),
            program.path("noded.toml").display()
        ));
        // The test's own file system may be nearly full.
        sh(&format!("echo 'trash_limit_percent = 100' >>{}", program.path("noded.toml").display()));
        program.begin().await;
        let params = PoolParams::from_pairs(syntax::pairs(subject.params).unwrap()).unwrap();
        let pool =
            Pool::new(PoolName::parse("tested").unwrap(), PoolKind::parse(subject.kind).unwrap(), params)
                .unwrap();
        Bench { program, pool, calls: 0 }
    }

    async fn restart_with_trash_limit(&mut self, percent: u8) {
        self.program.kill();
        let config = self.program.path("noded.toml");
        sh(&format!("sed -i '/^trash_limit_percent/s/=.*/= {percent}/' {}", config.display()));
        self.program.begin().await;
    }

    fn volume(&self, adopted: Option<&str>) -> VolumeRef {
        let (name, kind, cluster) =
            (Uuid::new_v4(), self.pool.kind, context().unwrap().cluster_uuid.parse().unwrap());
        let id = adopted.map_or_else(
            || VolumeId::generate(kind, cluster, name, 0),
            |id| id.to_owned().try_into().unwrap(),
        );
        let info = VolumeInfo {
            kind,
            id,
            size_mib: SIZES_MIB[0],
            adopted: adopted.is_some(),
            origin: InstanceName::parse("web1").unwrap(),
            serial: name,
            label: None,
            params: PoolParams::default(),
        };
        VolumeRef { pool: self.pool.name.clone(), name, info: Some(Arc::new(info)) }
    }

    async fn send(&mut self, call: &NodeCall) -> Streaming<v1::ExecuteEvent> {
        self.calls += 1;
        let request = v1::ExecuteRequest {
            context: context(),
            call_id: format!("{}/2/1", self.calls),
            job_id: self.calls,
            call: Some(call.clone().into()),
            pools: vec![(&self.pool).into()],
            copy_bandwidth: 0,
        };
        self.program.node().await.execute(request).await.unwrap().into_inner()
    }

    async fn call(&mut self, call: &NodeCall) -> Result<v1::Output, String> {
        output(self.send(call).await).await
    }

    /// Kills the daemon when it starts its `count`-th tool for a call, or else after the call. Returns whether it was interrupted.
    async fn kill_at(&mut self, call: &NodeCall, count: usize) -> bool {
        let (events, pid, mut seen) = (self.send(call).await, self.program.pid(), BTreeSet::new());
        let started = async {
            while seen.len() < count {
                tokio::time::sleep(Duration::from_millis(5)).await;
                seen.extend(children(pid));
            }
        };
        let is_interrupted = tokio::select! {
            biased;
            () = started => true,
            answer = output(events) => answer.map(|_| false).unwrap(),
        };
        self.program.kill();
        self.program.begin().await;
        is_interrupted
    }

    /// Returns the numbers of the tools at which to kill the daemon. LVM's lab is slow, so only `--long` tries all of them.
    /// Otherwise it is the second, which changes the volume that the first has looked up.
    fn kill_points(&self) -> Range<usize> {
        let is_short =
            self.pool.kind.name == "lvm" && std::env::var("MUSTER_TEST_LONG").unwrap_or_default().is_empty();
        if is_short { 2..3 } else { 0..100 }
    }

    /// Carries out a call under kills until it completes, and then once more. Returns the path that it reports.
    async fn step(&mut self, call: &NodeCall) -> String {
        let mut last = None;
        for count in self.kill_points() {
            if !self.kill_at(call, count).await {
                break;
            }
            last = Some(count);
        }
        assert!(
            last > Some(0) || self.pool.kind.driver == Some("loop") || matches!(call, NodeCall::Volume(_)),
            "no tool was seen"
        );
        if last == self.kill_points().last() {
            self.call(call).await.unwrap();
        }
        let output = self.call(call).await.unwrap();
        assert_eq!(output.warnings, [""; 0]);
        output.disk_paths.concat()
    }
}

fn create(volume: &VolumeRef) -> NodeCall {
    NodeCall::DiskCreate {
        disk: volume.name,
        size_mib: SIZES_MIB[0],
        pool: volume.pool.clone(),
        info: volume.info.clone(),
    }
}

fn attach(volume: &VolumeRef) -> NodeCall {
    NodeCall::Volume(VolumeCall::Activate { volumes: vec![volume.clone()] })
}

fn detach(volume: &VolumeRef) -> NodeCall {
    NodeCall::Volume(VolumeCall::Deactivate { volumes: vec![volume.clone()] })
}

fn read(path: &str, size_mib: u64) -> Vec<u8> {
    let mut content = vec![0; usize::try_from(size_mib * MIB).unwrap()];
    File::open(path).unwrap().read_exact_at(&mut content, 0).unwrap();
    content
}

async fn life_cycle(bench: &mut Bench) {
    let (mut volume, [small, large]) = (bench.volume(None), SIZES_MIB);
    bench.step(&create(&volume)).await;
    let path = bench.step(&attach(&volume)).await;
    let mut expected = read("/dev/zero", small);
    assert!(read(&path, small) == expected, "a new volume shows old data");
    for byte in [1, 2] {
        expected = vec![byte; expected.len()];
        let file = File::options().write(true).open(&path).unwrap();
        file.write_all_at(&expected, 0).unwrap();
        bench.kill_at(&attach(&volume), 0).await;
        file.sync_all().unwrap();
    }
    bench.step(&detach(&volume)).await;
    bench.call(&create(&volume)).await.unwrap();
    bench.step(&NodeCall::DiskResize { disk: volume.clone(), size_mib: large }).await;
    volume.set_size(large);
    let path = bench.call(&attach(&volume)).await.unwrap().disk_paths.concat();
    expected.extend(read("/dev/zero", large - small));
    assert!(read(&path, large) == expected, "data is lost, or the new space shows old data");
    bench.call(&NodeCall::DiskAbsent { disk: volume.clone() }).await.unwrap_err();
    bench.step(&NodeCall::DiskRemove { disk: volume.clone() }).await;
    bench.call(&NodeCall::DiskPresent { disk: volume.clone(), expected: None }).await.unwrap_err();
    let absent = bench.call(&NodeCall::DiskAbsent { disk: volume }).await;
    assert_eq!(
        absent.is_ok(),
        bench.pool.kind.lists,
        "only a listing proves that a volume is gone: {absent:?}"
    );
}

/// Undoes a creation after each of its tools.
async fn undone_creations(bench: &mut Bench) {
    for count in bench.kill_points().filter(|count| *count > 0) {
        let volume = bench.volume(None);
        let is_interrupted = bench.kill_at(&create(&volume), count).await;
        bench.call(&NodeCall::DiskRemove { disk: volume }).await.unwrap();
        if !is_interrupted {
            break;
        }
    }
}

async fn adoption(bench: &mut Bench) {
    let adopt = |volume: &VolumeRef| NodeCall::Volume(VolumeCall::Adopt { volumes: vec![volume.clone()] });
    bench.call(&adopt(&bench.volume(Some("missing")))).await.unwrap_err();
    let volume = bench.volume(Some("old"));
    let undo = NodeCall::Volume(VolumeCall::Disown { volumes: vec![volume.clone()] });
    for call in [adopt(&volume), adopt(&volume), undo.clone(), undo, adopt(&volume)] {
        bench.call(&call).await.unwrap();
    }
    bench.call(&NodeCall::DiskResize { disk: volume.clone(), size_mib: SIZES_MIB[1] }).await.unwrap();
    assert!(read(&bench.call(&attach(&volume)).await.unwrap().disk_paths[0], 1).starts_with(b"precious"));
    bench.call(&NodeCall::DiskRemove { disk: volume }).await.unwrap();
}

/// Returns the content of a volume, and then fills it with a byte.
async fn exchange(bench: &mut Bench, volume: &VolumeRef, byte: u8) -> Vec<u8> {
    let path = bench.call(&attach(volume)).await.unwrap().disk_paths.concat();
    let content = read(&path, SIZES_MIB[0]);
    File::options()
        .write(true)
        .open(&path)
        .and_then(|file| file.write_all_at(&vec![byte; content.len()], 0).and_then(|()| file.sync_all()))
        .unwrap();
    bench.call(&detach(volume)).await.unwrap();
    content
}

/// A snapshot keeps its content whatever happens to its origin, and to the volumes that are restored from it.
async fn snapshot_and_rollback(bench: &mut Bench, subject: &Subject<'_>) {
    let ([disk, saved, first, second], instance) = ([(); 4].map(|()| bench.volume(None)), Uuid::new_v4());
    let copies = |from: &VolumeRef, to: &VolumeRef| {
        vec![VolumeCopy { from: from.clone(), to: to.clone(), size_mib: SIZES_MIB[0] }]
    };
    let snapshot = |to: &VolumeRef| {
        NodeCall::Backup(BackupCall::Snapshot { instance, snapshot: instance, copies: copies(&disk, to) })
    };
    let restore = |to| NodeCall::Backup(BackupCall::Restore { instance, copies: copies(&saved, to) });
    let remove = |disk: &VolumeRef| NodeCall::DiskRemove { disk: disk.clone() };
    bench.call(&create(&disk)).await.unwrap();
    exchange(bench, &disk, 1).await;
    let before = sh(subject.list);
    for count in bench.kill_points() {
        let undone = bench.volume(None);
        let is_interrupted = bench.kill_at(&snapshot(&undone), count).await;
        bench
            .call(&NodeCall::Backup(BackupCall::Discard { instance, copies: copies(&disk, &undone) }))
            .await
            .unwrap();
        assert_eq!(sh(subject.list).lines().count(), before.lines().count(), "left after tool {count}");
        if !is_interrupted {
            break;
        }
    }
    bench.step(&snapshot(&saved)).await;
    sh(&format!("id={}; {}", saved.id(), subject.is_clone));
    assert!(exchange(bench, &disk, 2).await.iter().all(|byte| *byte == 1), "the origin has changed");
    bench.step(&restore(&first)).await;
    bench.call(&remove(&disk)).await.unwrap();
    assert!(exchange(bench, &first, 3).await.iter().all(|byte| *byte == 1), "later writes show");
    for call in [restore(&second), remove(&first), remove(&saved)] {
        bench.call(&call).await.unwrap();
    }
    assert!(exchange(bench, &second, 4).await.iter().all(|byte| *byte == 1), "the snapshot was used up");
    bench.call(&remove(&second)).await.unwrap();
}

/// A clone may be larger than its source, and keeps its content whatever happens to that.
async fn clone(bench: &mut Bench, subject: &Subject<'_>) {
    let ([source, mut first, second], [small, large]) = ([(); 3].map(|()| bench.volume(None)), SIZES_MIB);
    let clone = |from: &VolumeRef, to: &VolumeRef, size_mib| {
        let copies = vec![VolumeCopy { from: from.clone(), to: to.clone(), size_mib }];
        NodeCall::Backup(BackupCall::Snapshot { instance: from.name, snapshot: to.name, copies })
    };
    bench.call(&create(&source)).await.unwrap();
    exchange(bench, &source, 1).await;
    for volume in [&first, &second] {
        bench.call(&clone(&source, volume, small)).await.unwrap();
    }
    sh(&format!("id={}; {}", first.id(), subject.is_clone));
    bench.call(&NodeCall::DiskResize { disk: first.clone(), size_mib: large }).await.unwrap();
    first.set_size(large);
    assert!(exchange(bench, &second, 2).await.iter().all(|byte| *byte == 1), "the clone differs");
    assert!(
        exchange(bench, &source, 3).await.iter().all(|byte| *byte == 1),
        "a clone has changed its source"
    );
    for disk in [source, second] {
        bench.call(&NodeCall::DiskRemove { disk }).await.unwrap();
    }
    let path = bench.call(&attach(&first)).await.unwrap().disk_paths.concat();
    let mut expected = read("/dev/zero", large);
    expected[..usize::try_from(small * MIB).unwrap()].fill(1);
    assert!(read(&path, large) == expected, "the clone depends on its source, or shows old data");
    bench.call(&NodeCall::DiskRemove { disk: first }).await.unwrap();
}

/// A volume in the trash keeps its content across a restart, and the node deletes it by itself when its space is needed.
async fn trash(bench: &mut Bench, subject: &Subject<'_>) {
    let ([volume, next], entry) = ([(); 2].map(|()| bench.volume(None)), Uuid::new_v4());
    let data = TrashData {
        entry,
        project: entry,
        volumes: vec![volume.clone()],
        exports: vec![],
        generations: vec![],
    };
    let keep = NodeCall::Trash(TrashCall::Keep { data: data.clone() });
    let reclaim = NodeCall::Trash(TrashCall::Reclaim { data });
    bench.call(&create(&volume)).await.unwrap();
    exchange(bench, &volume, 1).await;
    bench.call(&attach(&volume)).await.unwrap();
    bench.kill_at(&keep, 1).await;
    for call in [&keep, &reclaim, &reclaim] {
        bench.call(call).await.unwrap();
    }
    assert!(exchange(bench, &volume, 2).await.iter().all(|byte| *byte == 1), "the trash has changed it");
    bench.call(&keep).await.unwrap();
    if !bench.pool.kind.reports_space {
        return drop(bench.call(&NodeCall::DiskRemove { disk: volume }).await.unwrap());
    }
    if subject.params == "vg=muster" {
        sh("lvcreate -y -Zn -l 100%FREE -n filler muster");
        bench.call(&create(&next)).await.unwrap();
        assert!(exchange(bench, &next, 3).await.iter().all(|byte| *byte == 0), "the trash shows");
        bench.call(&NodeCall::DiskRemove { disk: next }).await.unwrap();
        sh("lvremove -y muster/filler");
    } else if subject.kind == "rbd" {
        // The lab has no manager, and so no figures. An OSD raises each ratio to the one before it.
        sh("for level in nearfull backfillfull full; do ceph osd set-$level-ratio 0.00001; done");
    } else {
        bench.restart_with_trash_limit(0).await;
    }
    await_empty(subject).await;
    assert!(bench.call(&reclaim).await.unwrap_err().contains("needed the space"));
}

/// Ceph frees the objects of a deleted snapshot in the background.
async fn await_empty(subject: &Subject<'_>) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while let left = sh(subject.list)
        && !left.is_empty()
    {
        assert!(Instant::now() < deadline, "left in the pool: {left}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

async fn contract(subject: Subject<'_>) {
    let mut bench = Bench::new(&subject).await;
    life_cycle(&mut bench).await;
    undone_creations(&mut bench).await;
    snapshot_and_rollback(&mut bench, &subject).await;
    clone(&mut bench, &subject).await;
    sh(subject.create_old);
    assert_ne!(sh(subject.list), "");
    adoption(&mut bench).await;
    trash(&mut bench, &subject).await;
    await_empty(&subject).await;
    let runtime = sh(&format!("ls {}", bench.program.path("run_dir/volumes").display()));
    assert!(
        [".json", ".raw", ".guest", ".host"].iter().all(|end| !runtime.contains(end)),
        "left attached: {runtime}"
    );
}

async fn in_directory(kind: &str, params: &str, dir: &VolumeDir, is_clone: &str) {
    let create_old = format!("echo precious >{dir}/old; truncate -s 8M {dir}/old");
    let list = format!("ls -A {dir}; grep -sF {dir} /sys/block/*/loop/backing_file || true");
    contract(Subject {
        kind,
        params: &format!("{params}dir={dir}"),
        list: &list,
        create_old: &create_old,
        is_clone,
    })
    .await;
}

#[tokio::test]
async fn file() {
    in_directory("file", "", &VolumeDir::new(), "true").await;
}

#[tokio::test]
async fn sharedfile() {
    in_directory("sharedfile", "", &VolumeDir::new(), "true").await;
}

#[test]
fn every_kind_has_a_test_here() {
    for kind in PoolKind::all() {
        assert!(
            include_str!("pool_contract.rs").contains(&format!("async fn {}()", kind.name)),
            "{}",
            kind.name
        );
    }
}

mod labs {
    use super::*;

    #[tokio::test]
    async fn file_with_reflinks() {
        struct Mounted<'a>(&'a VolumeDir);
        impl Drop for Mounted<'_> {
            fn drop(&mut self) {
                sh(&format!("umount -l {}", self.0));
            }
        }
        if storage_lab::is_root() {
            let (dir, image) = (VolumeDir::new(), VolumeDir::new());
            sh(&format!(
                "truncate -s 320M {image}/xfs; mkfs.xfs -q {image}/xfs; mount -o loop {image}/xfs {dir}"
            ));
            in_directory("file", "", Mounted(&dir).0, &format!("filefrag -v {dir}/$id | grep shared")).await;
        }
    }
}

mod long {
    use super::*;

    #[tokio::test]
    async fn lvm() {
        if storage_lab::enter("lvm").is_none() {
            return;
        }
        for (params, size) in [("vg=muster", "-L"), ("vg=muster,thinpool=pool", "--thinpool pool -V")] {
            // The next volumes get the same extents.
            sh(&format!(
                "lvcreate -y {size} 16M -n used muster; yes | head -c 16M >/dev/muster/used; lvremove -y muster/used"
            ));
            let create_old = format!(
                "lvcreate -y {size} 8M -n old muster; echo precious >/dev/muster/old; udevadm settle"
            );
            contract(Subject {
                kind: "lvm",
                params,
                list: "lvs --noheadings -S 'lv_name!=pool'",
                is_clone: if size == "-L" {
                    "true"
                } else {
                    "lvs --noheadings -o origin muster/$id | grep disk0"
                },
                create_old: &create_old,
            })
            .await;
        }
    }

    #[tokio::test]
    async fn ext() {
        if storage_lab::is_root() {
            in_directory("ext", "provider=loop,", &VolumeDir::new(), "true").await;
        }
    }

    #[tokio::test]
    async fn rbd() {
        let Some(params) = storage_lab::ceph() else { return };
        let create_old =
            "(echo precious; cat /dev/zero) | head -c 8M | rbd import --no-progress - muster/old";
        let list = "rados -p muster ls | grep -vE '^rbd_(directory|info|trash)$' || true";
        contract(Subject {
            kind: "rbd",
            params: &params,
            list,
            create_old,
            is_clone: "rbd info muster/$id | grep parent:",
        })
        .await;
    }
}
