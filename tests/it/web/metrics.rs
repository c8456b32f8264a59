//! `/metrics`, read by a real Prometheus, and what the repository has for it: alerts, and a board.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::{Web, ask, ganeti, serve};
use crate::harness::{
    cluster::{Cluster, STATE_LIMIT, run, start, wait_until},
    python::tests_dir,
};

/// A program of Debian's package of Prometheus.
fn prometheus(ganeti: &Path, name: &str) -> Command {
    Command::new(ganeti.join("usr/bin").join(name))
}

/// What the repository has for monitoring.
fn monitoring(file: &str) -> String {
    fs::read_to_string(tests_dir().join("../deploy/monitoring").join(file)).unwrap()
}

/// The metrics that a text names.
fn names(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|character: char| !character.is_ascii_alphanumeric() && character != '_');
    words.filter(|word| word.starts_with("muster_"))
}

/// What the panels of a board ask for.
fn expressions(board: &str) -> Vec<String> {
    let board: Value = serde_json::from_str(board).unwrap();
    let panels = board["panels"].as_array().unwrap().iter();
    let targets = panels.flat_map(|panel| panel["targets"].as_array().unwrap());
    targets.map(|target| target["expr"].as_str().unwrap().to_owned()).collect()
}

/// Gets `/metrics`, and checks it with promtool if that is there.
pub(crate) fn checked_metrics(web: &Web) -> String {
    let (status, page) = ask(web, 1, &[json!(["GET", "/metrics", "reader:reader", ""])]).remove(0);
    assert_eq!(status, 200, "{page}");
    if let Some(ganeti) = ganeti() {
        let mut check = prometheus(&ganeti, "promtool");
        check.args(["check", "metrics"]);
        let findings = start(check, &page).finish().exits(0);
        assert_eq!(findings.stdout + &findings.stderr, "");
    }
    page
}

#[test]
fn the_alert_rules_pass_their_tests() {
    let Some(ganeti) = ganeti() else { return };
    for (verb, file, result) in
        [("check", "muster.rules.yml", "26 rules found"), ("test", "muster.rules.test.yml", "SUCCESS")]
    {
        let mut promtool = prometheus(&ganeti, "promtool");
        promtool.args([verb, "rules"]).arg(tests_dir().join("../deploy/monitoring").join(file));
        run(promtool).exits(0).says(&[result]);
    }
}

#[test]
fn a_real_prometheus_reads_the_metrics() {
    let Some(ganeti) = ganeti() else { return };
    let cluster = Cluster::up(2);
    cluster.ok("instance add -t diskless -n node1 -o none --no-start web0");
    cluster.script(1, "instance-add-pre.d", "10-no", "exit 1");
    cluster.gnt("instance add -t diskless -n node1 -o none --no-start web1").exits(1);
    let web = serve(&cluster, "");
    let page = checked_metrics(&web);
    let manual = fs::read_to_string(tests_dir().join("../docs/monitoring/prometheus.md")).unwrap();
    for name in page.lines().filter_map(|line| names(line.strip_prefix("# TYPE ")?).next()) {
        assert!(
            manual.contains(&format!("`{name}`")),
            "docs/monitoring/prometheus.md does not describe {name}"
        );
    }
    let (board, rules) = (monitoring("muster.grafana.json"), monitoring("muster.rules.yml"));
    for name in names(&board).chain(names(&rules)) {
        assert!(page.contains(name), "there is no {name}:\n{page}");
    }

    let directory = cluster.dir().join("prometheus");
    fs::create_dir(&directory).unwrap();
    let certificate = cluster.dir().join("web/cert.pem");
    let config = format!(
        "scrape_configs:\n  - job_name: muster\n    scheme: https\n    scrape_interval: 1s\n    \
         tls_config: {{ ca_file: {certificate:?}, server_name: localhost }}\n    \
         basic_auth: {{ username: reader, password: reader }}\n    static_configs: [{{ targets: [{:?}] }}]\n",
        web.address
    );
    fs::write(directory.join("prometheus.yml"), config).unwrap();
    let listen = format!("{}:9090", cluster.address(1));
    let mut server = prometheus(&ganeti, "prometheus");
    server.arg(format!("--config.file={}", directory.join("prometheus.yml").display()));
    server.arg(format!("--storage.tsdb.path={}", directory.join("data").display()));
    server.arg(format!("--web.listen-address={listen}"));
    let log = fs::File::create(directory.join("log")).unwrap();
    let mut server = server.stderr(log).spawn().unwrap();
    let value = |query: &str| {
        let mut asking = prometheus(&ganeti, "promtool");
        asking.args(["query", "instant", &format!("http://{listen}"), query]);
        run(asking).stdout
    };
    let denied =
        r#"muster_hook_script_duration_seconds_count{directory="instance-add-pre.d",result="failed"}"#;
    let is_read = wait_until(STATE_LIMIT, || value(denied).contains("=> 1 "));
    let nodes = value("sum(muster_node_up)");
    // What a panel shows needs two readings; there is something in each.
    // Fake guests have no counters, so the rankings of guests only have to be valid.
    let or_zero = |query: String| if query.starts_with("topk") { query + " or vector(0)" } else { query };
    let mut empty: Vec<String> = expressions(&board).into_iter().map(or_zero).collect();
    let has_data = wait_until(STATE_LIMIT, || {
        empty.retain(|expression| !value(expression).contains("=> "));
        empty.is_empty()
    });
    server.kill().unwrap();
    server.wait().unwrap();
    assert!(is_read, "{}", fs::read_to_string(directory.join("log")).unwrap());
    assert!(nodes.contains("=> 2 "), "{nodes}");
    assert!(has_data, "these panels show nothing: {empty:?}");
}
