//! The number and the life of readers, and reads whose backup disappears.

mod long {
    use crate::{harness::cluster::wait_for, offsite::vault::KEEP_ONE, single_files::Lab};

    impl Lab {
        /// Backs up an instance whose file `big` is new. It is larger than all buffers between a disk and the client.
        fn back_up(&self, name: &str, flags: &str, mib: u64) {
            self.sh(&format!("mkdir -p {name}; head -c {mib}M /dev/urandom >{name}/big")).exits(0);
            self.format(name, name, 256);
            self.cluster.ok(&format!("backup export -n node1 {flags} {name}"));
        }

        /// Starts a download to `NAME.got`, which takes only 4 MiB in 40 s until the file `go` exists.
        fn stall(&self, name: &str, flags: &str) {
            let get = format!(
                "gnt-backup get-file {flags} {name} /sda/big 2>{name}.errors; echo $? >{name}.status"
            );
            let slow = "dd bs=1 count=1
                for pass in $(seq 4000); do
                  [ -e go ] && break; sleep 0.1; [ $((pass % 400)) != 0 ] || dd bs=1M count=4 iflag=fullblock
                done; cat";
            self.sh(&format!(
                "rm -f go {name}.*; ln {name}/big {name}.want; rm {name}/big
                 (set +e; ({get}) | ({slow}) >{name}.got; touch {name}.ended) >/dev/null 2>&1 &
                 until [ -s {name}.got ]; do [ ! -e {name}.status ] || {{ cat {name}.errors; exit 1; }}; sleep 0.1; done"
            ))
            .exits(0);
        }

        /// Lets a download end. Returns whether it has succeeded; if not, its bytes are right as far as they go.
        fn resume(&self, name: &str) -> bool {
            let ended = self.sh(&format!(
                "touch go; until [ -e {name}.ended ]; do sleep 0.1; done; cat {name}.status {name}.errors
                 cmp -n $(stat -c %s {name}.got) {name}.got {name}.want"
            ));
            let said = ended.exits(0).stdout;
            let is_whole = self.sh(&format!("cmp {name}.got {name}.want")).status.success();
            assert!(
                said.starts_with("0\n") == is_whole && (is_whole || said.contains("pruned meanwhile")),
                "{said}"
            );
            is_whole
        }

        fn add(&self, name: &str) {
            self.cluster
                .ok(&format!("instance add -t file -n node1 -s 256M -o none --no-nics --no-start {name}"));
        }
    }

    #[test]
    fn a_prune_during_a_read_gives_right_bytes_or_an_error() {
        let Some(Lab { cluster, vault }) = Lab::new("") else { return };
        let lab = Lab { vault: vault.add(&cluster, KEEP_ONE), cluster };
        lab.add("web1");
        let flags = "--keep 1 --remote vault";
        lab.back_up("web1", flags, 160);

        lab.stall("web1", "--generation 1");
        lab.back_up("web1", flags, 160);
        wait_for("generation 1 is pruned", || lab.cluster.exports().len() == 1);
        lab.resume("web1");
        lab.sh("gnt-backup get-file --generation 1 web1 /sda/big").exits(1).says(&["generation 1"]);

        lab.stall("web1", "--remote vault --generation 2");
        lab.back_up("web1", flags, 160);
        lab.cluster.ok("backup remote prune vault");
        assert!(!lab.resume("web1"), "the prune has deleted data that was not read yet");
        lab.sh("gnt-backup get-file --remote vault web1 /sda/big | cmp - web1/big").exits(0);
        lab.cluster.gnt("cluster verify").does_not_say("damaged").does_not_say("checksum");
    }

    #[test]
    fn damage_that_a_read_finds_is_recorded_and_no_backup_builds_on_it() {
        let Some(Lab { cluster, vault }) = Lab::new("") else { return };
        let lab = Lab { vault: vault.add(&cluster, ""), cluster };
        lab.add("web1");
        lab.back_up("web1", "--remote vault", 8);
        // The middle of the largest file is data of `big`.
        let damage = |files: &str| {
            lab.sh(&format!(
                "f=$(ls -S {files} | sed -n 1p); chmod u+w $f
                 dd if=/dev/zero of=$f bs=1k seek=$(($(stat -c %s $f) / 2048)) count=1 conv=notrunc"
            ))
            .exits(0);
        };
        let states = || crate::backups::list(&lab.cluster, "backup list", "generation,state");
        lab.sh("gnt-backup get-file web1 '/sda/which is damaged'").exits(1);
        assert_eq!(states(), "1:sound");

        damage(&format!("{}/*.qcow2", lab.cluster.exports()[0].path));
        lab.sh("gnt-backup get-file -o got web1 /sda/big").exits(1).says(&["checksum"]);
        assert_eq!(states(), "1:damaged");
        lab.cluster.ok("backup export -n node1 --incremental --keep 1 web1").says(&["making a full backup"]);
        lab.cluster.ok("backup restore -f web1");

        damage("repo/data/*/*");
        lab.sh("gnt-backup get-file --remote vault -o got web1 /sda/big").exits(1).says(&["damaged"]);
        lab.cluster.gnt("cluster verify").exits(1).says(&["vault", "repository is damaged"]);
    }

    #[test]
    fn a_node_has_two_readers_which_end_when_idle() {
        let Some(lab) = Lab::new("backup_reader_idle_s = 3") else { return };
        for name in ["db", "mail", "web1"] {
            lab.add(name);
            lab.back_up(name, "--incremental", 64);
        }
        ["db", "mail"].into_iter().for_each(|name| lab.stall(name, ""));
        lab.cluster.gnt("backup list-files web1").exits(1).says(&["reading 2 other backups"]);
        assert_eq!(lab.appliances().len(), 2);
        // A stalled client outlasts the pings of its connection.
        std::thread::sleep(std::time::Duration::from_secs(20));
        assert!(lab.resume("db") && lab.resume("mail"));

        // A client that goes away frees its reader too.
        lab.sh("set +o pipefail; gnt-backup get-file web1 /sda/big | cmp -n 4096 - web1/big").exits(0);
        let work = lab.cluster.node_dir(1).join("state/readers");
        wait_for("the readers have ended", || {
            lab.appliances().is_empty() && work.read_dir().unwrap().count() == 0
        });
    }
}
