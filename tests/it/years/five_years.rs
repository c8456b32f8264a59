//! Five years of clock time in which nobody looks after the cluster. They end today, because QEMU has the real time.

mod long {
    use std::fs;

    use crate::{
        backups::{create, disks, list, write},
        harness::guests::{give_guest, in_sync},
        offsite::vault::{KEEP_ONE, Vault, has_fuse},
        years::Aged,
    };

    /// Less than the four months in which a certificate is renewed.
    const STEP_DAYS: i64 = 73;
    const STEPS: i64 = 5 * 365 / STEP_DAYS;

    /// Lets a night pass, and waits for its backups, uploads and checks. Returns the disks that were backed up.
    fn night(cluster: &Aged, day: i64, byte: u8) -> Vec<Vec<u8>> {
        let newest =
            || cluster.exports().iter().filter(|it| it.instance == "web1").map(|it| it.sequence).max();
        let (written, before) = (write(cluster, 1, byte), newest());
        cluster.go_to(day);
        cluster.until("backup status --no-headers -o status", |said| {
            newest() > before && said.lines().all(|it| it.trim() == "ok")
        });
        cluster.until("job list --pending --running --no-headers", str::is_empty);
        written
    }

    /// Returns the number of the store's records, and the size of its file once its log is merged.
    fn size(cluster: &Aged) -> (u32, u32) {
        let sql = "SELECT (SELECT count(*) FROM records) + (SELECT count(*) FROM archive), page_count FROM pragma_page_count";
        cluster.store().query_row(sql, [], |row| Ok((row.get(0)?, row.get(1)?))).unwrap()
    }

    #[test]
    fn a_cluster_outlives_its_certificates_an_absent_node_and_a_wrong_clock() {
        if !has_fuse() {
            return;
        }
        let args = ["--nodes", "3", "--hypervisor", "qemu"];
        let cluster = Aged::with(-STEPS * STEP_DAYS, &args, |cluster| give_guest(cluster, 3));
        // Each step is one day of running time, so this retention is over after ten months.
        cluster.ok("cluster modify --accel tcg --upkeep delete_jobs_after=4d");
        cluster.ok("instance add -t mirror -n node1:node2 -s 64M -m 128 -o tiny --no-start db1");
        create(&cluster, 1);
        let _vault = Vault::new().add(&cluster, &format!("-n node3 {KEEP_ONE}"));
        cluster.ok("backup schedule add -n node3 --instances web1 --remote vault --keep-daily 3 --keep-weekly 0 nightly");

        let (mut sizes, mut newest) = (Vec::new(), Vec::new());
        for step in 1..=STEPS {
            let day = (step - STEPS) * STEP_DAYS;
            match step {
                2 => drop(cluster.devcluster(&["kill", "node2"]).exits(0)),
                // After 438 days.
                9 => cluster.start("node2"),
                12 => {
                    let before = cluster.last_job().id;
                    night(&cluster, day + 1000, 200);
                    cluster.ok(&format!("job info {before}"));
                    assert_eq!(cluster.exports().len(), 3, "the jump has pruned more than one backup");
                }
                _ => {}
            }
            newest = night(&cluster, day, step.try_into().unwrap());
            sizes.push(size(&cluster));
            println!("day {day}: {:?} records and pages", size(&cluster));
        }

        cluster.ok("instance start db1");
        in_sync(&cluster, "db1");
        cluster.ok("instance migrate -f db1");
        in_sync(&cluster, "db1");
        assert_eq!(list(&cluster, "instance list db1", "pnode,status"), "node2:running");
        for source in ["", "--remote vault"] {
            fs::write(&crate::backups::disk_files(&cluster, "web1")[0], vec![0; newest[0].len()]).unwrap();
            cluster.ok(&format!("backup restore -f {source} web1"));
            assert!(disks(&cluster, "web1") == newest, "the restore {source} has older data");
        }
        cluster.ok("cluster verify").does_not_say("CERT");

        // Renewals make some steps larger than others, so the last year is compared with the largest of the others.
        let (earlier, last_year) = sizes.split_at(sizes.len() - 5);
        let most =
            |sizes: &[(u32, u32)]| sizes.iter().fold((0, 0), |all, it| (all.0.max(it.0), all.1.max(it.1)));
        assert!(most(last_year).0 <= most(earlier).0 && most(last_year).1 <= most(earlier).1, "{sizes:?}");
        let slack = 2 * sizes[1].0.abs_diff(sizes[0].0);
        assert!(sizes[sizes.len() - 1].0 <= sizes[sizes.len() - 6].0 + slack, "{sizes:?}");
    }
}
