//! The grant of a transfer: one image, for one node, once, and no longer than its job.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
};

use muster_proto::{
    transport::DataPeer,
    v1::{self, transfer_end::End, transfer_service_client::TransferServiceClient},
};
use time::OffsetDateTime;

use super::doors::{Door, Doors, PATIENCE, call};
use crate::harness::{cluster::Cluster, guests::disk_file};

/// Asks node2 for its image as another node. Returns what it sends, or `None` if it refuses.
fn fetch(doors: &Doors<'_>, node: u32, grant: &v1::TransferGrant) -> Option<Vec<u8>> {
    let stream = TcpStream::connect(format!("{}:{}", doors.cluster.address(2), grant.port)).ok()?;
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let peer = DataPeer::new(&doors.data_certificate(node), "node2").unwrap();
    let mut stream = peer.connect_blocking(stream).ok()?;
    // The first half of the secret, START at offset 0, and END.
    let request = [&grant.secret[..16], &[2], &[0; 8], &[4]].concat();
    stream.write_all(&request).and_then(|()| stream.flush()).ok()?;
    let mut sent = Vec::new();
    let _closed_without_a_tls_alert = stream.read_to_end(&mut sent);
    Some(sent).filter(|it| !it.is_empty())
}

#[test]
fn a_node_without_a_grant_or_with_that_of_an_ended_job_is_refused() {
    let cluster = Cluster::up(3);
    cluster.ok("instance add -t file -n node2 -s 1M -o none --no-start web1");
    let disk = cluster.instance("web1").disks.remove(0).uuid;
    fs::write(disk_file(&cluster, "node2", &disk), b"precious".repeat(1 << 17)).unwrap();
    let doors = Doors::new(&cluster);
    let context = Some(v1::CallContext {
        cluster_uuid: doors.uuid.to_string(),
        epoch: cluster.info().epoch,
        serial: cluster.info().serial,
        master: String::new(),
    });
    let image = v1::ImageRef { image: Some(v1::image_ref::Image::DiskUuid(disk)), volume: None };
    let request = v1::OfferRequest {
        context: context.clone(),
        job_id: 900,
        source: Some(v1::TransferEnd { end: Some(End::Image(image)), pools: vec![] }),
        peer: "node3".to_owned(),
        listen: cluster.address(2),
        copy_bandwidth: 0,
    };
    let master = doors.connect(Door::Node(2), &doors.master(&doors.ca, OffsetDateTime::now_utc())).unwrap();
    let offer = |job_id| {
        let request = v1::OfferRequest { job_id, ..request.clone() };
        doors.wait(TransferServiceClient::new(master.clone()).offer(request)).unwrap().into_inner()
    };

    let grant = offer(900);
    assert_eq!(
        fetch(&doors, 3, &v1::TransferGrant { secret: vec![0; 32], ..grant.clone() }),
        None,
        "no grant"
    );
    assert_eq!(fetch(&doors, 1, &grant), None, "the grant of another node");
    let other = offer(901);
    let mixed = v1::TransferGrant { port: other.port, ..grant.clone() };
    assert_eq!(fetch(&doors, 3, &mixed), None, "the grant of another job");
    let sent = fetch(&doors, 3, &grant).expect("the refusals have not used it up");
    assert!(sent.len() > 1 << 20 && sent.windows(8).any(|it| it == b"precious"));
    assert_eq!(fetch(&doors, 3, &grant), None, "a second time");

    let end = v1::EndJobRequest { context, job_id: 901, call_ids: vec![] };
    doors.wait(call(&master, "/muster.v1.AgentService/EndJob", end)).unwrap();
    assert_eq!(fetch(&doors, 3, &other), None, "the job has ended");
    assert_eq!(cluster.log("node2").matches("sent an image").count(), 1);

    let own = doors.connect(Door::Node(2), &doors.node_certificate(3));
    let asked = own.map(|channel| doors.wait(TransferServiceClient::new(channel).offer(request.clone())));
    assert!(!matches!(asked, Ok(Ok(_))), "a node gives itself a grant");
}
