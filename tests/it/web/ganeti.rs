//! Ganeti's own tests of the remote API, and its tools.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use super::{Web, ask, ganeti, htools_env, serve};
use crate::harness::{
    cluster::{Cluster, run, start},
    guests,
    python::{python, tests_dir},
};

/// Steps of Ganeti's tests that fail here, and why. This list may only get shorter.
const FAILING: [(&str, &str); 1] =
    [("instance", "it ends with prepare-export, but nothing is sent to other clusters")];
/// The steps boot a guest several times.
const LIMIT: Duration = Duration::from_secs(600);

/// A program of Debian's package, which is not installed.
fn tool(ganeti: &Path, name: &str, web: &Web) -> Command {
    let mut command = Command::new(name);
    command.envs(htools_env(ganeti)).args(["-m", &format!("https://{}", web.address)]);
    command
}

/// What Ganeti's exporter for Prometheus reads of each list's first element.
const EXPORTED: [(&str, &str); 4] = [
    ("/2/nodes?bulk=1", "name offline drained mtotal mfree mnode ctotal dtotal dfree pinst_cnt sinst_cnt"),
    ("/2/instances?bulk=1", "name pnode snodes status oper_state oper_ram oper_vcpus disk_usage beparams"),
    ("/2/jobs?bulk=1", "id status received_ts start_ts end_ts ops"),
    ("/2/groups?bulk=1", "name"),
];

fn check_exported(web: &Web) {
    let requests = EXPORTED.map(|(path, _)| json!(["GET", path, null, ""]));
    for ((path, fields), (status, text)) in EXPORTED.into_iter().zip(ask(web, 1, &requests)) {
        assert_eq!(status, 200, "{path}: {text}");
        let first = &serde_json::from_str::<Value>(&text).unwrap()[0];
        let missing: Vec<&str> = fields.split(' ').filter(|field| first.get(*field).is_none()).collect();
        assert!(missing.is_empty(), "{path}: {missing:?}");
    }
}

mod labs {
    use super::*;

    #[test]
    fn ganetis_own_tests_of_the_api_pass() {
        let Some(ganeti) = ganeti() else { return };
        let cluster = guests::cluster(2);
        let web = serve(&cluster, "");
        // Only admins change job filters.
        fs::write(cluster.dir().join("web/users"), "admin admin admin\n").unwrap();
        let mut command = Command::new(python());
        command.arg(tests_dir().join("python/ganeti_qa.py")).arg(ganeti);
        command.args([&web.address, "admin", "admin", "node1", "node2", "tiny"]);
        let output = start(command, "").finish_within(LIMIT).exits(0);
        let steps: Vec<(&str, &str)> =
            output.stdout.lines().filter_map(|line| line.split_once('\t')).collect();
        assert_eq!(steps.len(), 26, "{output}");
        let failed: Vec<&str> =
            steps.iter().filter(|(_, result)| *result != "ok").map(|(step, _)| *step).collect();
        assert_eq!(failed, FAILING.map(|(step, _)| step), "{output}");
        assert!(output.stdout.contains("prepare-export"), "{output}");
        // The suite skips these steps unless the disks are mirrored.
        let jobs = cluster.ok("job list --no-headers --separator=: -o status,summary").stdout;
        for operation in ["INSTANCE_MIGRATE", "INSTANCE_FAILOVER"] {
            assert_eq!(jobs.matches(&format!("success:{operation}(")).count(), 2, "{jobs}");
        }
    }
}

mod long {
    use super::*;

    #[test]
    fn ganetis_tools_balance_the_cluster() {
        let Some(ganeti) = ganeti() else { return };
        let cluster = Cluster::up(3);
        cluster.ok("instance add -t mirror -s 64M -n node1:node2 -o none --no-start web1");
        cluster.ok("instance add -t mirror -s 64M -n node1:node2 -o none --no-start web2");
        let web = serve(&cluster, "open_reads = true");
        check_exported(&web);
        for (name, word) in [("hinfo", "N+1 happy"), ("hcheck", "score"), ("hspace", "HTS_OK")] {
            let mut command = tool(&ganeti, name, &web);
            if name == "hspace" {
                command.arg("--machine-readable");
            }
            run(command).says(&[word]);
        }
        let script = cluster.dir().join("balance.sh");
        // The nodes report this machine's free memory and disk space, which change by themselves: tiny gains don't count.
        let hbal = || {
            let mut command = tool(&ganeti, "hbal", &web);
            command.args(["--min-gain=0.1", "--min-gain-limit=100"]);
            command
        };
        let mut balance = hbal();
        balance.arg(format!("-C{}", script.display()));
        run(balance).exits(0).says(&["Cluster score improved"]);
        let path = format!("{}:/usr/bin:/bin", cluster.dir().join("bin").display());
        let mut commands = Command::new("sh");
        commands.arg(&script).env("PATH", path).env("MUSTER_SOCKET", cluster.socket());
        run(commands).exits(0);
        run(hbal()).exits(0).says(&["No solution found"]);
    }
}
