//! Decides whether a running storage daemon can be offered to its peer again.
//!
//! QEMU cannot drop individual connections. A daemon that is saturated by idle ones is replaced, on another port,
//! unless a mirror is connected to it.

use std::{net::SocketAddr, path::Path};

use super::argv::EXPORT_ID;
use crate::{
    nbd::handshake::greets,
    qmp::{Qmp, command},
};

/// Tells whether the daemon accepts new clients or has the peer as a client. If not, it may have lost its export.
pub(super) async fn is_usable(control: &Path, at: SocketAddr) -> bool {
    let Ok(client) = Qmp::connect(control).await else { return false };
    let exports = client.run(command::query_block_exports()).await;
    // An earlier call may have removed the export and died before it ended the daemon.
    if exports.is_ok_and(|exports| exports.is_empty()) {
        return false;
    }
    // The safe mode refuses while a client that passed TLS uses the export. No query tells that.
    greets(at).await || client.run(command::block_export_del(EXPORT_ID)).await.is_err()
}
