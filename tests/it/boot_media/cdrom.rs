//! Booting from an ISO image, and the firmware's messages when nothing boots.

use std::fs;

use super::{allowed_directory, prints, write};
use crate::{
    harness::guests::{booted, cluster, has_status, machines, monitor, qmp, said},
    web::{browser::Browser, serve},
};

const SECTOR_BYTES: usize = 2048;
const BOOTED: &str = "BOOTED-FROM-CD";

/// Builds the parts of an ISO image that a BIOS reads, with code that prints [`BOOTED`] on the serial port.
pub(crate) fn iso() -> Vec<u8> {
    let mut code = vec![0xba, 0xf8, 0x03]; // mov dx, 0x3f8
    code.extend(BOOTED.bytes().flat_map(|byte| [0xb0, byte, 0xee])); // mov al, BYTE; out dx, al
    code.extend([0xfa, 0xf4]); // cli; hlt
    let mut image = vec![0; 32 * SECTOR_BYTES];
    for (sector, offset, bytes) in [
        (16, 0, &b"\x01CD001"[..]),
        // The boot record, and the sector of the catalog.
        (17, 0, &b"\0CD001\x01EL TORITO SPECIFICATION"[..]),
        (17, 71, &[19]),
        // The validation entry with its checksum, and an entry that loads sector 20 without emulation.
        (19, 0, &[1]),
        (19, 28, &[0xaa, 0x55, 0x55, 0xaa]),
        (19, 32, &[0x88, 0, 0, 0, 0, 0, 4, 0, 20]),
        (20, 0, &code),
    ] {
        image[sector * SECTOR_BYTES + offset..][..bytes.len()].copy_from_slice(bytes);
    }
    image
}

#[test]
fn firmware_reports_that_nothing_boots_and_skips_the_seed_and_the_drives() {
    let cluster = cluster(1);
    let image = allowed_directory(&cluster).join("boot.iso");
    write(&image, &iso(), 0o644);
    cluster.ok("instance add -t file -n node1 -s 16M -m 96M -o none --no-nics web1");
    prints(&cluster, 1, "No bootable device");
    cluster.ok("instance shutdown --timeout 0 web1");
    cluster.ok("instance modify --cloud-init web1");
    cluster
        .ok(&format!("instance start -H cdrom_image_path={0},cdrom2_image_path={0} web1", image.display()));
    prints(&cluster, 1, "No bootable device");
    assert!(!said(&cluster, 1, "web1").contains(BOOTED));
}

#[test]
fn a_guest_boots_from_an_iso_for_one_start() {
    let cluster = cluster(1);
    let image = allowed_directory(&cluster).join("boot.iso");
    let start = |more: &str| {
        cluster.gnt(&format!(
            "instance start -H boot_order=cdrom,cdrom_image_path={}{more} web1",
            image.display()
        ))
    };
    cluster.ok("instance add -t file -n node1 -s 16M -m 96M -o tiny --no-start web1");
    start("").exits(1).says(&["cannot use cdrom_image_path=", "boot.iso", "No such file"]);
    write(&image, &iso(), 0o644);
    for more in
        ["", ",cdrom_disk_type=scsi-cd", ",machine_version=pc,disk_type=ide,cdrom_disk_type=paravirtual"]
    {
        start(more).exits(0);
        prints(&cluster, 1, BOOTED);
        cluster.ok("instance shutdown --timeout 0 web1");
    }
    cluster.ok("instance start web1");
    booted(&cluster, 1, "web1", 1);
    assert!(!said(&cluster, 1, "web1").contains(BOOTED));
}

#[test]
fn uefi_tries_the_first_drive_and_then_the_disk() {
    let cluster = cluster(1);
    let image = allowed_directory(&cluster).join("boot.iso");
    write(&image, &iso(), 0o644);
    let hv =
        format!("firmware=uefi,boot_order=cdrom,cdrom_image_path={0},cdrom2_image_path={0}", image.display());
    cluster.ok(&format!("instance add -t file -n node1 -s 16M -m 256M -o tiny --cloud-init -H {hv} web1"));
    prints(&cluster, 1, "UEFI Interactive Shell");
    let log = said(&cluster, 1, "web1");
    let tried: Vec<&str> = log.lines().filter(|line| line.contains("BdsDxe: failed to load")).collect();
    // The seed is behind slot 0x16.
    assert!(tried.iter().all(|line| !line.contains("Pci(0x16,")), "{tried:?}");
    let is_expected =
        matches!(tried[..], [drive, disk] if drive.contains("/Sata(0x2,") && disk.contains("Misc Device"));
    assert!(is_expected, "{tried:?}");
}

