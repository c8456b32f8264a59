//! Lists the file systems on a backup's disks, and reads their files. One of them is mounted at a time.

use std::{os::unix::ffi::OsStrExt, path::PathBuf};

use muster_core::guest_path::{GuestPath, escape};
use muster_proto::v1::{
    BackupFile,
    backup_file_event::{End, Entries, Event},
};
use tonic::Status;

use super::{
    Action, Request,
    guestfish::{Failure, Guestfish},
};
use crate::disk_data::image::bytes_u64;

type Result<T> = std::result::Result<T, Failure>;

const DEVICES_MAX: usize = 256;
const ENTRIES_PER_EVENT: usize = 200;
/// The most that is shown of a label or of the target of a link.
const DETAIL_BYTES_MAX: usize = 4096;
/// The size of an extended partition.
const CONTAINER_BYTES: u64 = 1024;
const UNKNOWN: &str = "unknown";

pub(super) struct Browser<'a> {
    pub(super) guestfish: Guestfish<'a>,
    /// Each file system with its device.
    file_systems: Vec<(BackupFile, Vec<u8>)>,
    mounted: Option<String>,
}

fn refuse<T>(why: String) -> Result<T> {
    Err(Failure::Command(Status::failed_precondition(why)))
}

/// Turns the failure of only a command into `None`.
fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(Failure::Command(_)) => Ok(None),
        Err(fatal @ Failure::Fatal(_)) => Err(fatal),
    }
}

fn detail(bytes: &[u8]) -> String {
    escape(&bytes[..bytes.len().min(DETAIL_BYTES_MAX)])
}

/// Names `/dev/sda1` as `sda1`, and `/dev/vg/root` as `vg-root`, with the doubled hyphens of the device mapper.
fn device_name(device: &[u8]) -> String {
    escape(device.strip_prefix(b"/dev/").unwrap_or(device)).replace('-', "--").replace('/', "-")
}

/// Keeps libguestfs from taking a path below `/dev` for one of the appliance's devices.
fn inside(path: &[u8]) -> Vec<u8> {
    [b"/.", path].concat()
}

fn send(request: &Request, event: Event) -> Result<()> {
    request.send(Ok(event)).map_err(Failure::Command)
}

impl<'a> Browser<'a> {
    /// Boots the appliance. Its writes, such as those from a journal, go to temporary files.
    pub(super) fn launch(mut guestfish: Guestfish<'a>, disks: impl Iterator<Item = PathBuf>) -> Result<Self> {
        for disk in disks {
            guestfish.output(&[
                b"add-drive",
                disk.as_os_str().as_bytes(),
                b"readonly:true",
                b"format:raw",
            ])?;
        }
        guestfish.output(&[b"launch"])?;
        let mut browser = Browser { guestfish, file_systems: Vec::new(), mounted: None };
        // `list-filesystems` leaves out what is encrypted.
        let mut devices = Vec::new();
        for command in ["list-devices", "list-partitions", "list-md-devices", "lvs"] {
            let lines = browser.guestfish.output(&[command.as_bytes()])?;
            devices.extend(
                lines
                    .split(|byte| *byte == b'\n')
                    .filter(|it| !it.is_empty())
                    .take(DEVICES_MAX)
                    .map(<[u8]>::to_vec),
            );
        }
        for device in &devices {
            let is_part = |other: &Vec<u8>| {
                other
                    .strip_prefix(&device[..])
                    .is_some_and(|rest| !rest.is_empty() && rest.iter().all(u8::is_ascii_digit))
            };
            let is_partitioned = device.starts_with(b"/dev/sd")
                && device.last().is_some_and(u8::is_ascii_alphabetic)
                && devices.iter().any(is_part);
            if !is_partitioned && let Some(found) = browser.probe(device)? {
                browser.file_systems.push((found, device.clone()));
            }
        }
        browser.file_systems.sort_by(|one, other| one.0.name.cmp(&other.0.name));
        Ok(browser)
    }

