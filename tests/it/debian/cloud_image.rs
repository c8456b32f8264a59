//! A qcow2 cloud image that cloud-init configures.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Stdio,
};

use rustix::process::{Signal, kill_process};

use super::{
    lab::{self, booted, in_guest, slowly},
    vendor_forms,
};
use crate::{
    harness::{
        cluster::{Cluster, wait_for},
        guests,
    },
    teams_web::add_user,
    web::{browser::Browser, serve},
};

const USER_DATA: &str = "#cloud-config\nruncmd:\n  - echo ran >>/var/tmp/first-boot\n";

/// Adds the image and creates web1 from it, with the commands of the tutorial. `pack` gets the qcow2 file and a
/// directory, and returns the file to add.
fn create(pack: fn(&Path, &Path) -> PathBuf, options: impl FnOnce(&Cluster) -> String) -> Option<Cluster> {
    let image = lab::guest_files()?.join("debian.qcow2");
    let cluster = lab::cluster(2, None, &[]);
    let (key, options) = (cluster.dir().join("id_ed25519.pub"), options(&cluster));
    slowly(&cluster, &format!("os add debian13 {}", pack(&image, cluster.dir()).display()));
    let add = "instance add -t mirror -n node1:node2 -s 20G -m 2G -o debian13 --net 0:network=lan,ip=pool";
    slowly(&cluster, &format!("{add} --ssh-key {} {options} web1", key.display())).does_not_say("warning");
    booted(&cluster, 1, "web1");
    Some(cluster)
}

mod long {
    use super::*;

    #[test]
    fn a_guest_has_its_name_address_and_disk_and_keeps_ssh_open_through_a_migration() {
        let Some(cluster) = create(|image, _| image.to_owned(), |_| String::new()) else { return };
        let ask = |line| in_guest(&cluster, "web1", line);
        assert_eq!(ask("hostname"), "web1");
        assert!(ask("ip -4 -oneline address show eth0").contains(" 192.0.2.2/24 "));
        assert!(ask("ip route show default").starts_with("default via 192.0.2.1 dev eth0"));
        assert!(ask("grep -h ^DNS= /run/systemd/network/*eth0.network").ends_with("=192.0.2.1"));
        let root_gib: f64 = ask("findmnt -bno SIZE /").parse::<f64>().unwrap() / f64::from(1 << 30);
        assert!(root_gib > 19.0, "the root file system has {root_gib} GiB");
        assert_eq!(ask("findmnt -no SOURCE /"), "/dev/vda1", "the seed comes after the disks");
        let (disk, replica) = guests::pairs(&cluster, "web1").remove(0);
        for file in [disk, replica] {
            let allocated = fs::metadata(&file).unwrap().blocks() * 512;
            assert!(allocated < 2 << 30, "{} is not sparse: it takes {allocated} bytes", file.display());
        }

        let mut session = lab::ssh(&cluster, "web1", "exec timeout 900 cat");
        let mut session = session.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (mut input, mut output) =
            (session.stdin.take().unwrap(), BufReader::new(session.stdout.take().unwrap()));
        let mut echoes = |word: &str| {
            writeln!(input, "{word}").unwrap();
            let mut line = String::new();
            output.read_line(&mut line).unwrap();
            assert_eq!(line.trim(), word);
        };
        echoes("before");
        let seed = ask("sudo sha256sum /dev/disk/by-label/CIDATA");
        slowly(&cluster, "instance migrate -f web1");
        assert_eq!(cluster.instance("web1").primary, "node2");
        echoes("after");
        drop(input);
        assert!(session.wait().unwrap().success());
        assert_eq!(ask("sudo sysctl -q vm.drop_caches=3; sudo sha256sum /dev/disk/by-label/CIDATA"), seed);

        // The cluster knows nothing of this address, so it can only come from the agent.
        ask("sudo ip address add 198.51.100.77/24 dev eth0");
        wait_for("info shows the guest's own address", || {
            cluster.ok("instance info web1").stdout.contains("198.51.100.77")
        });
        // Only the agent can shut down a guest that ignores the power button.
        ask(
            "echo HandlePowerKey=ignore | sudo tee -a /etc/systemd/logind.conf && sudo systemctl restart systemd-logind",
        );
        slowly(&cluster, "instance shutdown --timeout 120 web1");
        cluster.ok("instance console --log web1").says(&["reboot: Power down"]);

        cluster.ok("instance rename web1 web2");
        slowly(&cluster, "instance start web2");
        booted(&cluster, 2, "web2");
        assert_eq!(in_guest(&cluster, "web2", "hostname"), "web2");
    }

