//! A real guest's screen and serial console in the browser, with Debian's noVNC and xterm.js.

use std::{fs, path::PathBuf};

use serde_json::json;

use super::{Web, browser::Browser, pages, serve};
use crate::harness::{
    cluster::{Cluster, wait_for, wait_until},
    guests::{self, BOOT_LIMIT},
    python::tests_dir,
};

/// A boot sector that prints a prompt, and then each key. The BIOS copies the screen to the serial port.
const ECHO: [&[u8]; 7] = [
    &[0xb0, b'>'], // mov al, '>'
    &[0xb4, 0x0e], // again: mov ah, 0x0e
    &[0x31, 0xdb], // xor bx, bx
    &[0xcd, 0x10], // int 0x10
    &[0x30, 0xe4], // xor ah, ah
    &[0xcd, 0x16], // int 0x16
    &[0xeb, 0xf4], // jmp again
];

/// `MUSTER_TEST_VIEWERS` names a directory with the unpacked packages of another Debian release.
pub(crate) fn serve_with_viewers(cluster: &Cluster) -> Web {
    let root =
        std::env::var_os("MUSTER_TEST_VIEWERS").map_or(tests_dir().join(".cache/viewers"), PathBuf::from);
    let [novnc, xterm] = ["novnc", "nodejs/xterm"].map(|it| root.join("usr/share").join(it));
    assert!(novnc.exists(), "{novnc:?} is missing: run deploy/prepare.sh tests");
    // A stand-in for the book, which has none of the pages that the help links lead to.
    let manual = cluster.dir().join("manual");
    fs::create_dir_all(&manual).unwrap();
    fs::write(manual.join("index.html"), "").unwrap();
    serve(cluster, &format!("novnc_dir = {novnc:?}\nxterm_dir = {xterm:?}\nmanual_dir = {manual:?}"))
}

fn lit_pixels(browser: &Browser) -> u64 {
    let count = "const c = document.querySelector('#viewer canvas');
        return c?.width ? c.getContext('2d').getImageData(0, 0, c.width, c.height).data.filter((v, i) => i % 4 == 0 && v > 128).length : 0";
    browser.run(count).as_u64().unwrap()
}

#[test]
fn an_instance_is_created_from_an_image_typed_into_over_vnc_and_snapshotted() {
    let cluster = guests::cluster(1);
    let mut disk = ECHO.concat();
    disk.resize(1 << 20, 0);
    disk[510..512].copy_from_slice(&[0x55, 0xaa]);
    fs::write(cluster.dir().join("echo.raw"), disk).unwrap();
    cluster.ok(&format!("os add echo {}/echo.raw", cluster.dir().display()));
    cluster.ok("cluster modify --ipolicy-std-specs memory-size=64,disk-size=16");
    let web = serve_with_viewers(&cluster);
    crate::teams_web::add_user(&cluster, "ann", "--project default --role operator");
    let Some(browser) = Browser::logged_in(&web, "ann") else { return };
    browser.press("Images");
    browser.press("Create instance");
    browser.confirm(&[("name", "web1")]);
    let created = cluster.instance("web1");
    assert_eq!((created.os.as_str(), created.memory_mib, created.disks[0].size_mib), ("echo", 64, 16));

    let prints = |text: &str| {
        let log = || guests::said(&cluster, 1, "web1");
        assert!(wait_until(BOOT_LIMIT, || log().contains(text)), "{text:?} is not in {:?}", log());
    };
    prints(">");
    browser.visit("instances/web1");
    browser.press("Screen");
    wait_for("the BIOS's text is on the screen", || lit_pixels(&browser) > 500);
    let before = lit_pixels(&browser);
    browser.type_into("//canvas", "typed here");
    prints(">typed here");
    wait_for("the keys are on the screen", || lit_pixels(&browser) > before + 100);
    browser.type_into("//*[@id='text']", " Pasted_1!\n");
    prints("here Pasted_1!");

    browser.press("web1");
    browser.press("Take snapshot");
    browser.confirm(&[("name", "typed")]);
    browser.see(&["typed", "crash-consistent"]);
    assert_eq!(cluster.instance("web1").snapshots[0].name, "typed");

    for user in ["admin", "ann"] {
        browser.press("Log out");
        browser.log_in(user);
        for viewer in ["Console", "Screen"] {
            browser.visit("instances/web1");
            browser.press(viewer);
            browser.see(&["Connected"]);
        }
    }
    wait_for("the screen is back", || lit_pixels(&browser) > 500);
    cluster.ok("instance shutdown --timeout 0 web1");
    browser.see(&["Disconnected: the guest has stopped"]);
    browser.press("Reconnect");
    browser.see(&["not running"]);
}