#[test]
fn a_migration_needs_the_iso_on_its_target() {
    let cluster = cluster(2);
    let image = allowed_directory(&cluster).join("boot.iso");
    write(&image, &iso(), 0o644);
    let hv = format!("boot_order=cdrom,cdrom_image_path={}", image.display());
    cluster.ok(&format!("instance add -t mirror -n node1:node2 -s 16M -m 96M -o none -H {hv} web1"));
    prints(&cluster, 1, BOOTED);
    fs::remove_file(&image).unwrap();
    cluster.gnt("instance migrate -f web1").exits(1).says(&[
        "node2",
        "cannot use cdrom_image_path=",
        "No such file",
    ]);
    has_status(&cluster, "web1", "running");
    assert_eq!(machines(&cluster), 1);
    write(&image, &iso(), 0o644);
    cluster.ok("instance migrate -f web1");
    assert_eq!(cluster.instance("web1").primary, "node2");
}

#[test]
fn an_uploaded_iso_boots_and_follows_its_guest() {
    let cluster = cluster(3);
    let image = cluster.dir().join("installer.iso");
    write(&image, &iso(), 0o600);
    let web = serve(&cluster, "");
    let Some(browser) = Browser::logged_in(&web, "admin") else { return };
    browser.upload(image.to_str().unwrap(), "");
    browser.see(&["Addition of image installer", "success"]);
    assert_eq!(cluster.node_dir(2).join("storage/images").read_dir().map_or(0, Iterator::count), 0);
    let add = "instance add -t file -s 16M -n node2";
    cluster.gnt(&format!("{add} -o installer web1")).exits(1).says(&["installer is an ISO image"]);
    cluster
        .gnt(&format!("{add} -o none -H cdrom_image_path=other web1"))
        .exits(1)
        .says(&["other", "gnt-os list"]);

    browser.press("Images");
    browser.press("Create instance");
    browser.click("//summary[.='Storage and placement']");
    browser.confirm(&[
        ("name", "web1"),
        ("memory", "96M"),
        ("disk", "16M"),
        ("primary", "node2"),
        ("secondary", "node3"),
    ]);
    prints(&cluster, 2, BOOTED);
    browser.act("instances/web1", "Migrate", &[]);
    assert_eq!(cluster.instance("web1").primary, "node3");
    cluster
        .gnt("os remove installer")
        .exits(1)
        .says(&["it is the CD-ROM of web1", "boot_order=default web1"]);
    browser.visit("instances/web1");
    browser.press("Change CD-ROM");
    browser.confirm(&[("iso", ""), ("boot", "disk")]);
    cluster.ok("os remove installer");
    cluster.ok("instance migrate -f web1");
    has_status(&cluster, "web1", "running");
}

#[test]
fn a_member_changes_the_disc_of_a_running_guest_which_then_migrates() {
    let cluster = cluster(2);
    let image = cluster.dir().join("installer.iso");
    write(&image, &iso(), 0o600);
    cluster.ok(&format!("os add installer {}", image.display()));
    cluster.ok(&format!("os add other {}", image.display()));
    let shop = crate::teams::Member::team(&cluster, "shop", "--images installer");
    cluster.ok("instance add -t mirror -n node1:node2 -s 16M -m 96M -o none --no-nics --project shop web1");
    prints(&cluster, 1, "No bootable device");
    let discs = |node| {
        let drives = qmp(&monitor(&cluster, node, "web1"), "query-block", serde_json::json!({})).unwrap();
        let drives = drives.as_array().or(drives["return"].as_array()).unwrap().iter();
        drives
            .filter(|it| it["removable"] == true && it["inserted"].is_object() && it["tray_open"] == false)
            .count()
    };
    assert_eq!(discs(1), 0);
    shop.refused("instance modify -H cdrom_image_path=other web1", "other");
    shop.refused(&format!("instance modify -H cdrom_image_path={} web1", image.display()), "");
    for (disc, count) in [("installer", 1), ("", 0), ("installer", 1)] {
        shop.ok(&format!("instance modify -H cdrom_image_path={disc} web1")).does_not_say("next start");
        assert_eq!(discs(1), count);
    }
    cluster.ok("instance migrate -f web1");
    assert_eq!(discs(2), 1);
    shop.ok("instance modify -H cdrom_image_path= web1");
    cluster.ok("instance migrate -f web1");
    assert_eq!(discs(1), 0);
}