    /// Describes a device, unless it only contains others.
    fn probe(&mut self, device: &[u8]) -> Result<Option<BackupFile>> {
        let mut ask = |command: &str| {
            optional(self.guestfish.value(&[command.as_bytes(), device])).map(Option::unwrap_or_default)
        };
        let (kind, size) = (detail(&ask("vfs-type")?), ask("blockdev-getsize64")?);
        let size_bytes = String::from_utf8_lossy(&size).parse().unwrap_or(0);
        if ["LVM2_member", "linux_raid_member"].contains(&kind.as_str()) || size_bytes == CONTAINER_BYTES {
            return Ok(None);
        }
        let (kind, label) =
            if kind.is_empty() { (UNKNOWN.to_owned(), Vec::new()) } else { (kind, ask("vfs-label")?) };
        Ok(Some(BackupFile {
            name: device_name(device),
            kind,
            size_bytes,
            detail: detail(&label),
            ..BackupFile::default()
        }))
    }

    pub(super) fn is_alive(&mut self) -> bool {
        self.guestfish.output(&[b"ping-daemon"]).is_ok()
    }

    fn mount(&mut self, name: &str) -> Result<()> {
        if self.mounted.as_deref() == Some(name) {
            return Ok(());
        }
        let Some((BackupFile { kind, .. }, device)) = self.file_systems.iter().find(|it| it.0.name == name)
        else {
            let names =
                Vec::from_iter(self.file_systems.iter().map(|it| format!("/{}", it.0.name))).join(", ");
            return Err(Failure::Command(Status::not_found(format!(
                "a path starts with one of the backup's file systems: {names}"
            ))));
        };
        match kind.as_str() {
            "crypto_LUKS" | "BitLocker" => {
                return refuse(format!(
                    "{name} is encrypted ({kind}): restore the instance, and unlock it there"
                ));
            }
            UNKNOWN => {
                return refuse(format!(
                    "{name} has no known file system, or is encrypted: restore the instance instead"
                ));
            }
            "swap" => return refuse(format!("{name} is swap space, which has no files")),
            _ => {}
        }
        self.mounted = None;
        self.guestfish.output(&[b"umount-all"])?;
        match self.guestfish.output(&[b"mount-ro", device, b"/"]) {
            Err(Failure::Command(why)) => {
                return refuse(format!("cannot mount {name} ({kind}): {}", why.message()));
            }
            mounted => mounted?,
        };
        self.mounted = Some(name.to_owned());
        Ok(())
    }

