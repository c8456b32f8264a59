//! A full guest that a second cluster follows through S3, and that runs there after the loss of its site.

mod long {
    use std::{net::TcpListener, path::Path, process::Command};

    use crate::{
        backups::{disk_files, list},
        debian::lab::{self, SLOW_LIMIT, console_says, slowly},
        harness::{
            cluster::{Cluster, start, wait_until},
            guests,
        },
        offsite::s3::{CREDENTIALS, Server},
        single_files::{has_guestfs, restart_reader},
        standby::{PAGE, reach},
        storage_lab::sh,
    };

    /// The guest's login, on a port of this machine. Its host key must never change.
    struct Guest<'a> {
        keys: &'a Path,
        port: u16,
    }

    impl Guest<'_> {
        fn try_as_root(&self, lines: &str) -> crate::harness::cluster::Output {
            let mut ssh = Command::new("ssh");
            ssh.args(["-F", "none", "-i", "id", "-p", &self.port.to_string()]).current_dir(self.keys);
            for option in
                ["BatchMode=yes", "StrictHostKeyChecking=accept-new", "UserKnownHostsFile=known_hosts"]
            {
                ssh.args(["-o", option]);
            }
            ssh.args(["-o", "ConnectTimeout=20", "debian@127.0.0.1", "sudo sh -e"]);
            start(ssh, lines).finish_within(SLOW_LIMIT)
        }

        #[track_caller]
        fn run(&self, lines: &str) -> String {
            self.try_as_root(lines).exits(0).stdout
        }

        fn wait_for_boot(&self, cluster: &Cluster) {
            console_says(cluster, 1, "web1", "Datasource DataSourceNoCloud");
            wait_until(SLOW_LIMIT / 10, || self.try_as_root("true").status.success());
        }
    }

    fn cluster() -> Cluster {
        let cluster = Cluster::with(&["--nodes", "1", "--hypervisor", "qemu"]);
        cluster.ok("cluster modify --accel tcg");
        cluster
    }

    fn allocated_mib(cluster: &Cluster) -> u64 {
        sh(&format!("du -m {} | cut -f1", disk_files(cluster, "web1")[0].display())).parse().unwrap()
    }

    #[test]
    fn a_guest_is_followed_through_changes_trim_growth_and_a_new_disk_and_boots_at_the_second_site() {
        let Some(files) = lab::guest_files().filter(|_| has_guestfs()) else { return };
        let (first, second, (server, vault)) = (cluster(), cluster(), Server::start());
        let vault = vault.add(&first, CREDENTIALS);
        let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let guest = Guest { keys: vault.safe.path(), port };
        let add = format!(
            "ssh-keygen -q -t ed25519 -N '' -f id; gnt-os add debian13 {}/debian.qcow2
             gnt-instance add -t file -n node1 -s 3G -m 1G -o debian13 --net 0:ssh_port={port} --ssh-key id.pub web1",
            files.display()
        );
        vault.sh(&first, &add).exits(0);
        guest.wait_for_boot(&first);
        let upload = |generation: u32| {
            slowly(&first, "backup export -n node1 --remote vault web1");
            reach(&second, &format!("web1:{generation}:ok"));
        };
        vault.sh(&second, &vault.block_of(PAGE, "Setting up", 0)).exits(0);
        second.ok("backup standby follow --every 2s vault");
        guest.run("head -c 100M /dev/urandom >/srv/doomed; echo 1 >/srv/state; sync");
        upload(1);
        let full = allocated_mib(&second);

        guest.run("rm /srv/doomed; echo 2 >/srv/state; sync; fstrim /");
        upload(2);
        assert!(allocated_mib(&second) + 70 < full, "{} of {full} MiB", allocated_mib(&second));

        first.ok("instance grow-disk web1 0 1G");
        first.ok("instance modify --disk add:size=64M web1");
        guest.run(
            "root=$(findmnt -no SOURCE /); growpart /dev/vda ${root#/dev/vda}; resize2fs $root
             until serial=$(lsblk -dno SIZE,SERIAL | sed -n 's/^ *64M *//p' | grep .); do sleep 1; done
             udevadm settle; disk=/dev/disk/by-id/virtio-$serial
             mkfs.ext4 -q $disk; echo $disk /mnt ext4 defaults 0 0 >>/etc/fstab
             mount /mnt; head -c 20M /dev/urandom >/mnt/data; echo 3 >/srv/state",
        );
        let state = "cat /srv/state /etc/machine-id; sha256sum /mnt/data; df --output=size /; ls /srv";
        upload(3);
        // The promotion must fetch this one itself.
        second.ok("cluster watcher pause 1d");
        guest.run("echo 4 >/srv/state");
        let uploaded = guest.run(state);
        slowly(&first, "backup export -n node1 --remote vault web1");
        guest.run("echo lost >/srv/state; sync");

        rustix::process::kill_process(guests::pid(&first, 1, "web1"), rustix::process::Signal::KILL).unwrap();
        drop(first);
        server.allow("read");
        slowly(&second, "backup drill web1");
        vault
            .sh(&second, &vault.block_of(PAGE, "After the loss of a site", 0))
            .exits(0)
            .says(&["generation 4"]);
        guest.wait_for_boot(&second);
        assert_eq!(guest.run(state), uploaded);

        // The guest's file systems were mounted during that backup.
        let root = guest.run("findmnt -no SOURCE /").trim().replace("/dev/vda", "/sda");
        second.ok("instance shutdown --timeout 0 web1");
        restart_reader(&second, 1, "", None);
        let ids = list(&second, "backup remote backups vault --instance web1", "id");
        let get = format!("backup get-file --remote vault --id {} web1", ids.rsplit(' ').next().unwrap());
        assert_eq!(
            slowly(&second, &format!("{get} {root}/srv/state")).stdout,
            "4
"
        );
        assert_eq!(list(&second, "backup standby list", "name"), "");
    }
}
