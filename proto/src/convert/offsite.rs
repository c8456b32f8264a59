//! Converts remotes and their backups between protobuf and core types.

use muster_core::{
    backup_state::State,
    calls::RemoteTask,
    model::backup::Retention,
    names::{InstanceName, RemoteName},
    offsite::{
        Batch, Label, Listing, Page, Remote, RemoteAccess, RemoteBackup, Secrets, Segments, Selection,
        SnapshotId, TakeOver, Upload,
    },
    ops::{BackupChoice, BackupUpload, RemoteSettings},
};

use super::{
    WireError,
    message::{Field, Message, structs, variants},
};
use crate::v1;

structs! {
    BackupChoice = BackupChoice { remote, node, generation, id; source }
    Batch = UploadBatch { id, size }
    Label = BackupLabel { cluster, id, owner, name, project, generation, created_ms, size_mib, sequence, claim, state, project_name }
    RemoteAccess = RemoteAccess { name, location, bandwidth, secrets_id, secrets }
    RemoteBackup = RemoteBackup { label, snapshot, data, is_superseded, is_removed; sequence }
    RemoteSettings = RemoteSettings {
        location, secrets_id, node, keep_last, keep_daily, keep_weekly, keep_monthly, bandwidth, parallel, window_ms,
        append_only, read_only
    }
    Retention = Retention { last, daily, weekly, monthly }
    Secrets = RemoteSecrets { key, access_key_id, secret_access_key, region, ca, ssh_key, known_hosts, rest_user, rest_password }
    Segments = Segments { count, sha256, owner }
    TakeOver = RemoteTakeOver { cluster, claim, is_reversal, last_claim, restored as list, now_ms }
    Upload = RecordedUpload { owner, generation, created_ms, sequence }
}

variants! {
    RemoteTask, task: remote_task::Task;
    Open { creates, uploads as list }
    TakeOver { request }
    Upload { directory, name, label, verifies, batch as batch }
    SaveConfiguration { label }
    Check { reads_data, uploads as list, accepts_loss }
    Prune { cluster, retention, forget, only as ids, now_ms, claim, uploads as list }
}

/// A list of messages with an item for each instance or backup. Only the size of a message bounds it.
pub(super) mod list {
    use super::{Field, WireError};

    pub(in crate::convert) fn read<W, T: Field<Wire = Option<W>>>(
        field: &'static str,
        wire: Vec<W>,
    ) -> Result<Vec<T>, WireError> {
        wire.into_iter().map(|item| T::read(field, Some(item))).collect()
    }

    pub(in crate::convert) fn write<W, T: Field<Wire = Option<W>>>(items: Vec<T>) -> Vec<W> {
        items.into_iter().filter_map(Field::write).collect()
    }
}

/// A list of IDs that differs from no list even when it is empty.
mod ids {
    use uuid::Uuid;

    use super::{Field, WireError, v1::remote_task::BackupIds};

    pub(super) fn read(field: &'static str, wire: Option<BackupIds>) -> Result<Option<Vec<Uuid>>, WireError> {
        wire.map(|it| it.ids.into_iter().map(|id| Field::read(field, id)).collect()).transpose()
    }

    pub(super) fn write(ids: Option<Vec<Uuid>>) -> Option<BackupIds> {
        ids.map(|ids| BackupIds { ids: ids.iter().map(Uuid::to_string).collect() })
    }
}

mod batch {
    use super::{Batch, Field, WireError, v1};

    pub(super) fn read(
        field: &'static str,
        wire: Option<v1::UploadBatch>,
    ) -> Result<Option<Batch>, WireError> {
        wire.map(|it| Batch::read(field, Some(it))).transpose()
    }

    pub(super) fn write(batch: Option<Batch>) -> Option<v1::UploadBatch> {
        batch.and_then(Field::write)
    }
}

/// A client cannot put an upload into a batch.
impl Message for BackupUpload {
    type Wire = v1::BackupUpload;

