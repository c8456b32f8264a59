//! Disks as sparse raw files: `<uuid>.raw`, or `<uuid>.raw.new` during creation.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    ops::ControlFlow,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use muster_core::storage::VolumeRef;
use muster_proto::v1;
use rustix::fs::ioctl_ficlone;
use uuid::Uuid;

use super::super::{
    DiskAddress, Listing, MIB, Space, StorageError, device,
    driver::{PoolDriver, Task},
    file_uuid, names, sync_dir,
};
use crate::{
    disk_data::image,
    storage::{driver::Cloning, failed},
};

/// The unit of `st_blocks`, whatever the filesystem's block size.
const STAT_BLOCK_BYTES: u64 = 512;

pub(crate) struct FileDisks {
    folder: PathBuf,
}

/// The sizes of a disk's file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DiskReport {
    pub(crate) disk: Uuid,
    pub(crate) bytes: u64,
    /// Without holes.
    pub(crate) used_bytes: u64,
}

/// A disk's size in bytes.
fn file_bytes(size_mib: u64) -> Result<u64, StorageError> {
    let bytes = size_mib.checked_mul(MIB).filter(|bytes| i64::try_from(*bytes).is_ok());
    bytes.ok_or(StorageError::TooLarge { size_mib })
}

/// Whether a file is empty from here on: a hole, or zeros.
fn is_empty_from(file: &File, from: u64, length: u64) -> io::Result<bool> {
    let mut empty = true;
    image::read_data_from(file, from, length, |_, bytes| {
        empty = bytes.iter().all(|byte| *byte == 0);
        if empty { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(empty)
}

impl FileDisks {
    pub(in crate::storage) fn open(folder: &Path) -> Result<Self, StorageError> {
        fs::create_dir_all(folder).map_err(failed("create", folder))?;
        Ok(Self::at(folder))
    }

    /// In a directory that others make.
    pub(in crate::storage) fn at(folder: &Path) -> Self {
        Self { folder: folder.to_owned() }
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(crate) fn file(&self, volume: &VolumeRef) -> PathBuf {
        self.folder.join(volume.id().as_str())
    }

    fn path_new(&self, disk: Uuid) -> PathBuf {
        self.folder.join(format!("{disk}.raw.new"))
    }

    /// Lists the directory. Called often.
    pub(crate) fn list(&self) -> Result<Listing<DiskReport>, StorageError> {
        let mut listing = Listing { own: Vec::new(), unknown: Vec::new() };
        for name in names(&self.folder).map_err(failed("list", &self.folder))? {
            let stem = name.strip_suffix(".new").unwrap_or(&name).strip_suffix(".raw");
            match stem.and_then(file_uuid) {
                Some(_) if name.ends_with(".new") => {}
                Some(disk) => match fs::metadata(self.folder.join(&name)) {
                    Ok(metadata) => listing.own.push(DiskReport {
                        disk,
                        bytes: metadata.len(),
                        used_bytes: metadata.blocks().saturating_mul(STAT_BLOCK_BYTES),
                    }),
                    // Removed since the listing.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    Err(source) => return Err(failed("inspect", &self.folder.join(&name))(source)),
                },
                None => listing.unknown.push(name),
            }
        }
        Ok(listing)
    }

    pub(crate) fn space(&self) -> Result<Space, StorageError> {
        Space::of(&self.folder)
    }

    pub(crate) fn identity(&self) -> Option<String> {
        super::super::identity::of_directory(&self.folder)
    }

    pub(crate) fn check_reserve(&self) -> Result<(), StorageError> {
        Space::check_reserve(&self.folder)
    }

    /// Creates a file that is gone once it is closed.
    pub(crate) fn unnamed_file(&self) -> Result<File, StorageError> {
        tempfile::tempfile_in(&self.folder).map_err(failed("create a file in", &self.folder))
    }

    /// Creates a volume's file. Under its final name it is always complete, so a crash leaves none that a repeat would refuse.
    fn add(
        &self,
        volume: &VolumeRef,
        bytes: u64,
        fill: impl FnOnce(&File) -> io::Result<()>,
    ) -> Result<(), StorageError> {
        let new = self.path_new(volume.name);
        let file =
            File::create(&new).and_then(|file| fill(&file).map(|()| file)).map_err(failed("create", &new))?;
        file.set_len(bytes).map_err(failed("resize", &new))?;
        file.sync_all().map_err(failed("sync", &new))?;
        fs::rename(&new, self.file(volume)).map_err(failed("rename", &new))?;
        sync_dir(&self.folder).map_err(failed("sync", &self.folder))
    }
}

impl PoolDriver for FileDisks {
    fn create(
        &self,
        volume: &VolumeRef,
        size_mib: u64,
        _task: Task<'_>,
    ) -> Result<Vec<String>, StorageError> {
        let disk = volume.name;
        let bytes = file_bytes(size_mib)?;
        let path = self.file(volume);
        match fs::metadata(&path) {
            Ok(metadata) if metadata.len() == bytes => return Ok(Vec::new()),
            Ok(metadata) => return Err(StorageError::OtherSize { disk, bytes: metadata.len(), size_mib }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(source) => return Err(failed("inspect", &path)(source)),
        }
        self.add(volume, bytes, |_| Ok(())).map(|()| Vec::new())
    }

    fn resize(&self, volume: &VolumeRef, size_mib: u64, _task: Task<'_>) -> Result<(), StorageError> {
        let bytes = file_bytes(size_mib)?;
        let path = self.file(volume);
        let (_, is) = self.attach(volume)?;
        // An adopted file may be larger than its disk.
        if bytes < is && volume.info.is_some() {
            return Ok(());
        }
        let file = OpenOptions::new().read(true).write(true).open(&path).map_err(failed("open", &path))?;
        if bytes < is && !is_empty_from(&file, bytes, is).map_err(failed("read", &path))? {
            return Err(StorageError::HoldsData { disk: volume.name, size_mib });
        }
        file.set_len(bytes).map_err(failed("resize", &path))?;
        file.sync_all().map_err(failed("sync", &path))
    }

    fn remove(&self, volume: &VolumeRef) -> Result<Vec<String>, StorageError> {
        let disk = volume.name;
        for path in [self.file(volume), self.path_new(disk)] {
            match fs::remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(failed("remove", &path)(error));
                }
                Ok(()) | Err(_) => {}
            }
        }
        // Also after "not found": the removal that this call repeats may not be durable yet.
        sync_dir(&self.folder).map(|()| Vec::new()).map_err(failed("sync", &self.folder))
    }

    fn size(&self, volume: &VolumeRef) -> Result<Option<u64>, StorageError> {
        let path = self.file(volume);
        match fs::symlink_metadata(&path) {
            // The guest's user would be given the file behind a link.
            Ok(found) if volume.is_adopted() && !found.is_file() => {
                Err(StorageError::Refused(format!("{} is not a regular file", path.display())))
            }
            Ok(_) => Ok(Some(fs::metadata(&path).map_err(failed("inspect", &path))?.len())),
            // A share that is not mounted says nothing about its files.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                fs::metadata(&self.folder).map(|_| None).map_err(failed("inspect", &self.folder))
            }
            Err(source) => Err(failed("inspect", &path)(source)),
        }
    }

    fn attach(&self, volume: &VolumeRef) -> Result<(DiskAddress, u64), StorageError> {
        Ok((
            DiskAddress::File(self.file(volume)),
            self.size(volume)?.ok_or_else(|| StorageError::missing(volume))?,
        ))
    }

    fn adopt(&self, volume: &VolumeRef) -> Result<(), StorageError> {
        device::check_unused(&self.file(volume))
    }

    fn report(&self, list: bool) -> Result<v1::PoolReport, StorageError> {
        fs::read_dir(&self.folder).map_err(failed("list", &self.folder))?;
        let mut report = v1::PoolReport {
            space: Some(self.space()?).filter(|space| space.total > 0).map(Space::thin),
            ..v1::PoolReport::default()
        };
        let all = if list { names(&self.folder).map_err(failed("list", &self.folder))? } else { Vec::new() };
        for id in all.into_iter().filter(|name| !name.starts_with('.')) {
            let size_bytes = match fs::metadata(self.folder.join(&id)) {
                Ok(found) if found.is_dir() => continue,
                found => found.ok().map(|it| it.len()),
            };
            let marked = id.strip_suffix(".raw").and_then(file_uuid).is_some();
            report.volumes.push(v1::VolumeReport { id, size_bytes, marked, ..v1::VolumeReport::default() });
        }
        Ok(report)
    }

    fn cloning(&self) -> Option<&dyn Cloning> {
        Some(self)
    }

    fn directory(&self) -> Option<&FileDisks> {
        Some(self)
    }
}

/// Reflinks, which XFS, Btrfs and some NFS 4.2 servers have.
impl Cloning for FileDisks {
    fn is_available(&self) -> bool {
        let (Ok(mut from), Ok(to)) = (self.unnamed_file(), self.unnamed_file()) else { return false };
        from.write_all(&[1; 4096]).is_ok() && ioctl_ficlone(&to, &from).is_ok()
    }

    fn start(&self, from: &VolumeRef, to: &VolumeRef, size_mib: u64) -> Result<(), StorageError> {
        self.check_reserve()?;
        let origin = File::open(self.file(from)).map_err(failed("open", &self.file(from)))?;
        self.add(to, file_bytes(size_mib)?, |file| Ok(ioctl_ficlone(file, &origin)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cancel, storage::DiskStores};

    const DISK: Uuid = Uuid::from_u128(7);

    fn store() -> (tempfile::TempDir, DiskStores) {
        let folder = tempfile::tempdir().unwrap();
        let disks = DiskStores::new(&folder.path().join("storage")).unwrap();
        (folder, disks)
    }

    fn resize(disks: &DiskStores, disk: Uuid, size_mib: u64) -> Result<(), StorageError> {
        disks.resize(&disk.into(), size_mib, Task::new(&drop, &Cancel::default()))
    }

    #[test]
    fn create_may_come_twice_and_keeps_the_content() {
        use std::os::unix::fs::FileExt;
        let (_folder, disks) = store();
        disks.create(DISK, 64).unwrap();
        disks.of(DISK).unwrap().open_write().unwrap().file().write_all_at(b"kept", 0).unwrap();
        disks.create(DISK, 64).unwrap();
        let mut content = [0; 4];
        disks.of(DISK).unwrap().open_read().unwrap().read_exact_at(&mut content, 0).unwrap();
        assert_eq!(&content, b"kept");
        assert!(matches!(disks.create(DISK, 65), Err(StorageError::OtherSize { .. })));
    }

    #[test]
    fn a_disk_grows_and_shrinks_back_but_loses_no_data() {
        use std::os::unix::fs::FileExt;
        let (_folder, disks) = store();
        disks.create(DISK, 1).unwrap();
        disks.of(DISK).unwrap().open_write().unwrap().file().write_all_at(b"kept", MIB - 4).unwrap();
        for size_mib in [3, 3, 1, 2] {
            resize(&disks, DISK, size_mib).unwrap();
            assert_eq!(disks.own().list().unwrap().own[0].bytes, size_mib * MIB);
        }
        disks.of(DISK).unwrap().open_write().unwrap().file().write_all_at(&[0; 9], 2 * MIB - 9).unwrap();
        resize(&disks, DISK, 1).unwrap();
        let refused = resize(&disks, DISK, 0);
        assert!(matches!(refused, Err(StorageError::HoldsData { disk: DISK, size_mib: 0 })));
        assert!(matches!(resize(&disks, Uuid::from_u128(8), 1), Err(StorageError::NoDisk(_))));
        assert!(matches!(resize(&disks, DISK, u64::MAX), Err(StorageError::TooLarge { .. })));
    }

    #[test]
    fn disks_are_sparse() {
        let (_folder, disks) = store();
        disks.create(DISK, 1024).unwrap();
        let listing = disks.own().list().unwrap();
        let expected = DiskReport { disk: DISK, bytes: 1024 * MIB, used_bytes: 0 };
        assert_eq!(listing, Listing { own: vec![expected], unknown: vec![] });
    }

    #[test]
    fn remove_may_come_twice_and_takes_what_a_crash_left() {
        let (_folder, disks) = store();
        disks.create(DISK, 1).unwrap();
        fs::write(disks.own().path_new(DISK), b"half").unwrap();
        for _ in 0..2 {
            disks.of(DISK).unwrap().remove().unwrap();
            assert_eq!(fs::read_dir(&disks.own().folder).unwrap().count(), 0);
        }
        assert!(matches!(disks.of(DISK).unwrap().open_read(), Err(StorageError::NoDisk(DISK))));
    }

    #[test]
    fn a_crash_in_create_does_not_hinder_its_repeat() {
        let (_folder, disks) = store();
        fs::write(disks.own().path_new(DISK), b"half").unwrap();
        assert_eq!(disks.own().list().unwrap(), Listing { own: vec![], unknown: vec![] });
        disks.create(DISK, 1).unwrap();
        assert_eq!(disks.own().list().unwrap().own[0].bytes, MIB);
    }

    #[test]
    fn a_disk_that_is_there_is_not_absent_whatever_it_is() {
        let (_folder, disks) = store();
        disks.of(DISK).unwrap().check_absent().unwrap();
        disks.create(DISK, 1).unwrap();
        assert!(
            matches!(disks.of(DISK).unwrap().check_absent(), Err(StorageError::Exists { place, .. }) if place.ends_with("7.raw"))
        );
        disks.of(DISK).unwrap().remove().unwrap();
        std::os::unix::fs::symlink("/nowhere", disks.own().file(&DISK.into())).unwrap();
        assert!(matches!(disks.of(DISK).unwrap().check_absent(), Err(StorageError::File { .. })));
    }

    #[test]
    fn files_of_others_are_named() {
        let (_folder, disks) = store();
        for name in ["notes.txt", "x.raw", "00000000-0000-0000-0000-000000000007"] {
            fs::write(disks.own().folder.join(name), b"").unwrap();
        }
        let unknown = disks.own().list().unwrap().unknown;
        assert_eq!(unknown, ["00000000-0000-0000-0000-000000000007", "notes.txt", "x.raw"]);
    }

    #[test]
    fn sizes_beyond_a_file_are_refused() {
        let (_folder, disks) = store();
        for size_mib in [u64::MAX, 1 << 43] {
            assert!(matches!(disks.create(DISK, size_mib), Err(StorageError::TooLarge { .. })));
        }
    }
}
