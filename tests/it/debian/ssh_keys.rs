//! Changes of an installed guest's SSH keys, which the script in the seed's vendor data applies.

use std::{fs, process::Command};

use super::lab::{self, booted, in_guest, slowly};
use crate::harness::cluster::{Cluster, run};

/// Generates a key, and returns its public half.
fn generate(cluster: &Cluster, name: &str) -> String {
    let mut keygen = Command::new("ssh-keygen");
    keygen.args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(cluster.dir().join(name));
    run(keygen).exits(0);
    fs::read_to_string(cluster.dir().join(format!("{name}.pub"))).unwrap().trim().to_owned()
}

/// Returns the flags that give an instance these keys, and the one with which the test logs in.
fn flags(cluster: &Cluster, keys: &[&str]) -> String {
    let flag = |name: &&str| format!("--ssh-key {}/{name}.pub", cluster.dir().display());
    Vec::from_iter(keys.iter().chain(&["id_ed25519"]).map(flag)).join(" ")
}

/// Asserts which keys a guest accepts, with the host key of its first boot, and that its user data has run once.
#[track_caller]
fn check(cluster: &Cluster, instance: &str, accepted: &[&str], refused: &[&str]) {
    booted(cluster, 1, instance);
    let log_in = |key| run(lab::ssh_with_key(cluster, key, instance, "cat /var/tmp/first-boot"));
    for key in accepted {
        assert_eq!(log_in(key).exits(0).stdout, "ran\n", "{key}");
    }
    let of_root = in_guest(cluster, instance, "sudo cat /root/.ssh/authorized_keys");
    for key in refused {
        log_in(key).exits(255).says(&["Permission denied"]);
        let public = fs::read_to_string(cluster.dir().join(format!("{key}.pub"))).unwrap();
        assert!(!of_root.contains(public.trim()), "root still has the key {key}");
    }
}

mod long {
    use super::*;

    #[test]
    fn a_new_key_works_the_old_one_fails_and_the_user_data_runs_once() {
        let Some(files) = lab::guest_files() else { return };
        let cluster = lab::cluster(1, None, &[]);
        let [_, _, _, in_user_data, by_hand] =
            ["first", "second", "third", "in-user-data", "by-hand"].map(|name| generate(&cluster, name));
        // A bootcmd of the user must not displace the script.
        let user_data = format!(
            "#cloud-config\nbootcmd: ['true']\nruncmd: ['echo ran >>/var/tmp/first-boot']\nssh_authorized_keys: ['{in_user_data}']\n"
        );
        let path = cluster.dir().join("user-data");
        fs::write(&path, user_data).unwrap();
        slowly(&cluster, &format!("os add debian13 {}", files.join("debian.qcow2").display()));
        let add = "instance add -t file -n node1 -s 2G -m 1G -o debian13 --net 0:network=lan,ip=pool";
        slowly(
            &cluster,
            &format!("{add} {} --user-data {} web1", flags(&cluster, &["first"]), path.display()),
        );
        check(&cluster, "web1", &["first", "in-user-data"], &["second"]);
        in_guest(&cluster, "web1", &format!("echo '{by_hand}' >>.ssh/authorized_keys"));
        let change_to = |key| {
            cluster.ok(&format!("instance modify {} web1", flags(&cluster, &[key])));
            slowly(&cluster, "instance reboot -t full web1").does_not_say("forced");
        };

        change_to("second");
        check(&cluster, "web1", &["second", "in-user-data", "by-hand"], &["first"]);

        // A guest that 0.4.0 has set up has no record. This one also has a home that is mounted after cloud-init has run.
        let mount = "/srv/home /home none bind,x-systemd.requires=cloud-init.service 0 0";
        let prepare = format!("rm -r /var/lib/muster; cp -a /home /srv/home; echo {mount} >>/etc/fstab");
        in_guest(&cluster, "web1", &format!("sudo sh -ec '{prepare}'"));
        change_to("third");
        check(&cluster, "web1", &["third", "in-user-data", "by-hand"], &["first", "second"]);

        slowly(&cluster, "instance shutdown web1");
        slowly(&cluster, "instance clone --no-start web1 web2");
        cluster.ok(&format!("instance modify {} web2", flags(&cluster, &[])));
        slowly(&cluster, "instance start web2");
        check(&cluster, "web2", &["id_ed25519", "by-hand"], &["third"]);
    }
}
