//! Uploads through the console.

use serde_json::json;

use super::files::{Files, MIB, assert_holds_content, first_disk, stored};
use crate::{
    harness::cluster::{Cluster, wait_for},
    web::{browser::Browser, pages, serve},
};

#[test]
fn an_upload_becomes_an_image_or_leaves_nothing() {
    let (cluster, files) = (Cluster::up(1), Files::new());
    let web = serve(&cluster, "");
    let foreign = json!(["/console/upload-image?name=x", { "a": "b" }, { "Sec-Fetch-Site": "cross-site" }]);
    assert_eq!(pages(&web, "admin", &[foreign])[0].0, 403);
    let Some(browser) = Browser::logged_in(&web, "admin") else { return };
    // The node refuses it long before its end.
    browser.upload(&files.write("archive.zip", &[&b"PK\x03\x04"[..], &vec![1; 24 * MIB]].concat()), "");
    browser.see(&["Cannot add the image", "a zip archive"]);
    browser.upload(&files.path("disk.raw"), &"0".repeat(64));
    browser.see(&["Cannot add the image", &files.sha256("disk.raw")]);
    wait_for("refused files are deleted", || stored(&cluster, 1).is_empty());

    files.shell("truncate -s 30G endless.raw");
    browser.upload(&files.path("endless.raw"), "");
    browser.see(&["of 30720 MiB"]);
    wait_for("the node receives the file", || !stored(&cluster, 1).is_empty());
    browser.press("Cancel");
    browser.see(&["The upload was canceled"]);
    wait_for("the partial file is deleted", || stored(&cluster, 1).is_empty());

    browser.upload(&files.path("disk.raw"), &files.sha256("disk.raw"));
    browser.see(&["it may not be a disk"]);
    cluster.job_end(cluster.last_job().id);
    cluster.ok("instance add -t file -s 4M -n node1 -o disk web1");
    assert_holds_content(&first_disk(&cluster, 1, "web1"), 4);
    browser.upload(&files.path("endless.raw"), "");
    wait_for("the node receives the file", || stored(&cluster, 1).len() == 2);
    drop(web);
    wait_for("the partial file is deleted", || stored(&cluster, 1).len() == 1);
    browser.see(&["The connection broke"]);
}
