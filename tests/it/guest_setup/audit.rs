//! Runs operations with marked secrets, and searches for the marks wherever a reader or a hook can look.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use muster_proto::v1::{
    self, job_service_client::JobServiceClient, query_service_client::QueryServiceClient,
};
use muster_tests::rpc;
use prost::Message;
use serde_json::{Value, json};
use tonic::{Status, transport::Channel};

use super::{cluster, key_file};
use crate::{
    harness::cluster::{Cluster, STATE_LIMIT, start},
    web::{ask, pages, serve},
};

/// The common start of all marked values.
const MARK: &str = "hunter2";
const USER_DATA: &str = "#cloud-config\npassword: hunter2-data\n";
const PRIVATE: &str = "--os-parameters-private password=hunter2-private";
const SECRET: &str = "--os-parameters-secret token=hunter2-secret";
const HOOK_DIRS: [&str; 7] = [
    "instance-add",
    "instance-modify",
    "instance-reinstall",
    "instance-rename",
    "instance-start",
    "instance-export",
    "global",
];

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

/// The places in which a mark was found, each with an excerpt.
#[derive(Default)]
struct Leaks(Vec<String>);

impl Leaks {
    fn search(&mut self, place: &str, bytes: impl AsRef<[u8]>) {
        let text = String::from_utf8_lossy(bytes.as_ref());
        if let Some((before, after)) = text.split_once(MARK) {
            let before = before.rsplit(['\n', ' ', '\0']).next().unwrap();
            self.0.push(format!("{place}: {before:.80}{MARK}{after:.10}"));
        }
    }

    /// Runs `gnt` with the user data on its standard input.
    #[track_caller]
    fn gnt(&mut self, cluster: &Cluster, line: &str, codes: &[i32]) {
        let output = start(cluster.gnt_command(&line.split(' ').collect::<Vec<_>>()), USER_DATA).finish();
        assert!(codes.contains(&output.status.code().unwrap()), "{output}");
        self.search(line, output.stdout + &output.stderr);
    }
}

/// Installs hooks that print and keep their environment, and OS scripts that print theirs. Either kind fails on request.
fn prepare(cluster: &Cluster) {
    let dir = cluster.dir().display();
    for node in [1, 2] {
        for (name, phase) in
            HOOK_DIRS.iter().flat_map(|name| ["pre", "post", "failed"].map(|phase| (name, phase)))
        {
            let body = format!("env | tee -a {dir}/dumps/hooks\ntest ! -e {dir}/deny");
            cluster.script(node, &format!("{name}-{phase}.d"), "dump", &body);
        }
        for script in ["create", "rename", "verify"] {
            let body = format!("env | grep ^OSP_ | tee /dev/stderr\ntest ! -e {dir}/fail-{script}");
            cluster.os_script(node, "debian", script, &body);
        }
    }
}

fn operate(cluster: &Cluster, leaks: &mut Leaks) {
    let seed = format!("--ssh-key {} --user-data - {PRIVATE}", key_file(cluster, 1));
    let add = format!("instance add -t mirror -n node1:node2 -s 1M -o debian {seed} {SECRET}");
    let (modify, reinstall) =
        (format!("instance modify {seed}"), format!("instance reinstall -f {seed} {SECRET}"));
    let import = format!("backup import -t file -n node2 --src-node node2 --src-dir web1 {seed}");
    for line in [
        &format!("os modify {PRIVATE} debian"),
        &format!("hooks explain {add} web1"),
        &format!("hooks explain --json {add} web1"),
        &format!("{add} --dry-run --json web1"),
        &format!("{add} --no-start -v web0"),
        "instance rename web0 web1",
        &format!("{modify} -v web1"),
        &format!("{reinstall} --json web1"),
        "instance start web1",
        "instance failover -f web1",
        "backup export -n node2 web1",
        &format!("{import} --no-start clone"),
    ] {
        leaks.gnt(cluster, line, &[0]);
    }
    let (add, modify, reinstall) = (add + " web2", modify + " clone", reinstall + " clone");
    for (cause, lines) in [
        ("deny", [&add, &format!("{import} web2")]),
        ("fail-verify", [&add, &modify]),
        ("fail-create", [&add, &reinstall]),
    ] {
        fs::write(cluster.dir().join(cause), "").unwrap();
        lines.iter().for_each(|line| leaks.gnt(cluster, line, &[1]));
        fs::remove_file(cluster.dir().join(cause)).unwrap();
    }
}

