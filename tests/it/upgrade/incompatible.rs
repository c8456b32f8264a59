//! A node that speaks another protocol is not unreachable: operations that need it, or its guards, are refused.

use std::{io::Read, net::TcpListener, sync::Arc};

use rustls::{
    RootCertStore, ServerConfig, ServerConnection, StreamOwned,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::WebPkiClientVerifier,
};

use crate::harness::cluster::{Cluster, wait_for};

/// Takes a node's place as release 5759b74 looks to this master: it has the node's certificate, and refuses the master's in the
/// handshake. `real_releases` has the real one.
fn refuse_handshakes(cluster: &Cluster, node: u32) {
    let pair = cluster.node_dir(node).join("state/node/node.pem");
    let certificate = CertificateDer::from_pem_file(&pair).unwrap();
    let provider = muster_proto::transport::crypto_provider();
    let mut nobody = RootCertStore::empty();
    nobody.add(certificate.clone()).unwrap();
    let verifier =
        WebPkiClientVerifier::builder_with_provider(nobody.into(), provider.clone()).build().unwrap();
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let key = PrivateKeyDer::from_pem_file(&pair).unwrap();
    let config = Arc::new(
        config.with_client_cert_verifier(verifier).with_single_cert(vec![certificate], key).unwrap(),
    );
    let listener = TcpListener::bind((cluster.address(node), 1811)).unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            StreamOwned::new(ServerConnection::new(config.clone()).unwrap(), stream)
                .read_exact(&mut [0])
                .ok();
        }
    });
}

/// Checks a cluster with version 2 hooks whose node2 is incompatible and has no instances.
pub(super) fn is_refused_and_named(cluster: &Cluster) {
    wait_for("the master has tried node2", || cluster.nodes()[1].incompatible);
    let advice = ["node2 runs release 5759b74", "upgrade node2"];
    cluster.gnt("instance add -t file -n node2 -s 1M -o none new1").exits(1).says(&advice);
    // This one needs only the node's hooks.
    cluster.gnt("node modify --drained yes node2").exits(1).says(&advice).does_not_say("is unreachable");
    assert!(!cluster.nodes()[1].drained);
    cluster.ok("node list").says(&["incompatible", "still need the upgrade", ": node2"]);
    cluster.gnt("cluster verify").exits(1).says(&["node2: ENODEVERSION"]).does_not_say("ENODEREACH");
    cluster.ok("instance add -t diskless -n node1 -o none new2");
}

#[test]
fn r3_a_node_of_an_incompatible_release_is_not_unreachable() {
    let cluster = Cluster::up(2);
    cluster.ok("cluster modify --hooks-version 2");
    cluster.devcluster(&["kill", "node2"]).exits(0);
    refuse_handshakes(&cluster, 2);
    is_refused_and_named(&cluster);
    cluster.ok("node modify --offline yes node2");
}