#[test]
fn the_terminal_and_the_graphs_show_a_real_guest_and_its_markup_stays_text() {
    let cluster = guests::cluster(1);
    cluster.ok("instance add -t file -s 16M -m 192M -n node1 -o tiny --net 0:mode=user web1");
    let web = serve_with_viewers(&cluster);
    let Some(browser) = Browser::logged_in(&web, "writer") else { return };
    guests::booted(&cluster, 1, "web1", 1);
    browser.visit("instances/web1/terminal");
    browser.see(&["Connected"]);
    let line = "ip link set eth0 name '<img>'; ip address add 192.0.2.77/24 dev '<img>'; agent; echo \"<img>$((6*7))\"\n";
    browser.type_into("//textarea", line);
    browser.see(&["<img>42"]);
    assert_eq!(browser.run("return document.images.length"), 0);
    browser.type_into(
        "//textarea",
        "while dd if=/dev/urandom of=/dev/vda count=512 conv=fsync; do sleep 1; done &\n",
    );
    browser.see(&["records"]);

    browser.press("web1");
    browser.see(&["<img>", "192.0.2.77/24", "resident ", "write "]);
    assert_eq!(browser.run("return document.images.length"), 0);
    browser.press("Last day");
    browser.until("return location.search && /peak [0-9.]+ KiB/.test(document.querySelectorAll('.graph svg')[2].ariaLabel)");
    browser.visit("instances?q=192.0.2.77");
    browser.see(&["web1", "%", "min"]);

    browser.visit("instances/web1/terminal");
    browser.see(&["records"]);
    cluster.devcluster(&["kill", "master"]).exits(0);
    browser.see(&["Disconnected: lost the connection to the master"]);
    cluster.devcluster(&["start", "master"]).exits(0);
    guests::has_status(&cluster, "web1", "running");
    browser.visit("instances/web1/terminal");
    browser.see(&["records"]);
    fs::write(cluster.dir().join("web/users"), "writer writer read\n").unwrap();
    browser.see(&["Disconnected: your session has ended"]);
}

#[test]
fn sockets_need_an_operator_and_the_same_origin() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t diskless -n node1 -o none web1");
    let web = serve(&cluster, "");
    let own = format!("https://{}", web.address);
    for device in ["screen", "terminal"] {
        let page = format!("/console/instances/web1/{device}");
        let status = |user, mut headers: serde_json::Value| {
            let upgrade = [
                ("Connection", "Upgrade"),
                ("Upgrade", "websocket"),
                ("Sec-WebSocket-Version", "13"),
                ("Sec-WebSocket-Key", "AAAAAAAAAAAAAAAAAAAAAA=="),
            ];
            upgrade.into_iter().for_each(|(name, value)| headers[name] = value.into());
            pages(&web, user, &[json!([format!("{page}/socket"), null, headers])])[0].0
        };
        assert_eq!(status("writer", json!({ "Origin": own })), 101);
        assert_eq!(status("reader", json!({ "Origin": own })), 403);
        assert_eq!(status("writer", json!({ "Origin": own, "Cookie": "" })), 401);
        for headers in [json!({ "Origin": "https://127.0.0.1" }), json!({ "Origin": "null" }), json!({})] {
            assert_eq!(status("writer", headers), 403);
        }
        assert_eq!(pages(&web, "reader", &[json!([page])])[0].0, 403);
        assert_eq!(
            pages(&web, "writer", &[json!([page, null, { "Sec-Fetch-Site": "cross-site" }])])[0].0,
            403
        );
    }
}