fn search_commands(cluster: &Cluster, leaks: &mut Leaks, jobs: &[u64]) {
    let ids = jobs.iter().map(u64::to_string).collect::<Vec<_>>().join(" ");
    let lists = ["instance", "node", "group", "network", "backup", "job", "os", "hooks"]
        .map(|it| format!("{it} list"));
    let others = [
        "cluster info",
        "instance info web1 clone",
        "node info node1 node2",
        "os info debian",
        "os diagnose",
    ];
    let others = others.into_iter().chain(["hooks history --limit 1000"]).map(str::to_owned);
    for line in lists.into_iter().chain(others).chain([format!("job info -v {ids}")]) {
        leaks.gnt(cluster, &line, &[0]);
        leaks.gnt(cluster, &format!("{line} --json"), &[0]);
    }
    let fields = cluster.ok("instance list-fields --no-headers").stdout;
    let fields: Vec<&str> = fields.lines().filter_map(|line| line.split_whitespace().next()).collect();
    leaks.gnt(cluster, &format!("instance list -o {}", fields.join(",")), &[0]);
    leaks.gnt(cluster, "hooks cases", &[0]);
    leaks.gnt(cluster, "cluster verify -v", &[0, 1]);
    jobs.iter().for_each(|id| leaks.gnt(cluster, &format!("job watch {id}"), &[0, 1]));
}

/// Returns the encoded answers to the calls of readers that `gnt` prints only in part.
async fn reader_answers(channel: Channel, ids: &[u64]) -> Result<Vec<(&'static str, Vec<u8>)>, Status> {
    fn bytes(answer: tonic::Response<impl Message>) -> Vec<u8> {
        answer.into_inner().encode_to_vec()
    }
    let (mut queries, mut jobs) = (QueryServiceClient::new(channel.clone()), JobServiceClient::new(channel));
    let instances = v1::ListInstancesRequest { names: Vec::new(), live: true, ask_agents: true };
    let mut answers = vec![
        ("GetCluster", bytes(queries.get_cluster(v1::GetClusterRequest {}).await?)),
        (
            "ListNodes",
            bytes(queries.list_nodes(v1::ListNodesRequest { names: Vec::new(), live: true }).await?),
        ),
        ("ListInstances", bytes(queries.list_instances(instances).await?)),
        ("ListExports", bytes(queries.list_exports(v1::ListExportsRequest::default()).await?)),
        ("ListGroups", bytes(queries.list_groups(v1::ListGroupsRequest::default()).await?)),
        ("ListNodeOses", bytes(queries.list_node_oses(v1::ListNodeOsesRequest::default()).await?)),
        ("Verify", bytes(queries.verify(v1::VerifyRequest {}).await?)),
        ("GetMetrics", bytes(queries.get_metrics(v1::GetMetricsRequest {}).await?)),
        ("ListJobs", bytes(jobs.list_jobs(v1::ListJobsRequest::default()).await?)),
    ];
    let start = v1::InstanceStart { instance: "clone".to_owned(), ..v1::InstanceStart::default() };
    let operation = Some(v1::Operation { operation: Some(v1::operation::Operation::InstanceStart(start)) });
    answers.push((
        "Explain",
        bytes(queries.explain(v1::ExplainRequest { operation, ..Default::default() }).await?),
    ));
    for id in ids.iter().copied() {
        answers.push(("GetJob", bytes(jobs.get_job(v1::GetJobRequest { id }).await?)));
        let mut events = jobs.follow_job(v1::FollowJobRequest { id, parent_job: 0 }).await?.into_inner();
        while let Some(event) = events.message().await? {
            answers.push(("FollowJob", event.encode_to_vec()));
        }
    }
    Ok(answers)
}