    #[test]
    fn the_same_image_boots_from_an_archive_with_uefi_and_is_the_same_machine_after_a_failover() {
        let options = |cluster: &Cluster| {
            fs::write(cluster.dir().join("user-data"), USER_DATA).unwrap();
            format!("-H firmware=uefi --user-data {}/user-data", cluster.dir().display())
        };
        let Some(cluster) = create(vendor_forms::archive, options) else { return };
        let ask = |line| in_guest(&cluster, "web1", line);
        ask(r"sudo efibootmgr -c -d /dev/vda -p 15 -L Survivor -l '\EFI\BOOT\BOOTX64.EFI' && sync");
        cluster.ok("instance modify --net 0:modify,ip=192.0.2.50 -B on_failure=none web1");

        kill_process(guests::pid(&cluster, 1, "web1"), Signal::KILL).unwrap();
        guests::has_status(&cluster, "web1", "ERROR_crashed");
        slowly(&cluster, "instance failover -f web1");
        // This logs in at the new address, and insists on the host key of the first boot.
        booted(&cluster, 2, "web1");
        assert_eq!(ask("cat /var/tmp/first-boot"), "ran", "the user data runs once");
        let entries = ask("sudo efibootmgr");
        let current = entries.lines().find_map(|line| line.strip_prefix("BootCurrent: ")).unwrap();
        assert!(entries.contains(&format!("Boot{current}* Survivor")), "{entries}");
    }

    #[test]
    fn the_consoles_defaults_and_a_pasted_key_give_a_member_a_login() {
        let Some(files) = lab::guest_files() else { return };
        let cluster = lab::cluster(1, None, &[]);
        slowly(&cluster, &format!("os add debian13 {}", files.join("debian.qcow2").display()));
        cluster.ok("project add shop --networks lan");
        add_user(&cluster, "ann", "--project shop --role operator");
        let web = serve(&cluster, "");
        let Some(browser) = Browser::logged_in(&web, "ann") else { return };
        let key = fs::read_to_string(cluster.dir().join("id_ed25519.pub")).unwrap();
        browser.act("images", "Create instance", &[("name", "web1"), ("ssh_key", key.trim())]);
        browser.visit("instances/web1");
        browser.see(&["ssh debian@192.0.2.2"]);
        booted(&cluster, 1, "web1");
        assert_eq!(
            in_guest(&cluster, "web1", "echo $USER@$(hostname -I | cut -d ' ' -f 1)"),
            "debian@192.0.2.2"
        );
    }

    #[test]
    fn a_clone_of_a_running_guest_has_its_data_but_its_own_name_address_and_host_keys() {
        let Some(cluster) = create(|image, _| image.to_owned(), |_| String::new()) else { return };
        let identity = |instance| {
            let address = "ip -4 -oneline address show scope global | awk '{print $4}'";
            ["hostname", address, "cat /etc/ssh/ssh_host_ed25519_key.pub"]
                .map(|it| in_guest(&cluster, instance, it))
        };
        let source = identity("web1");
        in_guest(&cluster, "web1", "echo inherited >note");
        slowly(&cluster, "instance clone -t file -n node2 web1 web2").does_not_say("warning");
        booted(&cluster, 2, "web2");
        let [name, address, key] = identity("web2");
        assert_eq!((name.as_str(), address.as_str()), ("web2", "192.0.2.3/24"));
        assert_ne!(key.split(' ').nth(1), source[2].split(' ').nth(1));
        assert_eq!(in_guest(&cluster, "web2", "cat note"), "inherited");
        assert_eq!(identity("web1"), source);
    }
}