    fn read(wire: v1::BackupUpload) -> Result<Self, WireError> {
        let v1::BackupUpload { instance, remote, node, generation, id } = wire;
        Ok(BackupUpload {
            instance: Field::read("instance", instance)?,
            remote: Field::read("remote", remote)?,
            node: Field::read("node", node)?,
            generation,
            id: Field::read("id", id)?,
            batch: None,
        })
    }

    fn write(self) -> v1::BackupUpload {
        let BackupUpload { instance, remote, node, generation, id, batch: _ } = self;
        v1::BackupUpload {
            instance: instance.write(),
            remote: remote.write(),
            node: node.write(),
            generation,
            id: id.write(),
        }
    }
}

impl Field for State {
    type Wire = String;

    fn read(field: &'static str, wire: String) -> Result<Self, WireError> {
        if wire.is_empty() {
            return Ok(State::Sound);
        }
        State::parse(&wire).ok_or_else(|| WireError::wrong(field, &wire, "expected the state of a backup"))
    }

    fn write(self) -> String {
        if self == State::Sound { String::new() } else { self.as_str().to_owned() }
    }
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

fn read_page(size: u32, token: String) -> Option<Page> {
    (size > 0).then_some(Page { size, token })
}

pub fn read_listing(
    wire: v1::ListRemoteBackupsRequest,
) -> Result<(RemoteName, Option<InstanceName>, Option<Page>), WireError> {
    Ok((
        remote_name(wire.remote)?,
        Field::read("instance", wire.instance)?,
        read_page(wire.page_size, wire.page_token),
    ))
}

pub fn write_secrets(remote: &RemoteName, secrets: Secrets) -> v1::StoreRemoteSecretsRequest {
    v1::StoreRemoteSecretsRequest { remote: remote.to_string(), secrets: secrets.write() }
}

pub fn read_secrets(wire: v1::StoreRemoteSecretsRequest) -> Result<(RemoteName, Secrets), WireError> {
    Ok((remote_name(wire.remote)?, Field::read("secrets", wire.secrets)?))
}

pub fn write_query(
    remote: RemoteAccess,
    selection: Selection,
    record: Option<SnapshotId>,
) -> v1::QueryRemoteRequest {
    let Selection { tags, follows_owners, newest_only, page } = selection;
    let (page_size, page_token) = page.map(|it| (it.size, it.token)).unwrap_or_default();
    v1::QueryRemoteRequest {
        context: None,
        remote: remote.write(),
        tags,
        follows_owners,
        newest_only,
        record: record.write(),
        page_size,
        page_token,
    }
}

pub fn read_query(
    wire: v1::QueryRemoteRequest,
) -> Result<(RemoteAccess, Selection, Option<SnapshotId>), WireError> {
    let selection = Selection {
        tags: wire.tags,
        follows_owners: wire.follows_owners,
        newest_only: wire.newest_only,
        page: read_page(wire.page_size, wire.page_token),
    };
    Ok((Field::read("remote", wire.remote)?, selection, Field::read("record", wire.record)?))
}

pub fn write_backups(listing: Listing) -> v1::RemoteBackups {
    v1::RemoteBackups {
        backups: list::write(listing.backups),
        broken: list::write(listing.broken),
        unrecorded: list::write(listing.unrecorded),
        unknown: listing.unknown,
        unreadable: listing.unreadable,
        claim: listing.claim.write(),
        next_page_token: listing.next_page,
    }
}

/// Reads a listing, and orders its backups.
pub fn read_backups(wire: v1::RemoteBackups) -> Result<Listing, WireError> {
    let mut backups = list::read("backups", wire.backups)?;
    RemoteBackup::sort(&mut backups);
    Ok(Listing {
        backups,
        broken: list::read("broken", wire.broken)?,
        unrecorded: list::read("unrecorded", wire.unrecorded)?,
        unknown: wire.unknown,
        unreadable: wire.unreadable,
        claim: Field::read("claim", wire.claim)?,
        next_page: wire.next_page_token,
    })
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
    v1::RemoteInfo {
        name: remote.name.to_string(),
        settings: settings.write(),
        following: remote.following().and_then(super::standby::settings_info),
    }
}
