//! The life of an upload before it becomes an image.

use std::{
    fs::{self, File},
    io::Write,
    os::unix::fs::PermissionsExt,
    process::Stdio,
    time::{Duration, SystemTime},
};

use serde_json::Value;

use super::files::{Files, MIB, content, stored};
use crate::harness::{
    cluster::{Cluster, wait_for},
    small_disk::SmallDisk,
    tools::not_run,
};

#[test]
fn an_upload_is_deleted_unless_its_job_succeeds() {
    let (cluster, files) = (Cluster::up(1), Files::new());
    let (before, add) = (cluster.snapshot(), format!("os add debian {}", files.path("disk.raw")));
    cluster.ok(&format!("{add} --dry-run"));
    assert_eq!(cluster.snapshot(), before);
    cluster.ok("cluster queue drain");
    cluster.gnt(&add).exits(1).says(&["drained"]);
    cluster.ok("cluster queue undrain");
    assert!(stored(&cluster, 1).is_empty());
    // Nobody waits for this job, so the master must delete the upload.
    cluster.job_end(cluster.submit(&format!("{add} --dry-run")));
    wait_for("the upload is deleted", || stored(&cluster, 1).is_empty());

    let job: Value =
        serde_json::from_str(&cluster.ok(&format!("{add} --json --reason trial")).stdout).unwrap();
    assert_eq!((job["status"].as_str(), job["reason"].as_str()), (Some("success"), Some("trial")));
    cluster.gnt(&add).exits(1).says(&["image debian already exists"]).does_not_say("transferred");
    let [image] = &stored(&cluster, 1)[..] else { panic!("{:?}", stored(&cluster, 1)) };
    assert_eq!(image.parent().unwrap().metadata().unwrap().permissions().mode() & 0o777, 0o700);
    cluster.ok("cluster verify").does_not_say("image");
}

#[test]
fn an_interrupted_upload_is_deleted() {
    let cluster = Cluster::up(1);
    let mut gnt =
        cluster.gnt_command(&["os", "add", "debian", "/dev/stdin"]).stdin(Stdio::piped()).spawn().unwrap();
    gnt.stdin.as_ref().unwrap().write_all(&content()[..MIB]).unwrap();
    wait_for("the transfer has begun", || !stored(&cluster, 1).is_empty());
    gnt.kill().unwrap();
    gnt.wait().unwrap();
    wait_for("the partial file is deleted", || stored(&cluster, 1).is_empty());
}

#[test]
fn abandoned_uploads_expire() {
    let cluster = Cluster::up(2);
    let directory = cluster.node_dir(2).join("storage/images");
    fs::create_dir(&directory).unwrap();
    for (name, hours) in [("a.part", 0), ("old.upload", 25), ("new.upload", 23)] {
        let modified = SystemTime::now() - Duration::from_secs(hours * 3600);
        File::create(directory.join(name)).unwrap().set_modified(modified).unwrap();
    }
    cluster.devcluster(&["kill", "node2"]).exits(0);
    cluster.devcluster(&["start", "node2"]).exits(0);
    assert_eq!(stored(&cluster, 2), [directory.join("new.upload")]);
}

#[test]
fn a_full_file_system_is_named_and_nothing_is_left() {
    let (cluster, files) = (Cluster::up(1), Files::new());
    let directory = cluster.node_dir(1).join("storage/images");
    fs::create_dir(&directory).unwrap();
    let Some(_disk) = SmallDisk::mount(&directory, 2) else {
        return not_run("an upload to a full file system: this needs the right to mount");
    };
    let large = files.write("disk.raw", &vec![1; 4 * MIB]);
    let full = format!("the file system of {} is full", directory.display());
    cluster.gnt(&format!("os add debian {large}")).exits(1).says(&["node1", &full]);
    assert!(stored(&cluster, 1).is_empty());
    // This one fits until it is decompressed.
    cluster.ok(&format!("os add debian {}", files.convert("packed", "-O qcow2 -c")));
    let before = cluster.snapshot();
    cluster.gnt("instance add -t file -n node1 -s 4M -o debian --no-start web1").exits(1).says(&[&full]);
    assert_eq!(cluster.snapshot(), before);
}
