//! Projects, users, grants and tokens through `gnt`, and the caller as hooks see it.

mod confined;
mod console_hooks;
mod examples;
mod hook_callers;
mod manual;
mod verbs;

use std::process::Command;

use serde_json::Value;

use crate::harness::cluster::{Cluster, Output, run};

/// The output of `console --log` for a simulated guest, once access was allowed.
const EMPTY_LOG: &[&str] = &["has no log of"];

/// The holder of an API token.
struct Holder<'a> {
    cluster: &'a Cluster,
    token: String,
}

impl<'a> Holder<'a> {
    /// Creates a token from the arguments of `gnt-token add`.
    fn new(cluster: &'a Cluster, arguments: &str) -> Self {
        Holder { cluster, token: cluster.ok(&format!("token add {arguments}")).stdout.trim().to_owned() }
    }

    /// Creates the project `shop`, its operator `alice` and her token `ci`.
    fn alice(cluster: &'a Cluster) -> Self {
        cluster.ok("project add shop");
        cluster.ok("user add alice --groups dev,ops --no-password");
        cluster.ok("grant add --group dev --project shop --role operator");
        Holder::new(cluster, "alice ci")
    }

    #[track_caller]
    fn gnt(&self, line: &str) -> Output {
        let mut command = command(self.cluster, line);
        command.env("MUSTER_TOKEN", &self.token);
        run(command)
    }

    #[track_caller]
    fn ok(&self, line: &str) -> Output {
        self.gnt(line).exits(0)
    }
}

fn command(cluster: &Cluster, line: &str) -> Command {
    cluster.gnt_command(&Vec::from_iter(line.split_whitespace()))
}

#[track_caller]
fn parsed(output: &Output) -> Value {
    serde_json::from_str(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output}"))
}

/// Signs an operator's certificate, and returns the flags that connect with it.
fn certificate(cluster: &Cluster, name: &str, flags: &str) -> String {
    let (dir, address) = (cluster.dir().display(), cluster.address(1));
    cluster.ok(&format!("cluster client-cert sign --role operator --out {dir} {flags} {name}"));
    format!("--master {address}:1810 --cert {dir}/{name}.pem --key {dir}/{name}.key --ca {dir}/ca.pem")
}