    /// Describes a file without following a link.
    fn describe(&mut self, path: &[u8], name: String) -> Result<BackupFile> {
        let output = self.guestfish.output(&[b"lstatns", &inside(path)])?;
        let output = String::from_utf8_lossy(&output);
        let field = |key: &str| {
            output.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(": ")?.parse::<u64>().ok())
        };
        let [mode, uid, gid] = ["st_mode", "st_uid", "st_gid"]
            .map(|key| field(key).and_then(|it| it.try_into().ok()).unwrap_or(0));
        let (kind, target) = match mode & libc::S_IFMT {
            libc::S_IFREG => ("file", Vec::new()),
            libc::S_IFDIR => ("directory", Vec::new()),
            libc::S_IFLNK => {
                ("link", optional(self.guestfish.value(&[b"readlink", &inside(path)]))?.unwrap_or_default())
            }
            _ => ("special", Vec::new()),
        };
        let modified_ms = field("st_mtime_sec").and_then(|it| it.checked_mul(1000));
        let (kind, size_bytes, detail) = (kind.to_owned(), field("st_size").unwrap_or(0), detail(&target));
        Ok(BackupFile { name, kind, size_bytes, mode: mode & 0o7777, uid, gid, modified_ms, detail })
    }

    /// Follows the links in a path within its file system. Returns the real path, and the file there.
    fn resolve(&mut self, whole: &GuestPath, path: &[u8]) -> Result<(Vec<u8>, BackupFile)> {
        let name = whole.names().last().unwrap_or_default();
        match self.guestfish.value(&[b"realpath", &inside(path)]) {
            Ok(real) => Ok((real.clone(), self.describe(&real, name)?)),
            Err(Failure::Command(why)) => match optional(self.describe(path, name))? {
                Some(link) => Ok((path.to_owned(), link)),
                None if ["No such file or directory", "Not a directory"]
                    .iter()
                    .any(|it| why.message().ends_with(it)) =>
                {
                    Err(Failure::Command(Status::not_found("there is no such file in the backup")))
                }
                None => Err(Failure::Command(why)),
            },
            Err(fatal @ Failure::Fatal(_)) => Err(fatal),
        }
    }

    /// Sends the entries of a directory, and returns whether there are more.
    fn list(&mut self, request: &Request, directory: &[u8], after: &[u8], limit: usize) -> Result<bool> {
        let output = self.guestfish.output(&[b"ls0", &inside(directory), b"-"])?;
        let mut names = Vec::from_iter(output.split(|byte| *byte == 0).filter(|name| *name > after));
        names.sort_unstable();
        let count = if limit == 0 { names.len() } else { names.len().min(limit) };
        for names in names[..count].chunks(ENTRIES_PER_EVENT) {
            let mut files = Vec::new();
            for name in names {
                // One damaged inode must not hide the other files.
                let unknown =
                    BackupFile { name: detail(name), kind: "special".to_owned(), ..BackupFile::default() };
                files.push(
                    optional(self.describe(&[directory, b"/", name].concat(), detail(name)))?
                        .unwrap_or(unknown),
                );
            }
            send(request, Event::Entries(Entries { files }))?;
        }
        Ok(count < names.len())
    }

    /// Sends a file, or a directory as an archive, and returns the number of bytes.
    fn get(&mut self, request: &Request, path: &[u8], file: BackupFile) -> Result<u64> {
        let (path, size) = (inside(path), (file.kind == "file").then_some(file.size_bytes));
        let words: &[&[u8]] = match file.kind.as_str() {
            "file" => &[b"download", &path, b"-"],
            "directory" => &[b"tar-out", &path, b"-", b"numericowner:true", b"xattrs:true", b"acls:true"],
            "link" => {
                return refuse(format!(
                    "it is a link to {}, which its file system does not have",
                    file.detail
                ));
            }
            _ => return refuse("it is a device, a socket or a pipe, which has no content".to_owned()),
        };
        send(request, Event::Entries(Entries { files: vec![file] }))?;
        let mut bytes = 0;
        self.guestfish.stream(words, &mut |data| {
            bytes += bytes_u64(data.len());
            if data.is_empty() { Ok(()) } else { request.send(Ok(Event::Data(data.to_vec()))) }
        })?;
        match size {
            Some(size) if size != bytes => {
                refuse(format!("{bytes} bytes were read, but the file has {size}"))
            }
            Some(_) | None => Ok(bytes),
        }
    }

    pub(super) fn answer(&mut self, request: &Request) -> Result<()> {
        let mut end = End::default();
        let Some((file_system, path)) = request.path.split() else {
            if matches!(request.action, Action::Get) {
                return refuse("a path starts with a file system: see gnt-backup list-files".to_owned());
            }
            send(
                request,
                Event::Entries(Entries { files: self.file_systems.iter().map(|it| it.0.clone()).collect() }),
            )?;
            return send(request, Event::End(end));
        };
        self.mount(&file_system)?;
        let (path, file) = self.resolve(&request.path, &path)?;
        match &request.action {
            Action::Get => end.bytes = self.get(request, &path, file)?,
            Action::List { after, limit } if file.kind == "directory" => {
                end.has_more = self.list(request, &path, after, *limit)?
            }
            Action::List { .. } => send(request, Event::Entries(Entries { files: vec![file] }))?,
        }
        send(request, Event::End(end))
    }
}
