//! Updates that are killed, or whose backup is pruned or damaged. The standby instance always has one whole generation.

mod long {
    use std::{
        fs,
        os::unix::fs::FileExt,
        time::{Duration, Instant},
    };

    use rustix::process::{Pid, Signal, kill_process};

    use crate::{
        backups::{disk_files, disks, kills::at_each_step, settle, write},
        harness::{
            cluster::{Cluster, STATE_LIMIT, wait_for},
            tools::is_alive,
        },
        offsite::vault::scramble,
        standby::Sites,
        storage_lab::sh,
    };

    const UPDATE: &str = "backup standby update web1";

    fn daemons_die_at_each_step(nodes: &[&str]) {
        let Some(sites) = Sites::new(2, 8) else { return };
        sites.first.ok("instance modify --disk add:size=1M web1");
        let mut contents = vec![sites.held().1, sites.upload()];
        sites.second.ok(UPDATE);
        let deaths = at_each_step(&sites.second, UPDATE, nodes, |job| {
            // Each update changes, trims and grows one disk, and replaces another.
            sites.first.ok("instance grow-disk web1 0 1M");
            sites.first.ok("instance modify -f --disk 1:remove web1");
            sites.first.ok("instance modify --disk add:size=1M web1");
            let (disk, hole) = (disk_files(&sites.first, "web1").remove(0), contents.len() % 2 * 4);
            scramble(&sites.first, 0, 8);
            write(&sites.first, 1, u8::try_from(contents.len()).unwrap());
            sh(&format!("fallocate --punch-hole --offset {hole}M --length 4M {}", disk.display()));
            contents.push(sites.upload());
            let (has_succeeded, (generation, found)) = (job(), sites.held());
            assert!(found == contents[generation - 1], "generation {generation} of {}", contents.len());
            assert!(!has_succeeded || generation == contents.len());
        });
        assert!(deaths >= 8, "{deaths}");
    }

    #[test]
    fn the_master_dies_at_each_step() {
        daemons_die_at_each_step(&[]);
    }

    #[test]
    fn the_master_and_the_nodes_die_at_each_step() {
        daemons_die_at_each_step(&["node1", "node2"]);
    }

    /// Starts an update, and kills node2's daemon once it has a file with this suffix and the condition holds. Returns the job.
    fn kill_at(cluster: &Cluster, suffix: &str, mut is_time: impl FnMut() -> bool) -> u64 {
        let top = cluster.node_dir(2).join("storage/standby");
        let directory = top.read_dir().unwrap().next().unwrap().unwrap().path();
        let pid = fs::read_to_string(cluster.node_dir(2).join("noded.pid")).unwrap().trim().parse().unwrap();
        let exists = || {
            directory.read_dir().unwrap().flatten().any(|it| it.path().to_string_lossy().ends_with(suffix))
        };
        let (job, begun) = (cluster.submit(UPDATE), Instant::now());
        while !(exists() && is_time()) {
            assert!(begun.elapsed() < STATE_LIMIT, "no {suffix}: {:?}", cluster.job(job));
            std::thread::sleep(Duration::from_micros(200));
        }
        kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).unwrap();
        wait_for("its end", || !is_alive(Pid::from_raw(pid).unwrap()));
        job
    }

    #[test]
    fn the_node_dies_while_it_downloads_and_while_it_writes_and_then_the_remote_is_lost() {
        let Some(sites) = Sites::new(2, 96) else { return };
        let (second, mut contents) = (&sites.second, vec![disks(&sites.first, "web1")]);
        for suffix in [".data", "staged.json"] {
            scramble(&sites.first, 0, 96);
            contents.push(sites.upload());
            let job = kill_at(second, suffix, || true);
            second.devcluster(&["start", "node2"]).exits(0);
            settle(second, job);
            let (generation, found) = sites.held();
            assert!(found == contents[generation - 1], "generation {generation} after {suffix}");
        }

        scramble(&sites.first, 0, 96);
        let (last, disk) = (sites.upload(), fs::File::open(&disk_files(second, "web1")[0]).unwrap());
        let has_begun = || {
            let mut start = [0; 16];
            disk.read_exact_at(&mut start, 0).is_ok() && last[0].starts_with(&start)
        };
        let job = kill_at(second, "begun.json", has_begun);
        assert!(disks(second, "web1") != last, "the kill has come too late");
        sites.vault.sh(second, "rm -r repo").exits(0);
        second.job_end(job);
        second.devcluster(&["start", "node2"]).exits(0);
        settle(second, job);
        second.ok("backup promote --source-is-stopped --no-update web1").says(&["generation 4"]);
        assert!(disks(second, "web1") == last);
    }

    #[test]
    fn a_prune_at_the_source_or_damage_there_leaves_the_old_generation() {
        let Some(sites) = Sites::new(1, 96) else { return };
        let (second, old) = (&sites.second, sites.held());
        scramble(&sites.first, 0, 96);
        sites.upload();
        second.ok("cluster modify --copy-bandwidth 8M");
        let job = second.submit(UPDATE);
        let staged = format!("find {}/storage/standby -name '*.data' -size +0", second.node_dir(1).display());
        wait_for("the first segment", || !sh(&staged).is_empty());
        let signal = |name| {
            sh(&format!(
                "pkill -{name} -P $(cat {}/noded.pid) -f 'restic mount'",
                second.node_dir(1).display()
            ))
        };
        signal("STOP");
        scramble(&sites.first, 0, 96);
        let newest = sites.upload();
        sites.first.ok("backup remote prune vault");
        signal("CONT");
        // restic repeats each failed read for up to a minute.
        sites.vault.sh(second, &format!("gnt-job wait {job}"));
        assert!(!settle(second, job), "the prune has deleted data that was not read yet");

        second.ok("cluster modify --copy-bandwidth none");
        assert!(sites.held() == old && sh(&staged).is_empty());

        let pack = "pack=$(ls -S repo/data/*/* | sed -n 1p)";
        let damage = "cp $pack good; dd if=/dev/zero of=$pack bs=1M seek=5 count=1 conv=notrunc";
        sites.vault.sh(second, &format!("{pack}; chmod u+w $pack; {damage}")).exits(0);
        sites.vault.sh(second, &format!("gnt {UPDATE}")).exits(1);
        assert!(sites.held() == old);
        sites.vault.sh(second, &format!("{pack}; cp good $pack")).exits(0);
        second.ok(UPDATE);
        assert!(sites.held() == (3, newest));
    }
}
