//! Implementation of `gnt-backup remote` and `gnt-backup status`.

use muster_client::{Master, answer};
use muster_core::{
    names::{InstanceName, NodeName, RemoteName},
    offsite::Location,
    ops::{RemoteAdd, RemoteCheck, RemoteModify, RemotePrune, RemoteRemove, RemoteSave, RemoteSettings},
};
use muster_proto::v1::{GetOffsiteStatusRequest, ListRemoteBackupsRequest, OffsiteStatus, RemoteBackups};
use uuid::Uuid;

use super::{
    operation::{self, OperationBatch},
    remote_secrets,
};
use crate::{
    args::{ConnectionFlags, ListFlags, remote::RemoteVerb},
    exit::Failure,
    output::{fields::select, note, print, remotes as render},
};

const PAGE_SIZE: u32 = 5000;

/// Reads all pages of a remote's list.
async fn backups(
    connection: &ConnectionFlags,
    remote: &RemoteName,
    instance: Option<&InstanceName>,
) -> Result<RemoteBackups, Failure> {
    let master = Master::connect(connection).await?;
    let request = |page_token| ListRemoteBackupsRequest {
        remote: remote.to_string(),
        instance: instance.map(ToString::to_string),
        page_size: PAGE_SIZE,
        page_token,
    };
    let mut listed = answer(master.offsite().list_remote_backups(request(String::new()))).await?;
    while !listed.next_page_token.is_empty() {
        let next = answer(master.offsite().list_remote_backups(request(listed.next_page_token))).await?;
        listed.backups.extend(next.backups);
        listed.next_page_token = next.next_page_token;
    }
    Ok(listed)
}

pub(super) async fn fetch(connection: &ConnectionFlags) -> Result<OffsiteStatus, Failure> {
    Ok(answer(Master::connect(connection).await?.offsite().get_offsite_status(GetOffsiteStatusRequest {}))
        .await?)
}

pub(super) async fn status(connection: &ConnectionFlags, flags: &ListFlags) -> Result<(), Failure> {
    print(&select(render::TASK_FIELDS, render::TASK_DEFAULT, flags)?.render(&fetch(connection).await?.tasks)?)
}

pub(super) async fn node_of(connection: &ConnectionFlags, name: &RemoteName) -> Result<NodeName, Failure> {
    let found = fetch(connection).await?.remotes.into_iter().find(|it| it.name == name.as_str());
    found
        .and_then(|it| NodeName::parse(it.settings?.node()).ok())
        .ok_or_else(|| Failure::Refused(format!("there is no remote {name}; see gnt-backup remote list")))
}

/// Parses a location. Clap would quote a wrong one, with any password in it.
fn parse(location: &str) -> Result<Location, Failure> {
    Location::parse(location).map_err(|why| Failure::Usage(format!("invalid location: {why}")))
}

pub(super) async fn run(connection: &ConnectionFlags, verb: RemoteVerb) -> Result<(), Failure> {
    let (mut secrets_id, mut success) = (None, None);
    match &verb {
        RemoteVerb::List(flags) => {
            return print(
                &select(render::FIELDS, render::DEFAULT, flags)?.render(&fetch(connection).await?.remotes)?,
            );
        }
        RemoteVerb::Backups { name, instance, list } => {
            let selection = select(render::BACKUP_FIELDS, render::BACKUP_DEFAULT, list)?;
            let listed = backups(connection, name, instance.as_ref()).await?;
            if listed.unknown > 0 {
                note(&format!("Snapshots of a newer release are left out: {}", listed.unknown));
            }
            print(&selection.render(&listed.backups)?)?;
            if listed.unreadable > 0 {
                return Err(Failure::Refused(format!(
                    "the list is incomplete, because {} of the snapshots cannot be read: see gnt-backup remote check {name}",
                    listed.unreadable
                )));
            }
            return Ok(());
        }
        RemoteVerb::Add { name, location, new_key, flags, operation } => {
            let secrets = remote_secrets::for_new(flags, &parse(location)?, new_key.as_deref(), operation)?;
            secrets_id = remote_secrets::store(connection, name, secrets, operation).await?;
        }
        RemoteVerb::Modify { name, flags, operation, .. } => {
            secrets_id =
                remote_secrets::store(connection, name, remote_secrets::read(flags)?, operation).await?;
        }
        RemoteVerb::Check { name, operation, .. } => {
            success = (!operation.submit && !operation.dry_run).then(|| format!("{name}: no damage found"));
        }
        RemoteVerb::TakeOver { .. }
        | RemoteVerb::Remove { .. }
        | RemoteVerb::Prune { .. }
        | RemoteVerb::SaveConfig { .. } => {}
    }
    operation::carry_out(connection, asked(verb, secrets_id)?.expect("the lists have returned")).await?;
    success.iter().for_each(|text| note(text));
    Ok(())
}

/// Returns the operation that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: RemoteVerb, secrets_id: Option<Uuid>) -> Result<Option<OperationBatch>, Failure> {
    Ok(Some(match verb {
        RemoteVerb::Add { name, location, new_key, flags, operation } => {
            let (location, secrets_id) = (Some(parse(&location)?), secrets_id.or(Some(Uuid::nil())));
            let settings = RemoteSettings { location, secrets_id, ..flags.settings() };
            OperationBatch::one(RemoteAdd { name, create: new_key.is_some(), settings }, operation)
        }
        RemoteVerb::Modify { name, location, read_only, flags, operation } => {
            let (location, read_only) =
                (location.as_deref().map(parse).transpose()?, read_only.then_some(true));
            let settings = RemoteSettings { location, secrets_id, read_only, ..flags.settings() };
            OperationBatch::one(RemoteModify { name, settings }, operation)
        }
        RemoteVerb::TakeOver { name, force, operation } => {
            let question = format!(
                "This cluster will upload to and prune remote {name}. Any other copy of this cluster then only reads it."
            );
            let settings = RemoteSettings { read_only: Some(false), ..RemoteSettings::default() };
            OperationBatch::one(RemoteModify { name, settings }, operation).after(question, force)
        }
        RemoteVerb::Remove { name, force, operation } => {
            let question = format!(
                "This forgets remote {name}. Only your own copy of its key can then open its backups."
            );
            OperationBatch::one(RemoteRemove { name }, operation).after(question, force)
        }
        RemoteVerb::Check { name, read_data, accept_loss, operation } => {
            OperationBatch::one(RemoteCheck { name, read_data, accept_loss }, operation)
        }
        RemoteVerb::Prune { name, forget, force, operation } => {
            let (question, force) =
                (format!("This deletes those backups from remote {name}."), force || forget.is_empty());
            OperationBatch::one(RemotePrune::new(name, forget), operation).after(question, force)
        }
        RemoteVerb::SaveConfig { name, operation } => OperationBatch::one(RemoteSave { name }, operation),
        RemoteVerb::List(_) | RemoteVerb::Backups { .. } => return Ok(None),
    }))
}
