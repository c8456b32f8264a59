//! Presents generations as read-only files: `disks/sda/GIB/SEGMENT`, or `disks/OWNER/sda/GIB/SEGMENT` in a shared snapshot.
//!
//! All times are constant. A segment's name changes with its content, so restic skips exactly the unchanged ones.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    path::Path,
    sync::{Arc, Mutex},
    time::{Duration, Instant, UNIX_EPOCH},
};

use fuser::{
    BackgroundSession, Config, Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation,
    INodeNo, LockOwner, MountOption, OpenFlags, ReplyAttr, ReplyData, ReplyDirectory, ReplyEntry, ReplyOpen,
    Request, Session,
};
use muster_core::model::Export;
use muster_host::{lock, make_private_dir};

use super::segments::{self, Disk, PER_DIRECTORY};
use crate::{
    backup::{BackupError, Result},
    disk_data::image::bytes_u64,
    restic::DISKS,
};

/// restic reads two files at a time.
const CACHED_SEGMENTS: usize = 8;
const TTL: Duration = Duration::from_secs(3600);

/// One run of restic.
#[derive(Default)]
pub(super) struct Round {
    /// So long after the first file, no other opens. restic then saves what it has, as a checkpoint.
    pub(super) length: Duration,
    pub(super) begun: Option<Instant>,
    pub(super) is_cut_short: bool,
    /// The members that have failed or were canceled, by their positions. No more of their files open.
    pub(super) failures: BTreeMap<usize, BackupError>,
}

impl Round {
    /// Whether every file could be read.
    pub(super) fn is_complete(&self) -> bool {
        !self.is_cut_short && self.failures.is_empty()
    }
}

/// The content of a snapshot.
pub(super) struct View {
    /// The directory's name and the disks of each member.
    pub(super) members: Vec<(String, Arc<[Disk]>)>,
    /// If not, the disks of the only member are at the top.
    pub(super) is_shared: bool,
}

struct Files {
    view: View,
    round: Arc<Mutex<Round>>,
    /// The segments that are being read, by inode.
    cache: Mutex<BTreeMap<u64, Vec<u8>>>,
}

/// The position of a member, and the index of one of its disks.
#[derive(Clone, Copy)]
struct DiskRef {
    member: usize,
    index: usize,
}

/// A file or directory, with its own number.
#[derive(Clone, Copy)]
enum Node {
    Root,
    Member(usize),
    Disk(DiskRef),
    Directory(DiskRef, u64),
    Segment(DiskRef, u64),
}

impl Node {
    fn inode(self) -> INodeNo {
        let (kind, disk, number): (u64, _, _) = match self {
            Node::Root => return INodeNo::ROOT,
            Node::Member(member) => (1, DiskRef { member, index: 0 }, 0),
            Node::Disk(disk) => (2, disk, 0),
            Node::Directory(disk, number) => (3, disk, number),
            Node::Segment(disk, number) => (4, disk, number),
        };
        INodeNo(number << 32 | bytes_u64(disk.member) << 16 | bytes_u64(disk.index) << 8 | kind << 1)
    }

    /// Decodes an inode. The kernel names only those that it was given.
    fn of(INodeNo(inode): INodeNo) -> Node {
        let [kind, index, low, high, ..] = inode.to_le_bytes();
        let disk = DiskRef { member: u16::from_le_bytes([low, high]).into(), index: index.into() };
        match kind >> 1 {
            0 => Node::Root,
            1 => Node::Member(disk.member),
            2 => Node::Disk(disk),
            3 => Node::Directory(disk, inode >> 32),
            _ => Node::Segment(disk, inode >> 32),
        }
    }
}

impl Files {
    fn disk(&self, disk: DiskRef) -> &Disk {
        &self.view.members[disk.member].1[disk.index]
    }

    /// Returns a directory's first entry with at least this number: its number, its name and itself.
    fn entry(&self, parent: Node, least: u64) -> Option<(u64, String, Node)> {
        let segment = |disk: DiskRef, from: u64| self.disk(disk).segments.range(from..).next();
        match parent {
            Node::Root if self.view.is_shared => {
                let member = usize::try_from(least).ok()?;
                Some((least, self.view.members.get(member)?.0.clone(), Node::Member(member)))
            }
            Node::Root => self.entry(Node::Member(0), least),
            Node::Member(member) => {
                let index =
                    usize::try_from(least).ok().filter(|it| *it < self.view.members[member].1.len())?;
                Some((least, Export::disk_name(index), Node::Disk(DiskRef { member, index })))
            }
            Node::Disk(disk) => {
                let number = segment(disk, least.checked_mul(PER_DIRECTORY)?)?.0 / PER_DIRECTORY;
                Some((number, format!("{number:06}"), Node::Directory(disk, number)))
            }
            Node::Directory(disk, directory) => {
                let (&number, (digest, _)) = segment(disk, least.max(directory * PER_DIRECTORY))?;
                (number / PER_DIRECTORY == directory)
                    .then(|| (number, segments::file_name(number, digest), Node::Segment(disk, number)))
            }
            Node::Segment(..) => None,
        }
    }

