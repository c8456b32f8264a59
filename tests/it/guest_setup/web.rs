//! Images, SSH keys, and private and secret OS parameters in the remote API and the console.

use std::fs;

use serde_json::{Value, json};

use super::{add_image, cluster, key, seed};
use crate::web::{job_of, pages, send, serve};

#[test]
fn the_remote_api_passes_private_values_to_scripts_and_redacts_them_in_jobs() {
    let cluster = cluster(1);
    let seen = cluster.dir().join("seen");
    cluster.os(1, "debian", &format!("echo \"$OSP_PASSWORD/$OSP_TOKEN\" >>{}", seen.display()));
    let web = serve(&cluster, "");
    fs::write(cluster.dir().join("web/users"), "writer writer admin\n").unwrap();
    let opcode = |method, path, body: Value| {
        let job = job_of(&cluster, &send(&web, method, path, &body));
        assert_eq!(job.error, None);
        let (_, text) = send(&web, "GET", &format!("/2/jobs/{}", job.id), &Value::Null);
        serde_json::from_str::<Value>(&text).unwrap()["ops"][0].take()
    };
    let (hidden, reinstall) = (json!({ "password": "<redacted>" }), "/2/instances/web1/reinstall");
    let defaults = json!({ "osparams_private_cluster": { "debian": { "password": "a" } } });
    assert_eq!(opcode("PUT", "/2/modify", defaults)["osparams_private_cluster"]["debian"], hidden);
    let new = json!({
        "name": "web1", "os": "debian", "pnode": "node1", "disks": [{ "size": 1 }], "osparams_secret": { "token": "one" },
    });
    assert_eq!(opcode("POST", "/2/instances", new)["osparams_secret"], json!({ "token": "<redacted>" }));
    let change = json!({ "osparams_private": { "password": "b" } });
    assert_eq!(opcode("PUT", "/2/instances/web1/modify", change)["osparams_private"], hidden);
    opcode("POST", reinstall, json!({ "osparams_secret": { "token": "two" } }));
    opcode("POST", reinstall, json!({ "osparams_private": { "password": "c" } }));
    assert_eq!(fs::read_to_string(seen).unwrap(), "a/one\nb/two\nc/\n");

    for (path, body) in [
        (reinstall, json!({ "osparams_secret": "hunter2" })),
        (reinstall, json!({ "osparams_private": { "password": ["hunter2"] } })),
        (reinstall, json!({ "osparams_private": { "password": "hunter2\n" } })),
        ("/2/instances/web1/reboot?osparams_secret=hunter2", json!({})),
    ] {
        let (status, explain) = send(&web, "POST", path, &body);
        assert!(status == 400 && explain.contains("is <redacted>"), "{body}: {status} {explain}");
    }
    let log = cluster.log("web");
    assert!(log.contains("osparams_secret") && !log.contains("hunter2"), "{log}");
}

#[test]
fn images_are_offered_and_the_console_takes_a_key() {
    let cluster = cluster(1);
    add_image(&cluster);
    let web = serve(&cluster, "");
    let (_, listed) = send(&web, "GET", "/2/os", &Value::Null);
    let listed: Vec<String> = serde_json::from_str(&listed).unwrap();
    assert!(["cloud", "debian"].iter().all(|name| listed.iter().any(|os| os == name)), "{listed:?}");

    let form = pages(&web, "writer", &[json!(["/console/new-instance"])]).remove(0).1;
    for part in
        [r#"<option value="cloud">image"#, "ssh_key", "hv.firmware", "hv.cdrom_image_path", "nic.ssh_port"]
    {
        assert!(form.contains(part), "{part}: {form}");
    }
    let create = |key: &str| {
        let values = json!({
            "name": "web1", "primary": "node1", "template": "file", "disk": 1, "memory": 128, "vcpus": 1, "os": "cloud",
            "ssh_key": key,
        });
        pages(&web, "writer", &[json!(["/console/new-instance", values])]).remove(0)
    };
    let (status, page) = create("id_ed25519.pub");
    assert!(status == 400 && page.contains("not an SSH public key"), "{status}: {page}");
    assert_eq!(create(&key(1)).0, 303);
    assert_eq!(cluster.job_end(cluster.last_job().id).error, None);
    assert_eq!(seed(&cluster, "web1").ssh_keys, [key(1)]);
}
