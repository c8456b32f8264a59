//! Guests of a real Ganeti. Inside its lab, `gnt-instance` is Ganeti's.

use std::{
    collections::BTreeSet,
    fs,
    io::{self, Read, Write},
    net::TcpStream,
    path::Path,
    time::{Duration, Instant},
};

use serde_json::json;

use super::check::gnt;
use crate::{
    backups::settle,
    harness::{
        cluster::{Cluster, Running, run, wait_for},
        guests::qmp,
        python::tests_dir,
    },
    storage_lab::{self, sh},
};

const MONITOR: &str = "/run/ganeti/kvm-hypervisor/ctrl/web1.qmp";
/// A guest that stays in its firmware.
const IDLE: &str = "-B memory=32M -s 4M --no-nics -H kvm:kernel_path=,initrd_path=";
const LIVE: &str = "import ganeti instance --live web1";
const REBOOT: &str = "import ganeti instance --shutdown-timeout 0 web1";
const BACK: &str = "import ganeti give-back --shutdown-timeout 0 web1";
const BOOT_ID: &str = "cat /proc/sys/kernel/random/boot_id";

/// Enters the lab, creates `web1` in Ganeti, and begins the move.
fn site(options: &str) -> Option<Cluster> {
    storage_lab::is_root().then(|| storage_lab::enter("../guest/ganeti"))??;
    sh("gnt-network add --network 198.51.100.0/24 lan; gnt-network connect -N mode=bridged,link=br0 lan");
    sh(&format!(
        "gnt-instance add -t file -n node1 -o noop+default --no-name-check --no-ip-check {options} web1"
    ));
    // On a busy machine, Ganeti's queries can lag behind its jobs.
    sh("timeout 120 sh -c 'until gnt-instance list -o name | grep -q web1; do sleep 1; done'");
    let cluster = Cluster::with(&["--nodes", "1", "--hypervisor", "qemu", "--ganeti-os"]);
    cluster.ok("import ganeti cluster");
    Some(cluster)
}

