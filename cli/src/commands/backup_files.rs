//! Implementation of `gnt-backup list-files` and `gnt-backup get-file`. Only the user names a file on this host.

use std::io::{self, IsTerminal, Write};

use muster_client::{Master, backup_files::Reading};
use muster_core::{guest_path::GuestPath, names::InstanceName, ops::BackupChoice, text::visible_line};
use muster_proto::{
    convert::backup_files::write_request,
    v1::{BackupFile, BackupFileRequest},
};

use super::new_file::{NewFile, failed};
use crate::{
    args::{ChoiceFlags, ConnectionFlags, GetFileFlags, ListFlags},
    exit::Failure,
    output::{backup_files as render, fields::select, note, print},
};

async fn start(
    connection: &ConnectionFlags,
    (name, backup, path): (InstanceName, ChoiceFlags, &GuestPath),
    gets: bool,
    reason: String,
) -> Result<Reading, Failure> {
    let master = Master::connect(connection).await?;
    let request = BackupFileRequest { reason, ..write_request(name, BackupChoice::from(backup), path) };
    let reading = Reading::start(&master, request, gets).await?;
    note(&format!("reading {}", visible_line(&reading.chosen.text)));
    reading.chosen.warnings.iter().for_each(|text| note(&format!("warning: {}", visible_line(text))));
    Ok(reading)
}

/// Returns a function that shows the first reason for a wait.
fn tell_once() -> impl FnMut(&str) + Send {
    let mut is_told = false;
    move |text| {
        if !std::mem::replace(&mut is_told, true) {
            note(&visible_line(text));
        }
    }
}

pub(super) async fn list(
    connection: &ConnectionFlags,
    name: InstanceName,
    path: &GuestPath,
    backup: ChoiceFlags,
    reason: String,
    flags: &ListFlags,
) -> Result<(), Failure> {
    let selection = match path.split() {
        None => select(render::FILE_SYSTEM_FIELDS, render::FILE_SYSTEM_DEFAULT, flags)?,
        Some(_) => select(render::FIELDS, render::DEFAULT, flags)?,
    };
    let listing =
        start(connection, (name, backup, path), false, reason).await?.listing(&mut tell_once()).await?;
    print(&selection.render(&listing.files)?)
}

/// Writes in another thread, because the connection must answer pings while a pipe is full.
async fn receive(
    reading: &mut Reading,
    mut out: impl Write + Send + 'static,
    failed: impl Fn(io::Error) -> Failure,
) -> Result<BackupFile, Failure> {
    let mut waiting = tell_once();
    let file = reading.file(&mut waiting).await?;
    while let Some(data) = reading.data(&mut waiting).await? {
        let write = move || out.write_all(&data).and_then(|()| out.flush()).map(|()| out);
        out = tokio::task::spawn_blocking(write).await.expect("a write does not panic").map_err(&failed)?;
    }
    Ok(file)
}

async fn save(reading: &mut Reading, target: &NewFile<'_>) -> Result<BackupFile, Failure> {
    let failed = |error| failed("write", target.file, &error);
    let out = target.open().map_err(failed)?;
    let file = tokio::select! {
        received = receive(reading, out.try_clone().map_err(failed)?, failed) => received?,
        Ok(()) = tokio::signal::ctrl_c() => return Err(Failure::Refused("interrupted; nothing was written".to_owned())),
    };
    target.check()?;
    out.sync_all().and_then(|()| target.publish()).map_err(failed)?;
    Ok(file)
}

fn stdout_failed(error: io::Error) -> Failure {
    if error.kind() == io::ErrorKind::BrokenPipe {
        Failure::OutputClosed
    } else {
        Failure::Refused(format!("could not write to stdout: {error}"))
    }
}

pub(super) async fn get(connection: &ConnectionFlags, flags: GetFileFlags) -> Result<(), Failure> {
    let GetFileFlags { name, path, reason, backup, output, force } = flags;
    let target = output.as_deref().map(|file| NewFile::new(file, force)).transpose()?;
    if target.is_none() && io::stdout().is_terminal() {
        return Err(Failure::Usage(
            "a guest's file could control this terminal: specify -o FILE, or use a pipe".to_owned(),
        ));
    }
    let mut reading = start(connection, (name, backup, &path), true, reason.text()).await?;
    let Some(target) = target else {
        return receive(&mut reading, io::stdout(), stdout_failed).await.map(drop);
    };
    let file = save(&mut reading, &target).await.inspect_err(|_| target.forget())?;
    let form = if file.kind == "directory" { " as a tar archive" } else { "" };
    note(&format!("{}: {path}{form}", target.file.display()));
    Ok(())
}
