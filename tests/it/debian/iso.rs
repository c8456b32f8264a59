//! A single boot from an ISO image, watched over VNC.

use std::{
    io::BufReader,
    process::{Command, Stdio},
};

use super::lab;
use crate::harness::cluster::start;

mod labs {
    use super::*;

    #[test]
    fn a_guest_boots_once_from_an_iso_and_a_vnc_client_receives_its_screen() {
        let Some(files) = lab::guest_files() else { return };
        let cluster = lab::cluster(1, None, &[]);
        cluster.ok(&format!("cluster modify --allow-path {}", files.display()));
        cluster.ok("instance add -t file -n node1 -s 1G -m 256M --net 0:link=br0 --no-install vm1");
        cluster.ok(&format!(
            "instance start -H boot_order=cdrom,cdrom_image_path={}/boot.iso vm1",
            files.display()
        ));
        lab::console_says(&cluster, 1, "vm1", "MUSTER-ISO-BOOTED");

        let mut tunnel = cluster.gnt_command(&["instance", "console", "--vnc", "--json", "vm1"]);
        let mut tunnel = tunnel.stdout(Stdio::piped()).spawn().unwrap();
        let documents = serde_json::Deserializer::from_reader(BufReader::new(tunnel.stdout.take().unwrap()));
        let offer: serde_json::Value = documents.into_iter().next().unwrap().unwrap();
        let picture = cluster.dir().join("screen.jpg");
        let mut viewer = Command::new("setsid");
        viewer.args(["-w", "vncsnapshot", "-quiet", "-allowblank", "-nojpeg", "-encodings", "raw"]);
        viewer.arg(format!("127.0.0.1::{}", offer["port"])).arg(&picture);
        start(viewer, &format!("{}\n", offer["password"].as_str().unwrap())).finish().exits(0);
        assert!(tunnel.wait().unwrap().success());
        let pixels = Command::new("djpeg").arg("-pnm").arg(&picture).output().unwrap().stdout;
        assert!(matches!(pixels[..], [.., 240..=255, 0..=15, 240..=255]), "the screen is not magenta");

        cluster.ok("instance shutdown --timeout 0 vm1");
        cluster.ok("instance start vm1");
        lab::console_says(&cluster, 1, "vm1", "No bootable device");
        cluster.ok("instance console --log vm1").says(&["MUSTER-ISO-BOOTED", "No bootable device"]);
    }
}
