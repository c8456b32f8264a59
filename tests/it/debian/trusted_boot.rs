//! Secure Boot, and a secret that is sealed to it in the TPM.

use super::lab::{self, booted, console_says, in_guest, slowly};
use crate::{hardware::lose_node2, harness::guests};

const IS_SECURE: &str = "od -An -tu1 -j4 /sys/firmware/efi/efivars/SecureBoot-*";

mod labs {
    use super::*;

    #[test]
    fn an_unsigned_loader_does_not_boot() {
        let Some(files) = lab::guest_files() else { return };
        let cluster = guests::cluster(1);
        slowly(&cluster, &format!("os add unsigned {}", files.join("boot.iso").display()));
        let hv = "firmware=uefi,boot_order=cdrom,cdrom_image_path=unsigned";
        cluster.ok(&format!("instance add -t file -n node1 -s 1M -m 256M -o none --no-nics -H {hv} web1"));
        console_says(&cluster, 1, "web1", "MUSTER-ISO-BOOTED");
        for (is_on, outcome) in [(true, "Access Denied"), (false, "MUSTER-ISO-BOOTED")] {
            cluster.ok(&format!("instance modify -H secure_boot={is_on} web1"));
            cluster.ok("instance reboot -t full --shutdown-timeout 0 web1");
            console_says(&cluster, 1, "web1", outcome);
            assert_eq!(guests::said(&cluster, 1, "web1").contains("MUSTER-ISO-BOOTED"), !is_on);
        }
    }
}

mod long {
    use super::*;

    /// PCR 7 measures the keys and the state of Secure Boot. The secret is only in the TPM, not on the disk.
    const SEAL: &str = "cd /dev/shm && sudo sh -ec 'tpm2_createprimary -Q -G ecc -c parent
        tpm2_createpolicy -Q --policy-pcr -l sha256:7 -L policy
        printf open-sesame | tpm2_create -Q -C parent -L policy -i - -c sealed
        tpm2_evictcontrol -Q -c sealed $0; sync'";

    #[test]
    fn a_sealed_secret_unseals_after_a_migration_the_hosts_death_and_a_restore() {
        let Some(files) = lab::guest_files() else { return };
        let cluster = lab::cluster(2, None, &[]);
        let ask = |line: &str| in_guest(&cluster, "web1", line);
        let unseals =
            |handle| assert_eq!(ask(&format!("sudo tpm2_unseal -p pcr:sha256:7 -c {handle}")), "open-sesame");
        slowly(&cluster, &format!("os add debian {}", files.join("signed.qcow2").display()));
        let add = "instance add -t mirror -n node1:node2 -s 1G -m 512M -o debian --net 0:network=lan,ip=pool";
        let key = cluster.dir().join("id_ed25519.pub");
        slowly(&cluster, &format!("{add} -H tpm=true,secure_boot=true --ssh-key {} web1", key.display()));
        booted(&cluster, 1, "web1");
        assert_eq!(ask(IS_SECURE), "1");
        ask(&format!("{SEAL} 0x81000001"));
        slowly(&cluster, "backup export -n node1 --noshutdown --incremental web1");

        slowly(&cluster, "instance migrate -f web1");
        unseals("0x81000001");
        guests::in_sync(&cluster, "web1");
        ask(&format!("{SEAL} 0x81000002"));
        lose_node2(&cluster);
        booted(&cluster, 1, "web1");
        ["0x81000001", "0x81000002"].into_iter().for_each(unseals);

        slowly(&cluster, "instance remove -f --shutdown-timeout 0 web1");
        slowly(&cluster, "backup import -t file -n node1 --src-node node1 --src-dir web1 web1");
        booted(&cluster, 1, "web1");
        assert_eq!(ask(IS_SECURE), "1");
        unseals("0x81000001");
    }
}
