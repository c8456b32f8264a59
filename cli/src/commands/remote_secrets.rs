//! Reads a remote's secrets from files, makes the key of a new one, and hands them to the master.

use std::{
    fs::File,
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use muster_client::{Master, answer};
use muster_core::{
    names::RemoteName,
    offsite::{Credentials, Location, Secrets, check_ssh_key},
};
use muster_host::{MODE_PRIVATE, PEM_BYTES_MAX, UserFile, UserFileError, decode_text, error_chain, hex_of};
use muster_proto::convert::offsite::write_secrets;
use rustix::rand::{GetRandomFlags, getrandom};
use uuid::Uuid;

use super::flag_files;
use crate::{
    args::{ConnectionFlags, OperationFlags, remote::RemoteFlags},
    exit::Failure,
    output::note,
};

/// The content of a key file.
enum Key {
    /// As restic reads it.
    Exact(String),
    /// With U+FFFD in place of the bytes that are not UTF-8, as release 0.3.0 gave it to restic.
    Altered(String),
}

fn read_key(flag: &str, path: &Path) -> Result<Key, Failure> {
    let unreadable = |error: UserFileError| Failure::Usage(format!("{flag}: {}", error_chain(&error)));
    let bytes = UserFile::read_bytes(path, PEM_BYTES_MAX).map_err(unreadable)?;
    // restic drops a byte order mark and the white space around the key, and keeps the line endings within it.
    let key = match std::str::from_utf8(&bytes) {
        Ok(_) => Key::Exact(decode_text(&bytes).trim().to_owned()),
        Err(_) => {
            let text = UserFile::decode(path, bytes).map_err(unreadable)?.text().trim().to_owned();
            // restic decodes UTF-16 too.
            if text.contains(char::REPLACEMENT_CHARACTER) { Key::Altered(text) } else { Key::Exact(text) }
        }
    };
    match &key {
        Key::Exact(text) if text.is_empty() => {
            Err(Failure::Usage(format!("{flag}: {} is empty", path.display())))
        }
        Key::Exact(_) | Key::Altered(_) => Ok(key),
    }
}

/// Reads the key of an existing repository.
fn existing_key(path: &Path) -> Result<String, Failure> {
    match read_key("--key-file", path)? {
        Key::Exact(key) => Ok(key),
        Key::Altered(key) => {
            note(&format!(
                "warning: {} is not valid UTF-8, so it opens only a repository that Muster 0.3.0 created with it. \
                 For any other, add a key in UTF-8 with restic key add",
                path.display()
            ));
            Ok(key)
        }
    }
}

/// Reads the key for a new repository from a file that exists already.
fn chosen_key(path: &Path) -> Result<String, Failure> {
    let why = match read_key("--new-key", path)? {
        Key::Exact(key) if key.len() >= 20 && !key.contains(['\n', '\r']) => return Ok(key),
        Key::Exact(_) => "is not one line of at least 20 characters",
        Key::Altered(_) => {
            "is not valid UTF-8: name a new file, or use --key-file for an existing repository"
        }
    };
    Err(Failure::Usage(format!("--new-key: {} exists, and {why}", path.display())))
}

fn credentials(path: &Path) -> Result<Secrets, Failure> {
    let file = flag_files::open("--credentials-file", path)?;
    let Credentials { secrets, unused } = Credentials::parse(file.text())
        .map_err(|why| Failure::Usage(format!("--credentials-file: {}: {why}", file.name())))?;
    if !unused.is_empty() {
        note(&format!("Only the credentials are read from {}, not {}.", file.name(), unused.join(", ")));
    }
    Ok(secrets)
}

fn ssh_key(flag: &str, path: &Path) -> Result<String, Failure> {
    let key = flag_files::certificates(flag, path)?;
    check_ssh_key(&key).map_err(|why| Failure::Usage(format!("{flag}: {} {why}", path.display())))?;
    Ok(key)
}

pub(super) fn read(flags: &RemoteFlags) -> Result<Secrets, Failure> {
    let text = |flag, path: &Option<PathBuf>, read: flag_files::Reader| {
        path.as_ref().map_or(Ok(String::new()), |path| read(flag, path))
    };
    Ok(Secrets {
        key: flags.key_file.as_deref().map(existing_key).transpose()?.unwrap_or_default(),
        ca: text("--ca-file", &flags.ca_file, flag_files::certificates)?,
        ssh_key: text("--ssh-key-file", &flags.ssh_key_file, ssh_key)?,
        known_hosts: text("--known-hosts-file", &flags.known_hosts_file, flag_files::lines)?,
        ..flags.credentials_file.as_deref().map(credentials).transpose()?.unwrap_or_default()
    })
}

/// Returns the secrets of a new remote. A new key is durable in its file before anything is encrypted with it.
pub(super) fn for_new(
    flags: &RemoteFlags,
    location: &Location,
    new_key: Option<&Path>,
    operation: &OperationFlags,
) -> Result<Secrets, Failure> {
    let mut secrets = read(flags)?;
    if new_key.is_some() {
        let mut bytes = [0; 32];
        getrandom(&mut bytes[..], GetRandomFlags::empty())
            .map_err(|error| Failure::Refused(format!("cannot make a key: {error}")))?;
        secrets.key = hex_of(&bytes);
    }
    if let Some(missing) = secrets.missing(location) {
        return Err(Failure::Usage(format!("{} needs {missing}", location.as_str())));
    }
    let Some(path) = new_key.filter(|_| !operation.dry_run) else { return Ok(secrets) };
    let unwritable =
        |error: io::Error| Failure::Usage(format!("--new-key: cannot write {}: {error}", path.display()));
    let path = std::path::absolute(path).map_err(unwritable)?;
    match write_new(&path, &secrets.key) {
        // A failed attempt may have created the repository with it.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => secrets.key = chosen_key(&path)?,
        written => written.map_err(unwritable)?,
    }
    note(&format!(
        "The key is in {}. Copy it to a safe place outside the cluster now: no backup can be restored without it.",
        path.display()
    ));
    Ok(secrets)
}

fn write_new(path: &Path, key: &str) -> io::Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(MODE_PRIVATE).open(path)?;
    file.write_all(format!("{key}\n").as_bytes()).and_then(|()| file.sync_all())?;
    path.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}

/// Returns the ID by which a job names these secrets, if there are any.
pub(super) async fn store(
    connection: &ConnectionFlags,
    name: &RemoteName,
    secrets: Secrets,
    operation: &OperationFlags,
) -> Result<Option<Uuid>, Failure> {
    if secrets == Secrets::default() {
        return Ok(None);
    } else if operation.dry_run {
        return Ok(Some(Uuid::nil()));
    }
    let master = Master::connect(connection).await?;
    let id = answer(master.offsite().store_remote_secrets(write_secrets(name, secrets))).await?.secrets_id;
    id.parse()
        .map(Some)
        .map_err(|_| Failure::Refused(format!("the master answered with the invalid ID {id:?}")))
}