/// Runs a command in the guest, over its first NIC.
fn in_guest(command: &str) -> String {
    let ask = || -> io::Result<String> {
        let mut stream =
            TcpStream::connect_timeout(&([192, 0, 2, 100], 7000).into(), Duration::from_secs(2))?;
        stream.set_read_timeout(Some(Duration::from_secs(120)))?;
        stream.write_all(format!("{command}; exit\n").as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).map(|_| answer)
    };
    let begun = Instant::now();
    loop {
        match ask() {
            Ok(answer) => return answer.trim().to_owned(),
            Err(error) => assert!(begun.elapsed() < Duration::from_secs(400), "{command}: {error}"),
        }
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Returns the systems whose QEMU executes the guest.
fn runners(cluster: &Cluster) -> Vec<&'static str> {
    let sockets = fs::read_dir(cluster.node_dir(1).join("run")).unwrap().map(|it| it.unwrap().path());
    let all = sockets
        .filter(|it| it.extension().is_some_and(|it| it == "o"))
        .map(|it| ("Muster", it))
        .chain([("Ganeti", MONITOR.into())]);
    all.filter(|(_, monitor)| qmp(monitor, "query-status", json!({})).is_some_and(|it| it["running"] == true))
        .map(|(name, _)| name)
        .collect()
}

#[track_caller]
fn assert_only_in(cluster: &Cluster, system: &str) {
    assert_eq!((runners(cluster), sh("pgrep -cf '^[^ ]*qemu-system.*web1'")), (vec![system], "1".to_owned()));
    let state = (cluster.instances().len(), sh("gnt-instance list --no-headers -o admin_state"));
    assert_eq!(state, if system == "Muster" { (1, "offline".to_owned()) } else { (0, "up".to_owned()) });
}

/// Begins a command, and waits until it ends or the master dies at a failpoint.
fn until_death(cluster: &Cluster, command: &str, point: &str) -> Running {
    let mut armed = cluster.devcluster_command(&["start", "master"]);
    armed.env("MUSTER_FAILPOINT", point);
    cluster.devcluster(&["kill", "master"]).exits(0);
    run(armed).exits(0);
    let mut client = cluster.begin(command);
    wait_for("the end of the job or of the master", || client.is_over() || !cluster.master_lives());
    client
}

/// Completes such a command, and returns whether the master has died. While it is dead, Ganeti is told to start the guest.
fn dies(cluster: &Cluster, command: &str, point: &str) -> bool {
    let client = until_death(cluster, command, point);
    let has_died = !cluster.master_lives();
    if has_died {
        sh("gnt-instance startup web1 || true");
        assert!(runners(cluster).len() <= 1, "{command} at {point}");
    } else {
        cluster.devcluster(&["kill", "master"]).exits(0);
    }
    cluster.devcluster(&["start", "master"]).exits(0);
    client.finish().exits(0);
    has_died
}

fn write(disk: &str) {
    in_guest(&format!("dd if=/dev/urandom of=/dev/{disk} bs=1M count=1 conv=fsync"));
}

/// Returns a digest of the start of each disk.
fn data() -> String {
    in_guest("echo 3 >/proc/sys/vm/drop_caches; for d in vda vdb; do head -c 1048576 /dev/$d | md5sum; done")
}

/// Imports a running guest with two disks and two NICs, and checks that it notices nothing.
fn moved_in_live() -> Option<Cluster> {
    let devices =
        "--disk 0:size=64M,name=root --disk 1:size=32M --net 0 --net 1:network=lan,ip=pool,name=back";
    let cluster =
        site(&format!("-B memory=256M -O colour=blue --os-parameters-private password=hunter2 {devices}"))?;
    write("vda");
    let (facts, boot, before) = (in_guest("facts"), in_guest(BOOT_ID), data());
    assert!(facts.contains("nic ens14") && facts.contains("nic ens15") && boot.len() == 36, "{facts}");
    gnt("import ganeti check").exits(0).says(&["web1 on node1.lab.test: live"]).does_not_say("Not all");

    cluster.ok(LIVE).says(&["private OS parameter password"]);
    assert_only_in(&cluster, "Muster");
    assert_eq!((in_guest("facts"), in_guest(BOOT_ID), data()), (facts, boot, before));
    cluster.ok("instance info web1").says(&["198.51.100.1", "blue"]).does_not_say("Pending");
    sh("! gnt-instance startup --force web1");
    Some(cluster)
}

mod labs {
    use super::*;

    #[test]
    fn a_guest_moves_in_live() {
        let Some(cluster) = moved_in_live() else { return };
        let before = data();
        cluster.ok("import ganeti finish -f");
        assert_eq!(data(), before);
    }

    #[test]
    fn the_samples_of_ganetis_test_suite_get_verdicts_or_name_cfgupgrade() {
        if !storage_lab::is_root() {
            return;
        }
        sh(&tests_dir().join("guest/ganeti_lab.sh").display().to_string());
        let sample = |version: &str| {
            format!("{}/.cache/ganeti-samples/cluster_config_{version}.json", tests_dir().display())
        };
        let check = |file: &str| gnt(&format!("import ganeti check {file}"));
        for minor in 7..=16 {
            check(&sample(&format!("2.{minor}")))
                .exits(1)
                .says(&[&format!("Ganeti 2.{minor},"), "cfgupgrade"]);
        }
        for file in ["3.0", "3.1"].map(sample) {
            check(&file).exits(1).says(&[
                "0 live, 0 with a reboot, 3 refused",
                "xen-pvm",
                "DRBD",
                "network a network is not imported",
            ]);
            let kvm = tempfile::NamedTempFile::new().unwrap();
            fs::write(
                &kvm,
                fs::read_to_string(file)
                    .unwrap()
                    .replace(r#""hypervisor": "xen-pvm""#, r#""hypervisor": "kvm""#),
            )
            .unwrap();
            check(kvm.path().to_str().unwrap()).exits(0).says(&["2 live, 1 with a reboot, 0 refused"]);
        }
    }
}

mod long {
    use super::*;

    #[test]
    fn a_guest_moves_in_live_and_back_and_in_again_with_a_reboot() {
        let Some(cluster) = moved_in_live() else { return };
        let (facts, boot, before) = (in_guest("facts"), in_guest(BOOT_ID), data());
        write("vdb");
        let after = data();
        assert_ne!(before, after);

        let mut boots = BTreeSet::from([boot]);
        for (command, system) in [(BACK, "Ganeti"), (REBOOT, "Muster")] {
            cluster.ok(command);
            assert_only_in(&cluster, system);
            assert_eq!((in_guest("facts"), data()), (facts.clone(), after.clone()), "{system}");
            assert!(boots.insert(in_guest(BOOT_ID)));
            if system == "Ganeti" {
                sh("gnt-backup export --long-sleep --shutdown-timeout 0 -n node1 web1");
            }
        }
        cluster.ok("import ganeti finish -f");
        assert_eq!(data(), after);
        sh(&format!("! grep -rlsD skip hunter2 {}", cluster.dir().display()));

        cluster.ok("instance remove -f --shutdown-timeout 0 web1");
        cluster.ok("cluster modify --allow-path /var/lib/ganeti/export");
        cluster.ok("backup import -t file --src-node node1 --src-dir /var/lib/ganeti/export/web1 web1");
        let machine = |facts: &str| {
            Vec::from_iter(facts.lines().filter(|line| !line.starts_with("product_uuid")).map(str::to_owned))
        };
        assert_eq!((machine(&in_guest("facts")), data()), (machine(&facts), after));
    }

    #[test]
    fn scsi_disks_and_hotplugged_nics_keep_their_names() {
        let hv = "disk_type=scsi-hd,scsi_controller_type=virtio-scsi-pci,vnc_bind_address=127.0.0.1,use_guest_agent=true";
        let Some(cluster) = site(&format!(
            "-B memory=256M -s 8M --net 0 --net 1 --net 2 -H 'kvm:{hv},kvm_extra=-device virtio-rng-pci'"
        )) else {
            return;
        };
        in_guest("true");
        // Ganeti 3.1 hotplugs by default.
        sh(
            "gnt-instance modify $(gnt-instance modify --help | grep -owm1 -e --hotplug) --net 1:remove web1; gnt-instance modify -B memory=320M web1",
        );
        let (facts, boot) = (in_guest("facts"), in_guest(BOOT_ID));
        assert!(
            facts.contains("nic ens14") && !facts.contains("ens13") && facts.contains("disk sda"),
            "{facts}"
        );
        cluster.ok(LIVE).says(&["VNC port 11000"]);
        assert_eq!(in_guest(BOOT_ID), boot);
        cluster.ok("instance info web1").says(&["be/maxmem", "127.0.0.1:14"]);
        cluster.ok("instance reboot --shutdown-timeout 0 web1");
        let after = in_guest("facts");
        assert!(
            facts.lines().all(|line| after.contains(line)) && in_guest(BOOT_ID) != boot,
            "{facts}\n{after}"
        );
    }

    #[test]
    fn the_master_is_killed_at_each_step_and_the_guest_ends_up_in_one_system() {
        let Some(cluster) = site(IDLE) else { return };
        // The last step of each is that of the start which follows it.
        for (command, steps) in [(LIVE, 7), (REBOOT, 8)] {
            let points =
                (1..=steps).map(|step| format!("step.answered:{step}")).chain(["commit.after".to_owned()]);
            for point in points {
                assert!(dies(&cluster, command, &point), "{command} at {point}");
                assert_only_in(&cluster, "Muster");
                if command == LIVE {
                    dies(&cluster, BACK, &point);
                } else {
                    cluster.ok(BACK);
                }
                assert_only_in(&cluster, "Ganeti");
            }
        }
        assert!(!dies(&cluster, REBOOT, "step.answered:9"), "there are more steps");

        // Once Ganeti has stopped the sender, it may have run the guest elsewhere, and the migrated memory must not be used.
        cluster.ok(BACK);
        let client = until_death(&cluster, LIVE, "step.answered:4");
        sh("gnt-instance shutdown --timeout=0 --no-remember web1");
        cluster.devcluster(&["start", "master"]).exits(0);
        client.finish().exits(1).says(&["its memory is discarded"]);
        wait_for("a new guest", || !runners(&cluster).is_empty());
        assert_only_in(&cluster, "Muster");
    }

    #[test]
    fn after_a_failed_live_import_the_guest_runs_on_in_ganeti() {
        let Some(cluster) = site(&format!(
            "{IDLE},vga=cirrus,serial_console=false,use_chroot=true,security_model=user,security_domain=nobody"
        )) else {
            return;
        };
        let pid = || sh("cat /run/ganeti/kvm-hypervisor/pid/web1");
        let before = pid();
        sh("install -D /bin/false /etc/ganeti/hooks/instance-stop-pre.d/deny");
        [LIVE, REBOOT].iter().for_each(|command| drop(cluster.gnt(command).exits(1).says(&["deny"])));
        sh("rm -r /etc/ganeti/hooks");
        // No file tells of this device, so the receiver rejects the guest at the very end.
        qmp(Path::new(MONITOR), "device_add", json!({ "driver": "usb-kbd", "id": "extra" }));
        let client = until_death(&cluster, LIVE, "undo.after");
        assert_eq!(runners(&cluster), ["Ganeti"]);
        cluster.devcluster(&["start", "master"]).exits(0);
        client.finish().exits(1).says(&["usb-kbd"]);
        assert_only_in(&cluster, "Ganeti");
        qmp(Path::new(MONITOR), "device_del", json!({ "id": "extra" }));
        assert_eq!((pid(), sh("stat -c %h:%u /srv/ganeti/file-storage/web1/*")), (before, "1:0".to_owned()));

        // A new node daemon starts the migration over, or undoes it.
        let (job, guests) = (cluster.submit(LIVE), cluster.node_dir(1).join("state/node/qemu"));
        wait_for("the receiver", || fs::read_dir(&guests).unwrap().count() > 0);
        ["kill", "start"].iter().for_each(|verb| drop(cluster.devcluster(&[verb, "node1"]).exits(0)));
        settle(&cluster, job);
        if cluster.instances().is_empty() {
            assert_only_in(&cluster, "Ganeti");
            cluster.ok(LIVE);
        }
        wait_for("the retirement", || sh("gnt-instance list --no-headers -o admin_state") == "offline");
        assert_only_in(&cluster, "Muster");
    }
}
