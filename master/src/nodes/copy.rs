//! Copies a disk or a backup between two nodes: directly if they can, and else through this master.

use muster_core::calls::{CallAnswer, CopyEndpoint, Output};
use muster_proto::v1::{self, transfer_end::End};

use super::{
    client::NodeClient,
    error::CallError,
    execute::OnProgress,
    relay::relay_image,
    transfer::{CopyFailure, Transfer, Transferred},
};

/// Turns the error of a copy into an answer that names the node.
pub(super) fn failed_on(node: &NodeClient, error: CallError) -> CallAnswer {
    let node = node.name();
    match error.into_answer() {
        CallAnswer::Failed(reason) => CallAnswer::Failed(format!("{node}: {reason}")),
        CallAnswer::NotReached(reason) => CallAnswer::NotReached(format!("{node}: {reason}")),
        done @ CallAnswer::Done(_) => done,
    }
}

fn end<'a>(node: &'a NodeClient, image: &CopyEndpoint) -> (&'a NodeClient, v1::TransferEnd) {
    (
        node,
        v1::TransferEnd { end: Some(End::Image(image.clone().into())), pools: node.definitions_for(image) },
    )
}

/// Copies an image of so many MiB, where that is known, for a job.
pub(super) async fn copy_image(
    job: u64,
    from: &NodeClient,
    (from_image, size_mib): (&CopyEndpoint, Option<u64>),
    to: &NodeClient,
    to_image: &CopyEndpoint,
    on_progress: Option<&OnProgress>,
) -> CallAnswer {
    let transfer = Transfer {
        job,
        name: serde_json::to_string(&(from.name(), from_image, to_image))
            .expect("plain data has a JSON form"),
        from: end(from, from_image),
        to: end(to, to_image),
        length_max: size_mib.map(|mib| mib.saturating_mul(1 << 20)),
        on_progress,
    };
    let done = |warnings| CallAnswer::Done(Output { warnings, ..Output::default() });
    match transfer.run().await {
        Ok(Transferred::Done { warnings }) => done(warnings),
        Ok(Transferred::NeedsRelay(warning)) => {
            match relay_image(job, from, (from_image, size_mib), to, to_image, on_progress).await {
                CallAnswer::Done(_) => done(vec![warning]),
                CallAnswer::Failed(why) => CallAnswer::Failed(format!("{why} ({warning})")),
                CallAnswer::NotReached(why) => CallAnswer::NotReached(format!("{why} ({warning})")),
            }
        }
        Err(CopyFailure::Source(error)) => failed_on(from, error),
        Err(CopyFailure::Target(error)) => failed_on(to, error),
        Err(CopyFailure::Damaged) => CallAnswer::Failed(format!("{}: its data is damaged", from.name())),
    }
}
