//! The recorded cluster of 0.3.0: its projects, users, tokens, notification targets, TPM and remote.

use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::TcpListener,
    process::Command,
};

use super::{
    V0_3_0,
    from_0_2_0::{disk_in_pool, opens_whole, storage_and_automation_work, volume_in_pool},
    recorded::Recorded,
    state::SOON_S,
};
use crate::{
    harness::cluster::{Cluster, Output, run, start, wait_for},
    offsite::vault::has_fuse,
};

#[test]
fn a_cluster_of_67e0b052_opens_whole_and_works() {
    let recorded = Recorded::unpack(V0_3_0, SOON_S);
    opens_whole(&recorded);
    teams_and_remotes_work(&recorded);
    storage_and_automation_work(&recorded);
}

pub(super) fn teams_and_remotes_work(recorded: &Recorded) {
    let cluster = &recorded.cluster;
    credentials_keep_their_rights(recorded);
    the_remote_is_restored_and_continued(cluster);
    the_webhook_has_its_secrets(cluster);
    for target in ["tickets", "ops", "alive"] {
        cluster.ok(&format!("cluster notify remove {target}"));
    }
}

pub(super) fn with_token(cluster: &Cluster, file: &str, line: &str) -> Output {
    let mut command = cluster.gnt_command(&Vec::from_iter(line.split_whitespace()));
    command.env("MUSTER_TOKEN_FILE", cluster.dir().join(file).with_extension("token"));
    run(command)
}

fn credentials_keep_their_rights(recorded: &Recorded) {
    let (cluster, list) = (&recorded.cluster, "instance list --no-headers -o name");
    assert_eq!(with_token(cluster, "clients/alice", list).exits(0).stdout, "shop1\n");
    assert_eq!(recorded.remote("clients/shop", list).exits(0).stdout, "shop1\n");
    with_token(cluster, "clients/alice", "instance modify -m 9G shop1").exits(1).says(&["quota"]);
    with_token(cluster, "clients/alice", "instance add-tags shop1 mine").exits(0);
    with_token(cluster, "clients/robot", list).exits(0).says(&["shop1", "web1"]);
    with_token(cluster, "clients/robot", "instance add-tags shop1 foreign").exits(1);
    for revoked in ["revoked/robot", "revoked/former"] {
        assert_eq!(with_token(cluster, revoked, list).exits(1).stdout, "", "{revoked}");
    }
    cluster.ok("cluster audit --limit 10000").says(&["OP_TOKEN_ADD"]);
}

fn the_remote_is_restored_and_continued(cluster: &Cluster) {
    let restores = |generation: u32, content: &str| {
        let source = format!("--remote vault --src-dir shop1 --generation {generation}");
        cluster.ok(&format!("backup import -t sharedfile --pool nas -n node1 {source} --no-start copy"));
        assert!(disk_in_pool(cluster, "copy").starts_with(content.as_bytes()), "{source}");
        let tpm = cluster.instance("copy").tpm_store.unwrap().uuid;
        assert!(volume_in_pool(cluster, &tpm).starts_with(b"sealed"), "{source}");
        cluster.ok("instance remove -f copy");
    };
    assert!(
        volume_in_pool(cluster, &cluster.instance("shop1").tpm_store.unwrap().uuid).starts_with(b"sealed")
    );
    cluster.ok("backup remote prune vault");
    restores(1, "first");
    restores(2, "second");
    if has_fuse() {
        cluster.ok("backup export -n node1 --remote vault shop1").does_not_say("full backup");
        restores(3, "second");
    }
    cluster.ok("backup remote check --read-data vault");
}

/// Answers one request, and returns its head and its body.
fn receive(listener: &TcpListener) -> Option<(String, String)> {
    let mut stream = BufReader::new(listener.accept().ok()?.0);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).unwrap() > 0 {}
    let mut body = vec![0; header(&head, "content-length").map_or(0, |it| it.parse().unwrap())];
    stream.read_exact(&mut body).unwrap();
    stream.get_mut().write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n").unwrap();
    Some((head, String::from_utf8(body).unwrap()))
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

fn the_webhook_has_its_secrets(cluster: &Cluster) {
    let listener = TcpListener::bind(format!("{}:5090", cluster.address(1))).unwrap();
    listener.set_nonblocking(true).unwrap();
    let (test, mut message) = (cluster.begin("cluster notify test tickets"), None);
    wait_for("the test message", || {
        message = receive(&listener).filter(|(_, body)| body.contains(r#""type":"test""#));
        message.is_some()
    });
    test.finish().exits(0);
    let (head, body) = message.unwrap();
    assert!(head.starts_with("POST /token-in-the-path "), "{head}");
    let [id, time, signature] =
        ["id", "timestamp", "signature"].map(|it| header(&head, &format!("webhook-{it}")).unwrap());
    let secret = fs::read_to_string(cluster.dir().join("secret")).unwrap();
    let mut sign = Command::new("sh");
    sign.args(["-c", "openssl dgst -sha256 -hmac \"$0\" -binary | base64", secret.trim()]);
    let expected = start(sign, &format!("{id}.{time}.{body}")).finish().exits(0).stdout;
    assert_eq!(signature, format!("v1,{}", expected.trim()));
}
