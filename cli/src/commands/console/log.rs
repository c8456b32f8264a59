//! `gnt-instance console --log`. The guest controls the logs, and a pipe often ends on a terminal, so they are always
//! printed as plain text.

use muster_client::{Master, answer, words::console_log::plain_text};
use muster_proto::v1::{GetInstanceLogRequest, GuestLog};
use serde_json::json;

use crate::{
    args::{ConnectionFlags, ConsoleArgs},
    exit::Failure,
    output::{print, print_json},
};

pub(super) async fn run(connection: &ConnectionFlags, args: ConsoleArgs) -> Result<(), Failure> {
    let master = Master::connect(connection).await?;
    let instance = args.name.to_string();
    let request = GetInstanceLogRequest {
        instance: instance.clone(),
        node: args.node.map(Into::into),
        reason: args.reason.text(),
    };
    let GuestLog { console, qemu, node } = answer(master.queries().get_instance_log(request)).await?;
    if console.is_empty() && qemu.is_empty() {
        return Err(Failure::Refused(format!(
            "{node} has no log of {instance}: the guest has not run there, or has printed nothing; \
             --node NODE reads the logs on another node"
        )));
    }
    let (console, qemu) = (plain_text(&console), plain_text(&qemu));
    if args.json {
        return print_json(&json!({ "instance": instance, "node": node, "console": console, "qemu": qemu }));
    }
    let section = |title: &str, text: &str| {
        let text = if text.is_empty() { "(empty)\n" } else { text };
        format!("==> {title} of {instance} on {node} <==\n{text}")
    };
    print(&[section("console log", &console), section("QEMU log", &qemu)].join("\n"))
}
