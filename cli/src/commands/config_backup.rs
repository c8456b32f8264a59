//! `gnt-cluster backup` and `export-keys`. A backup of the master's store is written to a local file, which exists only once
//! it is complete and verified.

use muster_client::Master;
use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use muster_proto::v1::{BackupEnd, BackupRequest, ExportKeysRequest, backup_chunk::Part};
use serde_json::json;
use sha2::{Digest, Sha256};
use tokio::time::timeout;
use tonic::{Status, Streaming};

use crate::{
    args::BackupStoreFlags,
    exit::Failure,
    output::{note, print, print_json, text::visible},
};

/// The longest wait for a message: before the first one the master copies its store and reads the whole copy.
const MESSAGE_LIMIT: Duration = Duration::from_secs(300);

pub(super) async fn run(master: &Master, flags: &BackupStoreFlags) -> Result<(), Failure> {
    let target = Target::new(&flags.file, flags.force)?;
    let begun = timeout(MESSAGE_LIMIT, master.backups().backup(BackupRequest {})).await;
    let chunks = begun.map_err(|_| too_late())??.into_inner();
    let end = match target.receive(chunks).await {
        Ok(end) => end,
        Err(failure) => {
            target.forget();
            return Err(failure);
        }
    };
    tell(&flags.file, &end, flags.output.json)
}

/// `gnt-cluster export-keys`.
pub(super) async fn export_keys(master: &Master, flags: &BackupStoreFlags) -> Result<(), Failure> {
    let target = Target::new(&flags.file, flags.force)?;
    let keys = master.backups().export_keys(ExportKeysRequest {}).await?.into_inner();
    let write = || {
        let mut out = target.open()?;
        out.write_all(keys.text.as_bytes())?;
        out.sync_all()?;
        target.publish()
    };
    if let Err(error) = write() {
        target.forget();
        return Err(failed("write", &flags.file, &error));
    }
    note("this file gives full control of all nodes: store it separately from the backups");
    let (file, cluster) = (flags.file.display().to_string(), keys.cluster_name);
    match flags.output.json {
        true => print_json(&json!({ "file": file, "cluster": cluster })),
        false => print(&format!("{file}: the keys of cluster {}\n", visible(&cluster))),
    }
}

fn too_late() -> Status {
    Status::deadline_exceeded(format!("the timeout is {} s", MESSAGE_LIMIT.as_secs()))
}

/// The file that is to be, and the one that is written until it is whole.
struct Target<'a> {
    file: &'a Path,
    part: PathBuf,
    replace: bool,
}

impl<'a> Target<'a> {
    fn new(file: &'a Path, replace: bool) -> Result<Self, Failure> {
        if file.file_name().is_none() {
            return Err(Failure::Usage(format!("{} is not a file name", file.display())));
        }
        let mut part = file.as_os_str().to_owned();
        part.push(format!(".{}.part", &uuid::Uuid::new_v4().simple().to_string()[..8]));
        let target = Target { file, part: PathBuf::from(part), replace };
        target.check()?;
        Ok(target)
    }

    fn check(&self) -> Result<(), Failure> {
        match self.file.symlink_metadata() {
            Ok(found) if found.is_dir() => {
                Err(Failure::Usage(format!("{} is a directory", self.file.display())))
            }
            Ok(_) if !self.replace => Err(Failure::Refused(format!(
                "{} already exists; choose another name, or use -f to replace it",
                self.file.display()
            ))),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Writes what comes, compares it with what the master says that it sent, and gives it its name.
    async fn receive(
        &self,
        mut chunks: Streaming<muster_proto::v1::BackupChunk>,
    ) -> Result<BackupEnd, Failure> {
        let failed = |error| failed("write", &self.part, &error);
        let mut out = self.open().map_err(failed)?;
        let (mut digest, mut bytes) = (Sha256::new(), 0);
        let end = loop {
            let message = timeout(MESSAGE_LIMIT, chunks.message()).await.map_err(|_| too_late())??;
            match message.and_then(|chunk| chunk.part) {
                Some(Part::Data(data)) => {
                    out.write_all(&data).map_err(failed)?;
                    digest.update(&data);
                    bytes += u64::try_from(data.len()).unwrap_or(u64::MAX);
                }
                Some(Part::End(end)) => break end,
                None => {
                    return Err(Failure::Refused(
                        "the backup was interrupted; no file was written".to_owned(),
                    ));
                }
            }
        };
        let found = muster_host::hex_of(&digest.finalize());
        if (bytes, &found) != (end.bytes, &end.sha256) {
            return Err(Failure::Refused(format!(
                "the received backup is corrupt ({bytes} of {} bytes); no file was written",
                end.bytes
            )));
        }
        out.sync_all().map_err(failed)?;
        self.check()?;
        self.publish().map_err(|error| self::failed("create", self.file, &error))?;
        Ok(end)
    }

    fn open(&self) -> io::Result<File> {
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(&self.part)
    }

    fn publish(&self) -> io::Result<()> {
        fs::rename(&self.part, self.file)?;
        let folder = self.file.parent().filter(|folder| !folder.as_os_str().is_empty());
        File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
    }

    fn forget(&self) {
        match fs::remove_file(&self.part) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                note(&format!("warning: could not remove {}: {error}", self.part.display()));
            }
            Ok(()) | Err(_) => {}
        }
    }
}

fn failed(what: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::Refused(format!("could not {what} {}: {error}", path.display()))
}

fn tell(file: &Path, end: &BackupEnd, as_json: bool) -> Result<(), Failure> {
    note(
        "the backup contains no private keys: save them with gnt-cluster export-keys FILE, and store that file separately",
    );
    if as_json {
        return print_json(&json!({
            "file": file.display().to_string(),
            "cluster": end.cluster_name,
            "uuid": end.cluster_uuid,
            "serial": end.serial,
            "jobs": end.jobs,
            "archived_jobs": end.archived_jobs,
            "bytes": end.bytes,
            "sha256": end.sha256,
        }));
    }
    print(&format!(
        "{}: cluster {}, serial {}, {} jobs, {} archived jobs, {} bytes\n",
        file.display(),
        visible(&end.cluster_name),
        end.serial,
        end.jobs,
        end.archived_jobs,
        end.bytes
    ))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn an_existing_file_is_replaced_on_demand_only() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("dev.backup");
        assert_eq!(Target::new(folder.path(), true).map(drop).unwrap_err().code(), 2);
        let target = Target::new(&file, false).unwrap();
        fs::write(folder.path().join("dev.backup.part"), "the user's").unwrap();
        target.open().unwrap().write_all(b"new").unwrap();
        target.publish().unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"new");
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read(folder.path().join("dev.backup.part")).unwrap(), b"the user's");
        let failure = Target::new(&file, false).map(drop).unwrap_err();
        assert!(failure.code() == 1 && failure.to_string().contains("-f to replace"), "{failure}");
        let target = Target::new(&file, true).unwrap();
        target.open().unwrap();
        target.forget();
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2);
    }
}
