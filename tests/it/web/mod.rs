//! `muster-web`: the console, Ganeti's remote API, and metrics.
//!
//! `deploy/test.sh` unpacks Debian's packages of Ganeti's tests and tools, and of Prometheus, into `tests/.cache/ganeti`.

pub(crate) mod browser;
mod changes;
mod console;
mod crawl;
mod filters;
mod fleet;
mod forms;
mod ganeti;
mod masters;
pub(crate) mod metrics;
mod opcodes;
mod parameters;
mod reload;
mod requests;
mod site_files;
mod users;
pub(crate) mod viewers;
mod windows;

use std::fs;
use std::path::PathBuf;
use std::process::{Child, Command};

use muster_proto::v1;
use serde_json::{Value, json};

pub(crate) use self::metrics::checked_metrics;
use crate::harness::{
    cluster::{Cluster, Output, STATE_LIMIT, start, wait_until},
    python::{python, tests_dir},
    tools::not_run,
};

/// Ends with its value.
pub(crate) struct Web {
    process: Child,
    pub(crate) address: String,
    /// Holds its certificate and its users file.
    pub(crate) directory: PathBuf,
}

impl Web {
    pub(crate) fn reload(&self) -> Output {
        crate::daemons::reload::request("muster-web", &self.process.id().to_string())
    }
}

impl Drop for Web {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

/// Serves a cluster to the users `admin`, `writer` and `reader`, whose passwords are their names, and lets nobody else read.
pub(crate) fn serve(cluster: &Cluster, more: &str) -> Web {
    serve_as(cluster, "web", &cluster.socket().display().to_string(), more)
}

/// The same, beside others, and with the masters' sockets.
pub(crate) fn serve_as(cluster: &Cluster, name: &str, sockets: &str, more: &str) -> Web {
    let directory = cluster.dir().join(name);
    fs::create_dir_all(&directory).unwrap();
    let (users, log) = (directory.join("users"), directory.join("log"));
    fs::write(&users, "writer writer write\nreader reader read\nadmin admin admin\n").unwrap();
    let config = format!(
        "listen = \"127.0.0.1:0\"\nusers = {users:?}\nstate_dir = {directory:?}\nlog = {log:?}\n{more}\n"
    );
    fs::write(directory.join("web.toml"), config).unwrap();
    let mut command = cluster.command("muster-web");
    command.arg("--config").arg(directory.join("web.toml")).env("MUSTER_SOCKET", sockets);
    let process = command.spawn().unwrap();
    let mut address = None;
    wait_until(STATE_LIMIT, || {
        let log = fs::read_to_string(&log).unwrap_or_default();
        address = log.lines().find_map(|line| Some(line.split_once("serving address=")?.1.to_owned()));
        address.is_some()
    });
    Web { process, address: address.expect("muster-web serves"), directory }
}

/// Sends requests one after the other, or some side by side: method, path, login, body, and perhaps a word to wait for. Gives each
/// answer's status and text.
pub(crate) fn ask(web: &Web, at_once: usize, requests: &[Value]) -> Vec<(u16, String)> {
    let mut command = Command::new(python());
    command.arg(tests_dir().join("python/rapi_requests.py")).args([&web.address, &at_once.to_string()]);
    answers(command, requests)
}

/// Gets console pages as a user: a path each, and perhaps the values of a form to post. Returns each status and text.
pub(crate) fn pages(web: &Web, user: &str, requests: &[Value]) -> Vec<(u16, String)> {
    let mut command = Command::new(python());
    command.arg(tests_dir().join("python/console_pages.py")).args([&web.address, user]);
    answers(command, requests)
}

fn answers(command: Command, requests: &[Value]) -> Vec<(u16, String)> {
    let input: String = requests.iter().map(|request| format!("{request}\n")).collect();
    let output = start(command, &input).finish().exits(0);
    let answers: Vec<_> = output.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(answers.len(), requests.len(), "{output}");
    answers
}

/// Sends one request as `writer`; a null body is none.
pub(crate) fn send(web: &Web, method: &str, path: &str, body: &Value) -> (u16, String) {
    ask(web, 1, &[request(method, path, body)]).remove(0)
}

fn request(method: &str, path: &str, body: &Value) -> Value {
    json!([method, path, "writer:writer", if body.is_null() { String::new() } else { body.to_string() }])
}

/// Waits for the job that a request was answered with.
#[track_caller]
pub(crate) fn job_of(cluster: &Cluster, (status, text): &(u16, String)) -> v1::Job {
    assert_eq!(*status, 200, "{text}");
    cluster.job_end(text.parse().unwrap())
}

pub(crate) fn ganeti() -> Option<PathBuf> {
    let directory = tests_dir().join(".cache/ganeti");
    let is_there = directory.join("usr/share/ganeti/testsuite").exists();
    if !is_there {
        not_run("Ganeti's own tests and tools: its packages are not there (deploy/prepare.sh tests)");
    }
    is_there.then_some(directory)
}

/// Returns the environment in which the unpacked `hbal`, `hcheck` and `hspace` are found by name.
pub(crate) fn htools_env(ganeti: &std::path::Path) -> [(&'static str, String); 2] {
    let series = fs::read_dir(ganeti.join("usr/lib/ganeti")).unwrap().next().unwrap().unwrap().path();
    let libraries = ["lib", "usr/lib"].map(|place| format!("{}/{place}/x86_64-linux-gnu", ganeti.display()));
    [
        ("PATH", format!("{}/usr/bin:/usr/bin:/bin", series.display())),
        ("LD_LIBRARY_PATH", libraries.join(":")),
    ]
}