    fn find(&self, parent: Node, name: &str) -> Option<Node> {
        let found = match parent {
            Node::Root | Node::Member(_) => {
                (0..).map_while(|it| self.entry(parent, it)).find(|it| it.1 == name)
            }
            Node::Disk(_) | Node::Directory(..) => self.entry(parent, name.split('-').next()?.parse().ok()?),
            Node::Segment(..) => None,
        };
        found.filter(|it| it.1 == name).map(|it| it.2)
    }

    fn attributes(&self, node: Node) -> FileAttr {
        let (kind, perm, size) = match node {
            Node::Segment(disk, number) => {
                (FileType::RegularFile, 0o600, segments::length(number, self.disk(disk).bytes))
            }
            Node::Root | Node::Member(_) | Node::Disk(_) | Node::Directory(..) => {
                (FileType::Directory, 0o700, 0)
            }
        };
        let ([atime, mtime, ctime, crtime], [uid, gid, rdev, flags]) = ([UNIX_EPOCH; 4], [0; 4]);
        FileAttr {
            ino: node.inode(),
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
}

impl Filesystem for Files {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        match self.find(Node::of(parent), &name.to_string_lossy()) {
            Some(node) => reply.entry(&TTL, &self.attributes(node), Generation(0)),
            None => reply.error(Errno::ENOENT),
        }
    }

    fn getattr(&self, _: &Request, inode: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        reply.attr(&TTL, &self.attributes(Node::of(inode)));
    }

    fn readdir(&self, _: &Request, inode: INodeNo, _: FileHandle, mut next: u64, mut reply: ReplyDirectory) {
        while let Some((number, name, node)) = self.entry(Node::of(inode), next)
            && !reply.add(node.inode(), number + 1, self.attributes(node).kind, name)
        {
            next = number + 1;
        }
        reply.ok();
    }

    fn open(&self, _: &Request, inode: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        let mut round = lock(&self.round);
        if matches!(Node::of(inode), Node::Segment(disk, _) if round.failures.contains_key(&disk.member)) {
            return reply.error(Errno::EIO);
        }
        round.is_cut_short = round.begun.get_or_insert_with(Instant::now).elapsed() > round.length;
        match round.is_cut_short {
            true => reply.error(Errno::EBUSY),
            // Each byte is read once, so the page cache would only displace other data.
            false => reply.opened(FileHandle(0), FopenFlags::FOPEN_DIRECT_IO),
        }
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
        let Node::Segment(disk, number) = Node::of(inode) else { return reply.error(Errno::EISDIR) };
        if offset >= segments::length(number, self.disk(disk).bytes) {
            return reply.data(&[]);
        }
        let mut cache = lock(&self.cache);
        let data = match cache.remove(&inode.0).map_or_else(|| self.disk(disk).read(number), Ok) {
            Ok(data) => data,
            Err(error) => {
                lock(&self.round).failures.entry(disk.member).or_insert(error);
                return reply.error(Errno::EIO);
            }
        };
        let within = |at: u64| usize::try_from(at).unwrap_or(usize::MAX).min(data.len());
        let end = within(offset + u64::from(size));
        reply.data(&data[within(offset)..end]);
        if end < data.len() && cache.len() < CACHED_SEGMENTS {
            cache.insert(inode.0, data);
        }
    }
}

/// Mounts the disks in a directory, until the result is dropped. Only the daemon's user can read them.
pub(super) fn mount(directory: &Path, view: View, round: Arc<Mutex<Round>>) -> Result<BackgroundSession> {
    let (path, mut config) = (directory.join(DISKS), Config::default());
    make_private_dir(&path)?;
    config.mount_options = vec![MountOption::RO, MountOption::FSName("muster-backup".to_owned())];
    let session = Session::new(Files { view, round, cache: Mutex::default() }, &path, &config);
    session.and_then(Session::spawn).map_err(|error| {
        BackupError::Refused(format!(
            "an upload needs /dev/fuse, and without root also fuse3: cannot mount: {error}"
        ))
    })
}
