//! Converts remotes and their backups between protobuf and core types.

use muster_core::{
    calls::RemoteTask,
    model::backup::Retention,
    names::{InstanceName, RemoteName},
    offsite::{Label, Remote, RemoteAccess, RemoteBackup, Secrets, Segments, SnapshotId},
    ops::{BackupChoice, RemoteSettings},
};

use super::{
    WireError,
    message::{Field, structs, variants},
};
use crate::v1;

structs! {
    BackupChoice = BackupChoice { remote, node, generation, id; source }
    Label = BackupLabel { cluster, id, owner, name, project, generation, created_ms, size_mib }
    RemoteAccess = RemoteAccess { name, location, bandwidth, secrets_id, secrets }
    RemoteBackup = RemoteBackup { label, snapshot, data }
    RemoteSettings = RemoteSettings {
        location, secrets_id, node, keep_last, keep_daily, keep_weekly, keep_monthly, bandwidth, parallel, window_ms,
        append_only, read_only
    }
    Retention = Retention { last, daily, weekly, monthly }
    Secrets = RemoteSecrets { key, access_key_id, secret_access_key, region, ca, ssh_key, known_hosts }
    Segments = Segments { count, sha256 }
}

variants! {
    RemoteTask, task: remote_task::Task;
    Open { creates }
    Upload { directory, name, label }
    SaveConfiguration { label }
    Check { reads_data }
    Prune { cluster, retention, forget, now_ms }
}

impl Field for RemoteTask {
    type Wire = Option<v1::RemoteTask>;

    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        wire.ok_or(WireError::Missing { field })?.try_into()
    }

    fn write(self) -> Self::Wire {
        Some(self.into())
    }
}

pub fn remote_name(text: String) -> Result<RemoteName, WireError> {
    Field::read("remote", text)
}

pub fn read_listing(
    wire: v1::ListRemoteBackupsRequest,
) -> Result<(RemoteName, Option<InstanceName>), WireError> {
    Ok((remote_name(wire.remote)?, Field::read("instance", wire.instance)?))
}

pub fn write_secrets(remote: &RemoteName, secrets: Secrets) -> v1::StoreRemoteSecretsRequest {
    v1::StoreRemoteSecretsRequest { remote: remote.to_string(), secrets: secrets.write() }
}

pub fn read_secrets(wire: v1::StoreRemoteSecretsRequest) -> Result<(RemoteName, Secrets), WireError> {
    Ok((remote_name(wire.remote)?, Field::read("secrets", wire.secrets)?))
}

pub fn write_query(
    remote: RemoteAccess,
    tags: Vec<String>,
    record: Option<SnapshotId>,
) -> v1::QueryRemoteRequest {
    v1::QueryRemoteRequest { context: None, remote: remote.write(), tags, record: record.write() }
}

pub fn read_query(
    wire: v1::QueryRemoteRequest,
) -> Result<(RemoteAccess, Vec<String>, Option<SnapshotId>), WireError> {
    Ok((Field::read("remote", wire.remote)?, wire.tags, Field::read("record", wire.record)?))
}

pub fn write_backups(backups: Vec<RemoteBackup>, unknown: u64) -> v1::RemoteBackups {
    v1::RemoteBackups { backups: backups.into_iter().filter_map(Field::write).collect(), unknown }
}

pub fn read_backups(wire: v1::RemoteBackups) -> Result<Vec<RemoteBackup>, WireError> {
    wire.backups.into_iter().map(|it| Field::read("backups", Some(it))).collect()
}

pub fn remote_info(remote: &Remote) -> v1::RemoteInfo {
    let settings = RemoteSettings {
        location: Some(remote.location.clone()),
        secrets_id: None,
        node: Some(remote.node.clone()),
        keep_last: Some(remote.retention.last),
        keep_daily: Some(remote.retention.daily),
        keep_weekly: Some(remote.retention.weekly),
        keep_monthly: Some(remote.retention.monthly),
        bandwidth: Some(remote.bandwidth),
        parallel: Some(remote.parallel),
        window_ms: Some(remote.window_ms),
        append_only: Some(remote.is_append_only),
        read_only: Some(remote.is_read_only),
    };
    v1::RemoteInfo { name: remote.name.to_string(), settings: settings.write() }
}
