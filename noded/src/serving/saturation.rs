//! Decides whether a running storage daemon can be offered to its peer again.
//!
//! QEMU cannot drop individual connections. A daemon that is saturated by idle ones is replaced, on another port,
//! unless a mirror is connected to it.

use std::{net::SocketAddr, path::Path};

use serde_json::{Value, json};

use super::argv::EXPORT_ID;
use crate::{nbd_handshake::greets, qmp::Qmp};

/// Tells whether the daemon accepts new clients or has the peer as a client. If not, it may have lost its export.
pub(super) async fn is_usable(control: &Path, at: SocketAddr) -> bool {
    let Ok(client) = Qmp::connect(control).await else { return false };
    let exports = client.execute("query-block-exports", Value::Null).await;
    // An earlier call may have removed the export and died before it ended the daemon.
    if exports.is_ok_and(|exports| exports == json!([])) {
        return false;
    }
    // The safe mode refuses while a client that passed TLS uses the export. No query tells that.
    greets(at).await
        || client.execute("block-export-del", json!({ "id": EXPORT_ID, "mode": "safe" })).await.is_err()
}
