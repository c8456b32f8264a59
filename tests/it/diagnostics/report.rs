//! `gnt-cluster report`. Every secret of these clusters contains the word MARKER.

use std::{fs, process::Command};

use crate::{
    harness::cluster::{Cluster, Output, start},
    pools::loop_pool,
};

/// Runs shell commands in the cluster's directory, where `gnt` is a function.
fn sh(cluster: &Cluster, lines: &str) -> Output {
    let gnt = cluster.gnt_command::<&str>(&[]);
    let mut shell = Command::new("bash");
    shell.envs(gnt.get_envs().filter_map(|(name, value)| Some((name, value?)))).current_dir(cluster.dir());
    shell.arg("-ec").arg(format!("gnt() {{ {} \"$@\"; }}\n{lines}", gnt.get_program().display()));
    start(shell, "").finish()
}

const SECRETS: &str = r#"
    for kind in oidc mail webhook_secret_of_enough_bytes remote; do echo "MARKER_$kind" >$kind; done
    echo https://hooks.example.invalid/MARKER_url?key=MARKER_query >url
    echo 'Authorization: Bearer MARKER_header' >headers
    printf 'AWS_ACCESS_KEY_ID=MARKER_id\nAWS_SECRET_ACCESS_KEY=MARKER_aws\n' >s3.env
    printf '#cloud-config\npassword: MARKER_user_data\n' >user-data
    echo MARKER_password_of_bob | gnt user add --password-stdin bob
    gnt token add bob ci >token
    gnt node token create >join-token
    gnt cluster client-cert sign --role admin joe
    gnt cluster notify add mail ops --server 127.0.0.1:9 --user muster --password-file mail --from a@example.invalid --to b@example.invalid
    sed -i s/hooks.example.invalid/127.0.0.1:9/ url
    gnt cluster notify add webhook tickets --url-file url --header-file headers --secret-file webhook_secret_of_enough_bytes
    gnt cluster notify test tickets || true
    gnt cluster oidc set --issuer https://127.0.0.1:9 --client-id muster --client-secret-file oidc
    restic --password-file remote --no-cache --repo vault init
    gnt backup remote add --key-file remote --credentials-file s3.env vault "$PWD/vault"
    gnt backup remote add --key-file remote rest rest:http://u:MARKER_in_url@127.0.0.1:9/ || true
    gnt storage modify san password=MARKER_pool
    gnt cluster modify --fence-command /usr/local/sbin/MARKER_fence
    gnt os modify -O public=MARKER_os_default site
    gnt instance add -t ext --disk 0:size=1M,provider=loop,api_key=MARKER_disk -n node1 -o site --user-data user-data \
        -O public=MARKER_public --os-parameters-private private=MARKER_private --os-parameters-secret hidden=MARKER_secret web1
    gnt instance modify --notes MARKER_notes web1
    gnt backup export -n node1 --incremental web1
"#;

#[test]
fn a_report_has_what_a_bug_needs_and_no_secret_of_any_kind() {
    let cluster = Cluster::up(2);
    let _volumes = loop_pool(&cluster);
    for node in [1, 2] {
        cluster.os(node, "site", "env");
        fs::write(cluster.os_dir(node, "site").join("parameters.list"), "public p\nprivate p\nhidden p\n")
            .unwrap();
    }
    cluster.script(1, "instance-add-post.d", "10-chatty", "env; echo MARKER_hook_output");
    sh(&cluster, SECRETS).exits(0);
    cluster.devcluster(&["kill", "node2"]).exits(0);
    sh(&cluster, "gnt cluster report --log master/log --log node1/log --job 1; tar -xf muster-report.tar.gz")
        .exits(0);

    let read = |name: &str| fs::read_to_string(cluster.dir().join(name)).unwrap();
    for (file, part) in [
        ("client.txt", env!("CARGO_PKG_VERSION")),
        ("master.json", env!("CARGO_PKG_VERSION")),
        ("nodes.json", "node2"),
        ("instances.json", "web1"),
        ("status.json", "problems"),
        ("remotes.json", "vault"),
        ("jobs.json", "10-chatty"),
        ("job-1.json", "OP_INIT_CLUSTER"),
        ("log-1.log", "INSTANCE_ADD(web1)"),
    ] {
        assert!(read(&format!("muster-report/{file}")).contains(part), "{file} lacks {part}");
    }
    let tokens = [read("token"), read("join-token")]
        .map(|text| text.split_whitespace().max_by_key(|it| it.len()).unwrap().to_owned());
    let key = read("joe.key").lines().nth(1).unwrap().to_owned();
    for secret in ["MARKER", "PRIVATE KEY", "$argon2", &tokens[0], &tokens[1], &key] {
        let found = sh(&cluster, &format!("grep -rF -- '{secret}' muster-report | cut -c1-300"));
        assert_eq!(found.stdout, "", "{secret}");
    }
    assert_eq!(sh(&cluster, "stat -c %a muster-report.tar.gz").stdout, "600\n");
}

#[test]
fn without_a_master_a_report_still_has_the_logs_and_says_what_it_lacks() {
    let cluster = Cluster::up(1);
    cluster.devcluster(&["kill", "master"]).exits(0);
    let report = "gnt cluster report --log node1/log --log nowhere";
    sh(&cluster, report).exits(1).says(&["lacks master.json", "cannot read nowhere", "2 of its files"]);
    sh(&cluster, "tar -tf muster-report.tar.gz").says(&[
        "log-1.log\n",
        "master.json.error",
        "log-2.log.error",
    ]);
    sh(&cluster, report).exits(1).says(&["already exists"]);
}
