//! The list of a remote with more backups than fit into one of a node's messages.

use std::fs;

use muster_core::offsite::{Kind, Label};
use muster_proto::v1::{ListRemoteBackupsRequest, offsite_service_client::OffsiteServiceClient};
use muster_tests::rpc;
use serde_json::json;
use uuid::Uuid;

use super::vault::{Vault, wrap_restic};
use crate::{backups::list, harness::cluster::Cluster};

const BACKUPS: u32 = 10_001;

/// Returns what `restic snapshots --json` would print after so many uploads.
fn snapshots() -> String {
    let mut all = Vec::new();
    for number in 1..=BACKUPS {
        let id = Uuid::from_u128(number.into());
        let label =
            Label { generation: number, created_ms: number.into(), ..Label::new(Uuid::max(), id, id, "old") };
        let [data, record] = ['a', 'b'].map(|digit| format!("{digit}{number:063}"));
        for (id, kind) in [(data.clone(), Kind::Data), (record, Kind::Record(data.try_into().unwrap()))] {
            all.push(json!({ "id": id, "tags": Vec::from_iter(label.tags(&kind).split(',')) }));
        }
    }
    json!(all).to_string()
}

#[test]
fn a_long_list_comes_in_pages_from_one_run_of_restic() {
    let cluster = Cluster::up(1);
    let vault = Vault::new().add(&cluster, "");
    fs::write(vault.safe.path().join("snapshots"), snapshots()).unwrap();
    let safe = vault.safe.path().display();
    wrap_restic(
        &cluster,
        &format!("case $1 in list) exit;; snapshots) echo >>{safe}/runs; exec cat {safe}/snapshots; esac"),
    );
    let all = Vec::from_iter((1..=BACKUPS).map(|it| it.to_string())).join(" ");
    assert!(list(&cluster, "backup remote backups vault", "generation") == all);
    assert_eq!(fs::read_to_string(vault.safe.path().join("runs")).unwrap(), "\n");

    let ask = |page_size, page_token: &str| {
        let request = ListRemoteBackupsRequest {
            remote: "vault".to_owned(),
            instance: None,
            page_size,
            page_token: page_token.to_owned(),
        };
        rpc::ask(&cluster.socket(), |channel| async move {
            OffsiteServiceClient::new(channel)
                .max_decoding_message_size(64 << 20)
                .list_remote_backups(request)
                .await
        })
        .map(tonic::Response::into_inner)
    };
    // A released client asks for no pages.
    assert_eq!(ask(0, "").unwrap().backups.len(), 10_001);
    let second = ask(3, &ask(2, "").unwrap().next_page_token).unwrap().backups;
    assert_eq!(Vec::from_iter(second.into_iter().map(|it| it.label.unwrap().generation)), [3, 4, 5]);
    assert!(format!("{:?}", ask(2, "old:1").unwrap_err()).contains("list the backups again"));
}