fn search_web(cluster: &Cluster, leaks: &mut Leaks, jobs: &[u64]) {
    let web = serve(cluster, "");
    let api = "/metrics /2/info /2/os /2/instances?bulk=1 /2/nodes?bulk=1 /2/groups?bulk=1 /2/jobs?bulk=1 \
               /2/query/instance?fields=name,osparams,custom_osparams /2/query/export?fields=export";
    let console = "/console /console/jobs /console/instances /console/instances/web1 /console/instances/web1/modify \
                   /console/nodes/node2 /console/hooks /console/hooks/runs";
    let paths = |fixed: &str, of_job: &str| -> Vec<String> {
        fixed.split(' ').map(str::to_owned).chain(jobs.iter().map(|id| format!("{of_job}/{id}"))).collect()
    };
    let (api, console) = (paths(api, "/2/jobs"), paths(console, "/console/jobs"));
    let requests: Vec<Value> = api.iter().map(|path| json!(["GET", path, "reader:reader", ""])).collect();
    let visits: Vec<Value> = console.iter().map(|path| json!([path])).collect();
    let answers = ask(&web, 1, &requests).into_iter().chain(pages(&web, "reader", &visits));
    for (path, (status, text)) in api.iter().chain(&console).zip(answers) {
        assert_eq!(status, 200, "{path}: {text}");
        leaks.search(path, text);
    }
}

/// Lists the files below a directory, each with whether other users may read it.
fn files(dir: &Path, is_open: bool) -> Vec<(PathBuf, bool)> {
    let mut found = Vec::new();
    for path in fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path()) {
        // The daemons are running, so a file may be gone.
        let Ok(metadata) = path.symlink_metadata() else { continue };
        let allows = |bit: u32| is_open && metadata.permissions().mode() & bit != 0;
        if metadata.is_dir() {
            found.extend(files(&path, allows(0o001)));
        } else if metadata.is_file() {
            found.push((path, allows(0o004)));
        }
    }
    found
}

/// Secret values may be in no file, and the others only in state files that other users cannot read.
fn search_files(cluster: &Cluster, leaks: &mut Leaks) {
    let (mut is_stored, mut has_manifest) = (false, false);
    for (path, is_open) in files(cluster.dir(), true) {
        let (bytes, name) =
            (fs::read(&path).unwrap_or_default(), path.file_name().unwrap().to_string_lossy());
        let is_manifest = name.contains("manifest");
        if is_open
            || is_manifest
            || name == "log"
            || name.ends_with(".log")
            || path.starts_with(cluster.dumps())
        {
            leaks.search(&path.display().to_string(), &bytes);
        } else if contains(&bytes, "hunter2-secret") {
            leaks.0.push(format!("{} has a secret parameter", path.display()));
        }
        is_stored |= contains(&bytes, "hunter2-data");
        has_manifest |= is_manifest;
    }
    assert!(is_stored && has_manifest, "the search missed the store or the export");
}

fn audit(hooks_version: u32) {
    let (cluster, mut leaks) = (cluster(2), Leaks::default());
    cluster.ok(&format!("cluster modify --hooks-version {hooks_version}"));
    let earlier = cluster.last_job().id;
    prepare(&cluster);
    operate(&cluster, &mut leaks);
    assert!(fs::read_to_string(cluster.dumps().join("hooks")).unwrap().contains("INSTANCE_NAME=web1"));
    let jobs: Vec<u64> = (earlier + 1..=cluster.last_job().id).collect();
    search_commands(&cluster, &mut leaks, &jobs);
    for (method, bytes) in
        rpc::call(&cluster.socket(), STATE_LIMIT, |channel| reader_answers(channel, &jobs)).unwrap()
    {
        leaks.search(method, bytes);
    }
    search_web(&cluster, &mut leaks, &jobs);
    search_files(&cluster, &mut leaks);
    assert!(leaks.0.is_empty(), "{}", leaks.0.join("\n"));
}

#[test]
fn secrets_reach_no_reader_and_no_hook_of_version_1() {
    audit(1);
}

#[test]
fn secrets_reach_no_reader_and_no_hook_of_version_2() {
    audit(2);
}
