//! The daemons, restic and the S3 server are killed during uploads and pruning.

mod long {
    use std::{fs, thread::sleep, time::Duration};

    use crate::{
        backups::{disks, settle},
        harness::cluster::Cluster,
        offsite::{
            s3::{CREDENTIALS, Server},
            vault::{LIMIT, Vault, becomes, has_fuse, restored, scramble, stored, use_restic_0_18},
        },
    };

    /// Waits until node2 runs a restic with these arguments, and returns its PID.
    fn restic(cluster: &Cluster, arguments: &str) -> String {
        let daemon = fs::read_to_string(cluster.node_dir(2).join("noded.pid")).unwrap();
        // `wait_until` pauses longer on a busy machine, and would miss a short run.
        let search =
            format!("until pgrep -nP {} -f 'restic {arguments}'; do sleep 0.02; done", daemon.trim());
        let pid = crate::storage_lab::sh(&format!("timeout {} sh -c \"{search}\" || true", LIMIT.as_secs()));
        assert!(!pid.is_empty(), "no restic {arguments}: {:?}", cluster.last_job());
        pid
    }

    fn restart(cluster: &Cluster, daemon: &str) {
        for verb in ["kill", "start"] {
            cluster.devcluster(&[verb, daemon]).exits(0);
        }
    }

    fn every_listed_backup_restores(prepare: fn(&Cluster)) {
        if !has_fuse() {
            return;
        }
        let (cluster, (server, vault), mut contents) = (Cluster::up(2), Server::start(), Vec::new());
        prepare(&cluster);
        cluster.ok("instance add -t file -n node1 -s 16M -o none --no-start web1");
        let keep = "--keep-last 1 --keep-daily 0 --keep-weekly 0 --keep-monthly 0";
        let vault = vault.add(&cluster, &format!("{CREDENTIALS} -n node2 --bandwidth 1 {keep}"));
        scramble(&cluster, 0, 8);
        contents.push(disks(&cluster, "web1"));
        cluster.ok("backup export -n node2 --remote vault web1");
        let rounds = [
            ("node2", "backup --json", "prune"),
            ("server", "backup --json", "prune"),
            ("master", "backup --json", "forget"),
            ("restic", "backup --quiet", "prune"),
        ];
        for (victim, uploading, pruning) in rounds {
            // Half of the old data stays, so that pruning must repack.
            scramble(&cluster, 4 * u64::try_from(contents.len() - 1).unwrap(), 4);
            scramble(&cluster, 4 * u64::try_from(contents.len() % 4).unwrap(), 4);
            contents.push(disks(&cluster, "web1"));
            for (line, arguments) in [
                ("backup export -n node2 --remote vault web1", uploading),
                ("backup remote prune vault", pruning),
            ] {
                let job = cluster.submit(line);
                let pid = restic(&cluster, arguments);
                sleep(Duration::from_secs(if ["backup --json", "prune"].contains(&arguments) {
                    2
                } else {
                    0
                }));
                match victim {
                    "server" => {
                        ["kill", "serve"].into_iter().for_each(|verb| drop(server.control(verb).exits(0)))
                    }
                    "restic" => drop(vault.sh(&cluster, &format!("kill -KILL {pid}"))),
                    daemon => restart(&cluster, daemon),
                }
                vault.sh(&cluster, &format!("gnt-job wait {job}"));
                settle(&cluster, job);
                for number in stored(&cluster, "generation").split(' ').map(|it| it.parse().unwrap()) {
                    assert!(
                        restored(&cluster, number) == contents[number - 1],
                        "{number} after {victim} in {line}"
                    );
                }
                becomes(&cluster, "upload:ok");
            }
        }
        vault.sh(&cluster, "gnt-backup remote prune vault; restic check --read-data").exits(0);
        assert_eq!(stored(&cluster, "generation"), "5");
        assert_eq!(fs::read_dir(cluster.node_dir(2).join("state/restic/tmp")).unwrap().count(), 0);
    }

    #[test]
    fn every_listed_backup_restores_after_each_kill() {
        every_listed_backup_restores(|_| ());
    }

    #[test]
    fn restic_0_18_survives_each_kill() {
        every_listed_backup_restores(use_restic_0_18);
    }

    #[test]
    fn an_interrupted_upload_is_not_listed_and_continues_from_its_checkpoint() {
        for prepare in [|_: &Cluster| (), use_restic_0_18].into_iter().filter(|_| has_fuse()) {
            let cluster = Cluster::up(2);
            prepare(&cluster);
            cluster.ok("instance add -t file -n node1 -s 400M -o none --no-start web1");
            scramble(&cluster, 0, 400);
            let (vault, content) = (Vault::new().add(&cluster, "--bandwidth 3"), disks(&cluster, "web1"));
            vault.sh(&cluster, "gnt-backup export -n node2 --incremental web1").exits(0);
            let job = cluster.submit("backup upload --remote vault web1");
            restic(&cluster, "backup --json .*--parent");
            cluster.devcluster(&["kill", "node2"]).exits(0);
            cluster.job_end(job);
            cluster.devcluster(&["start", "node2"]).exits(0);
            assert!(!settle(&cluster, job));
            assert!(!fs::read_to_string("/proc/mounts").unwrap().contains(cluster.dir().to_str().unwrap()));
            assert_eq!(stored(&cluster, "generation"), "");
            cluster.ok("backup remote modify --bandwidth none vault");
            cluster.ok("backup remote prune vault");
            // The upload would fail if it read the first segment again.
            let image = format!("$(ls {}/*.qcow2)", cluster.exports()[0].path);
            vault.sh(&cluster, &format!("dd if=/dev/zero of={image} bs=1M seek=1 count=1 conv=notrunc; gnt-backup upload --remote vault web1")).exits(0);
            assert!(restored(&cluster, 1) == content);
        }
    }
}
