//! Warnings about a name that is both a stored user and in this host's users file. The console accepts neither then.

use std::{path::Path, time::Duration};

use muster_client::{Master, answer};
use muster_host::{
    UserFile,
    web::{USERS_BYTES_MAX, WebConfig, parse_users},
};
use muster_proto::v1::ListAccessRequest;
use tokio::time::timeout;

use crate::{args::ConnectionFlags, output::note};

/// `gnt-web` must also work while there is no master.
const MASTER_LIMIT: Duration = Duration::from_secs(2);

/// Warns if a new stored user hides an entry of the users file. Only a caller who may read that file can be warned.
pub(super) fn warn_if_in_file(name: &str) {
    let Ok(config) = WebConfig::load(None) else { return };
    let Ok(file) = UserFile::read(&config.users, USERS_BYTES_MAX) else { return };
    let (users, _invalid_lines) = parse_users(&file);
    if users.contains_key(name) {
        warn(name, &config.users);
    }
}

/// Warns if a new entry of the users file is hidden by a stored user. A master that does not answer gives no warning.
pub(super) async fn warn_if_stored(connection: &ConnectionFlags, name: &str, file: &Path) {
    let list = async {
        let master = Master::connect(connection).await.ok()?;
        answer(master.access().list_access(ListAccessRequest {})).await.ok()
    };
    let Ok(Some(stored)) = timeout(MASTER_LIMIT, list).await else { return };
    if stored.users.iter().any(|user| user.name == name) {
        warn(name, file);
    }
}

fn warn(name: &str, file: &Path) {
    note(&format!(
        "warning: the stored user {name} hides the entry of that name in {}, and neither can log in to this host's \
         console until you run gnt-web user remove {name}",
        file.display()
    ));
}
