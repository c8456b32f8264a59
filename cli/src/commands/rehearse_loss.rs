//! `gnt-hooks rehearse --lose`: shows what automatic recovery would do after the loss of a node.

use muster_client::Master;
use muster_core::{names::NodeName, text::visible_line};
use muster_proto::v1::{RehearseLossRequest, RehearseLossResponse, RehearsedRecovery};
use serde_json::{Value, json};

use crate::{
    args::ConnectionFlags,
    exit::Failure,
    output::{print, print_json},
};

pub(super) async fn run(connection: &ConnectionFlags, node: &NodeName, json: bool) -> Result<(), Failure> {
    let master = Master::connect(connection).await?;
    // The master limits the time.
    let found =
        master.hook_runs().rehearse_loss(RehearseLossRequest { node: node.to_string() }).await?.into_inner();
    if json {
        print_json(&as_json(&found))?
    } else {
        print(&as_text(&found))?
    }
    if found.instances.iter().any(|it| it.wanted && it.node.is_empty()) {
        return Err(Failure::Told);
    }
    if !found.doubts.is_empty() {
        return Err(Failure::Impossible("the answers of some scripts are not known".to_owned()));
    }
    Ok(())
}

fn as_text(found: &RehearseLossResponse) -> String {
    if found.instances.is_empty() {
        return format!("No running instance has {} as its primary node.\n", found.node);
    }
    let width = found.instances.iter().map(|it| it.instance.len()).max().unwrap_or_default();
    let mut text = format!("If {} were lost now:\n", found.node);
    for RehearsedRecovery { instance, node, reason, .. } in &found.instances {
        let fate = if node.is_empty() {
            format!("stays down: {}", visible_line(reason))
        } else {
            format!("comes back on {node}")
        };
        text += &format!("  {instance:width$}  {fate}\n");
    }
    for doubt in &found.doubts {
        text += &format!("note: {}\n", visible_line(doubt));
    }
    text
}

fn as_json(found: &RehearseLossResponse) -> Value {
    let instance = |it: &RehearsedRecovery| {
        let [node, reason] = [&it.node, &it.reason].map(|text| Some(text).filter(|text| !text.is_empty()));
        json!({ "instance": it.instance, "wanted": it.wanted, "node": node, "reason": reason, "denied": it.denied })
    };
    json!({ "node": found.node, "instances": Vec::from_iter(found.instances.iter().map(instance)), "doubts": found.doubts })
}
