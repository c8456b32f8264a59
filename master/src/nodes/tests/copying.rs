//! Images copied through the master.

use std::sync::{Arc, Mutex};

use muster_core::{
    calls::{CallAnswer, CopyEndpoint},
    names::NodeName,
};
use muster_proto::v1;
use tonic::Status;
use uuid::Uuid;

use super::{
    super::{NodeClient, OnProgress, relay::relay_image},
    fixture::{name, patient, registry, within},
    server::{Serving, TestNode},
};

/// What the configuration says of the disk.
const DISK_MIB: u64 = 1024;

struct Pair {
    from: TestNode,
    to: TestNode,
    clients: (NodeClient, NodeClient),
    _serving: (Serving, Serving),
    _folder: tempfile::TempDir,
}

fn pair() -> Pair {
    let folder = tempfile::tempdir().unwrap();
    let (from, to) = (TestNode::new(), TestNode::new());
    let (from_socket, to_socket) = (folder.path().join("from.sock"), folder.path().join("to.sock"));
    let serving = (from.serve(&from_socket), to.serve(&to_socket));
    let clients = (registry(&from_socket, patient()).local(), registry(&to_socket, patient()).local());
    Pair { from, to, clients, _serving: serving, _folder: folder }
}

impl Pair {
    async fn copy(&self, on_progress: Option<&OnProgress>) -> CallAnswer {
        let image = CopyEndpoint::Disk { disk: Uuid::nil().into() };
        let export = CopyEndpoint::Export { export: Uuid::nil(), name: "sda.raw".to_owned() };
        let from = (&image, Some(DISK_MIB));
        within(relay_image(17, &self.clients.0, from, &self.clients.1, &export, on_progress)).await
    }
}

fn head(length: u64) -> Result<v1::ImageChunk, Status> {
    Ok(v1::ImageChunk { offset: 0, data: Vec::new(), length: Some(length) })
}

fn chunk(offset: u64, data: &[u8]) -> Result<v1::ImageChunk, Status> {
    Ok(v1::ImageChunk { offset, data: data.to_vec(), length: None })
}

#[tokio::test]
async fn progress_counts_only_data_if_the_node_announces_its_amount() {
    for (data_bytes, expected) in
        [(Some(8), (v1::CopyKind::Data, 4, 8)), (None, (v1::CopyKind::Sparse, 904, 1000))]
    {
        let pair = pair();
        *pair.from.image.lock().unwrap() = vec![head(1000), chunk(900, b"data"), chunk(996, b"more")];
        *pair.from.data_bytes.lock().unwrap() = data_bytes;
        let reports = Arc::new(Mutex::new(Vec::new()));
        let on_progress: OnProgress = {
            let reports = reports.clone();
            Arc::new(move |progress| reports.lock().unwrap().extend(progress.copy))
        };
        pair.copy(Some(&on_progress)).await;
        let copy: v1::CopyProgress = reports.lock().unwrap()[1];
        assert_eq!((copy.kind(), copy.done_bytes, copy.total_bytes), expected);
        assert_eq!(copy.sent_bytes, Some(4));
    }
}

#[tokio::test]
async fn all_pieces_arrive_in_order_and_progress_is_told() {
    let pair = pair();
    let megabyte = vec![1; 1024 * 1024];
    let mut chunks = vec![head(20 * 1024 * 1024)];
    // More than the buffers hold, with a hole at the end.
    chunks.extend((0..16).map(|index| chunk(index * 1024 * 1024, &megabyte)));
    *pair.from.image.lock().unwrap() = chunks.clone();
    let told = Arc::new(Mutex::new(Vec::new()));
    let on_progress: OnProgress = {
        let told = told.clone();
        Arc::new(move |progress| told.lock().unwrap().push(progress.percent.unwrap()))
    };
    let answer = pair.copy(Some(&on_progress)).await;
    assert!(matches!(answer, CallAnswer::Done(_)), "{answer:?}");
    let sent: Vec<v1::ImageChunk> = chunks.into_iter().map(Result::unwrap).collect();
    assert!(*pair.to.written.lock().unwrap() == [Ok(sent)], "other pieces were written");
    let told = told.lock().unwrap();
    assert!(told.is_sorted() && told.last() == Some(&100) && told.contains(&50), "{told:?}");
}

#[tokio::test]
async fn a_source_that_breaks_off_leaves_no_image_that_counts_as_whole() {
    let pair = pair();
    for (broken, expected) in [
        (Err(Status::data_loss("the disk has a bad block")), "failed: node1: the disk has a bad block"),
        (Err(Status::unavailable("going down")), "not reached: node1: going down"),
        (
            chunk(9, b"ab"),
            "failed: node1: the image was not copied completely: data from 9 to 11 does not follow 4 within 10 bytes",
        ),
        (
            chunk(3, b"ab"),
            "failed: node1: the image was not copied completely: data from 3 to 5 does not follow 4 within 10 bytes",
        ),
        (chunk(4, b""), "failed: node1: the image was not copied completely: a chunk of it is empty"),
    ] {
        *pair.from.image.lock().unwrap() = vec![head(10), chunk(0, b"abcd"), broken];
        let text = match pair.copy(None).await {
            CallAnswer::Failed(why) => format!("failed: {why}"),
            CallAnswer::NotReached(why) => format!("not reached: {why}"),
            CallAnswer::Done(_) => "done".to_owned(),
        };
        assert_eq!(text, expected);
    }
    // Five, and the one that lost its node was begun again three times.
    assert_eq!(*pair.to.written.lock().unwrap(), vec![Err("given up"); 8]);
}

/// A node could fill another one's disk.
#[tokio::test]
async fn a_node_sends_no_more_than_the_disk_has() {
    let pair = pair();
    *pair.from.image.lock().unwrap() = vec![head(4 << 40), chunk(0, b"abcd")];
    let answer = pair.copy(None).await;
    let CallAnswer::Failed(why) = answer else { panic!("{answer:?}") };
    assert!(
        why.contains("it has 4398046511104 bytes on the node, but 1024 MiB in the configuration"),
        "{why}"
    );
}

#[tokio::test]
async fn a_writer_that_refuses_ends_the_copy() {
    let pair = pair();
    *pair.from.image.lock().unwrap() = vec![head(10), chunk(0, b"abcd")];
    pair.to.refuse("write_image", Status::not_found("there is no export"));
    let answer = pair.copy(None).await;
    assert_eq!(answer, CallAnswer::Failed("node1: there is no export".to_owned()));

    let missing: NodeName = name("node7");
    let image = CopyEndpoint::Disk { disk: Uuid::nil().into() };
    let registry = registry(&pair._folder.path().join("from.sock"), patient());
    let answer = within(registry.copy_image(17, &name("node1"), &image, &missing, &image, None)).await;
    assert!(matches!(&answer, CallAnswer::NotReached(why) if why.contains("node7")), "{answer:?}");
}
