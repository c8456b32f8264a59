//! Presents the disks of a backup as read-only files named `0`, `1` and so on. Every byte is checked against its checksum.

use std::{
    collections::VecDeque,
    ffi::OsStr,
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use fuser::{
    BackgroundSession, Config, Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation,
    INodeNo, LockOwner, MountOption, OpenFlags, ReplyAttr, ReplyData, ReplyEntry, ReplyOpen, Request,
    Session, SessionACL,
};
use muster_core::names::GenerationName;
use muster_host::{error_chain, lock, make_private_dir};

use crate::{
    backup::{
        BackupError, Result,
        directory::Directory,
        offsite::{
            mounted::MountedDisk,
            segments::{self, SEGMENT},
        },
    },
    disk_data::image::bytes_u64,
};

const CACHED_SEGMENTS: usize = 32;
const TTL: Duration = Duration::from_secs(3600);
/// The inode of the first disk.
const FIRST: u64 = 2;

pub(super) enum Source {
    Local { disk: Box<segments::Disk>, directory: Directory, name: GenerationName },
    Remote(MountedDisk),
}

impl Source {
    fn bytes(&self) -> u64 {
        match self {
            Source::Local { disk, .. } => disk.bytes,
            Source::Remote(disk) => disk.bytes,
        }
    }

    /// Reads a segment; `None` for a hole.
    fn read(&self, number: u64) -> Result<Option<Vec<u8>>> {
        match self {
            Source::Local { disk, .. } if !disk.segments.contains_key(&number) => Ok(None),
            Source::Local { disk, directory, name } => {
                disk.read(number).map(Some).map_err(|error| directory.blame(name, error))
            }
            Source::Remote(disk) => disk.read(number),
        }
    }
}

/// What has become of the reads.
#[derive(Default)]
pub(super) struct Reads {
    pub(super) count: AtomicU64,
    /// The first error. A file system may conceal it, for example by skipping its journal.
    pub(super) error: Mutex<Option<String>>,
}

/// A segment by its inode and its number.
type Cached = ((u64, u64), Vec<u8>);

struct Files {
    sources: Vec<Source>,
    uid: u32,
    reads: Arc<Reads>,
    /// The most recently used comes last.
    cache: Mutex<VecDeque<Cached>>,
}

impl Files {
    fn source(&self, INodeNo(inode): INodeNo) -> Option<&Source> {
        self.sources.get(usize::try_from(inode.checked_sub(FIRST)?).ok()?)
    }

    fn attributes(&self, ino: INodeNo) -> FileAttr {
        let (kind, perm, size) = self
            .source(ino)
            .map_or((FileType::Directory, 0o500, 0), |it| (FileType::RegularFile, 0o400, it.bytes()));
        let ([atime, mtime, ctime, crtime], [gid, rdev, flags], uid) = ([UNIX_EPOCH; 4], [0; 3], self.uid);
        FileAttr {
            ino,
            size,
            blocks: size / 512,
            atime,
            mtime,
            ctime,
            crtime,
            kind,
            perm,
            nlink: 1,
            uid,
            gid,
            rdev,
            blksize: 4096,
            flags,
        }
    }

    fn read_range(&self, inode: INodeNo, source: &Source, mut offset: u64, end: u64) -> Result<Vec<u8>> {
        let (mut data, mut cache) = (Vec::new(), lock(&self.cache));
        while offset < end {
            let (key, within) = ((inode.0, offset / SEGMENT), offset % SEGMENT);
            let length = (SEGMENT - within).min(end - offset);
            let [within, count] =
                [within, length].map(|it| usize::try_from(it).expect("a segment has 4 MiB"));
            let cached = cache.iter().position(|it| it.0 == key).and_then(|index| cache.remove(index));
            match cached.map_or_else(|| source.read(key.1), |it| Ok(Some(it.1)))? {
                Some(segment) => {
                    data.extend(&segment[within..within + count]);
                    cache.push_back((key, segment));
                }
                None => data.resize(data.len() + count, 0),
            }
            if cache.len() > CACHED_SEGMENTS {
                cache.pop_front();
            }
            offset += length;
        }
        Ok(data)
    }
}

impl Filesystem for Files {
    fn lookup(&self, _: &Request, _: INodeNo, name: &OsStr, reply: ReplyEntry) {
        match name
            .to_string_lossy()
            .parse::<u64>()
            .ok()
            .filter(|index| *index < bytes_u64(self.sources.len()))
        {
            Some(index) => reply.entry(&TTL, &self.attributes(INodeNo(FIRST + index)), Generation(0)),
            None => reply.error(Errno::ENOENT),
        }
    }

    fn getattr(&self, _: &Request, inode: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        reply.attr(&TTL, &self.attributes(inode));
    }

    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        // The appliance has a page cache of its own.
        reply.opened(FileHandle(0), FopenFlags::FOPEN_DIRECT_IO);
    }

    fn read(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let Some(source) = self.source(inode) else { return reply.error(Errno::EISDIR) };
        self.reads.count.fetch_add(1, Ordering::Relaxed);
        match self.read_range(inode, source, offset, source.bytes().min(offset.saturating_add(size.into()))) {
            Ok(data) => reply.data(&data),
            Err(error) => {
                lock(&self.reads.error).get_or_insert_with(|| error_chain(&error));
                reply.error(Errno::EIO);
            }
        }
    }
}

/// Mounts the disks until the result is dropped. Only `user` can read them, or else the daemon's user.
pub(super) fn mount(
    path: &Path,
    sources: Vec<Source>,
    user: Option<u32>,
    reads: Arc<Reads>,
) -> Result<BackgroundSession> {
    make_private_dir(path)?;
    let mut config = Config::default();
    config.mount_options = vec![
        MountOption::RO,
        MountOption::DefaultPermissions,
        MountOption::FSName("muster-files".to_owned()),
    ];
    if user.is_some() {
        config.acl = SessionACL::All;
    }
    let uid = user.unwrap_or_else(|| rustix::process::geteuid().as_raw());
    let session = Session::new(Files { sources, uid, reads, cache: Mutex::default() }, path, &config);
    session.and_then(Session::spawn).map_err(|error| {
        BackupError::Refused(format!(
            "it needs /dev/fuse, and without root also fuse3: cannot mount: {error}"
        ))
    })
}
