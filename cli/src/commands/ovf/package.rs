//! The files of a package: the members of an OVA, which is read in place, or the regular files beside a descriptor.

use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
    sync::Arc,
};

use muster_client::digest_check::DigestCheck;
use muster_core::ovf::{DESCRIPTOR_BYTES_MAX, FileName, Manifest};
use muster_host::{
    UserFile, error_chain,
    read_at::ReadAt,
    tar::{self, Ending, Member},
};
use muster_proto::v1::{FileChunk, OvfDiskFile};
use percent_encoding::percent_decode_str;
use rustix::{
    fs::{Mode, OFlags},
    io::Errno,
};

use super::content::Content;
use crate::output::note;

const COMPRESSIONS: [(&[u8], &str); 5] = [
    (b"\x1f\x8b", "gzip"),
    (b"\xfd7zXZ", "xz"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"BZh", "bzip2"),
    (b"PK\x03\x04", "zip"),
];

/// The starts of VMDK and qcow2 files. The node finds any part that their tables name and that is cut off.
const SELF_CHECKING: [&[u8]; 2] = [b"KDMV", b"QFI\xfb"];
const VHD: &[u8] = b"conectix";

enum Files {
    Directory(PathBuf),
    /// The members are named relative to the descriptor.
    Archive(Arc<File>, Vec<Member>),
}

pub(super) struct Package {
    files: Files,
    pub(super) descriptor: Vec<u8>,
    manifest: Option<Manifest>,
}

/// Opens a regular file, without waiting for the writer of a FIFO, and returns its length too.
fn open_regular(path: &Path, flags: OFlags) -> io::Result<(Arc<File>, u64)> {
    let file = match rustix::fs::open(path, flags | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty()) {
        Err(Errno::LOOP) => {
            return Err(io::Error::other("it is a symbolic link, which could lead out of the package"));
        }
        opened => File::from(opened?),
    };
    let metadata = file.metadata()?;
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    Ok((Arc::new(file), metadata.len()))
}

fn read_text(mut content: Content) -> Result<Vec<u8>, String> {
    let (name, mut bytes) = (content.member.name.clone(), Vec::new());
    if !usize::try_from(content.member.bytes).is_ok_and(|length| length <= DESCRIPTOR_BYTES_MAX) {
        return Err(format!(
            "{name:?} has more than the {DESCRIPTOR_BYTES_MAX} bytes of a descriptor or manifest; for a bare disk, use gnt-os add"
        ));
    }
    content.read_to_end(&mut bytes).map_err(|error| format!("cannot read {name:?}: {error}"))?;
    Ok(bytes)
}

fn base_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

impl Files {
    /// Lists an archive, and finds its descriptor.
    fn of_archive(file: Arc<File>, length: u64) -> Result<(Self, Content), String> {
        let all = tar::members(&*file, length, u64::MAX, Ending::Any).map_err(|error| error_chain(&error))?;
        // The tar of macOS adds a hidden file with the attributes of each member.
        let is_descriptor = |it: &&Member| {
            it.name.to_ascii_lowercase().ends_with(".ovf") && !base_name(&it.name).starts_with('.')
        };
        let descriptor = match Vec::from_iter(all.iter().filter(is_descriptor))[..] {
            [] => return Err("the archive has no .ovf file; for a bare disk, use gnt-os add".to_owned()),
            [only] => only.clone(),
            [one, other, ..] => {
                return Err(format!(
                    "the archive has several descriptors: {:?} and {:?}",
                    one.name, other.name
                ));
            }
        };
        let name = base_name(&descriptor.name).to_owned();
        let directory = descriptor.name.strip_suffix(&name).unwrap_or_default().trim_start_matches("./");
        let relative = |it: Member| {
            Some(Member { name: it.name.trim_start_matches("./").strip_prefix(directory)?.to_owned(), ..it })
        };
        let files = Files::Archive(file.clone(), all.into_iter().filter_map(relative).collect());
        Ok((files, Content::of_member(file, Member { name, ..descriptor })))
    }

    fn find(&self, name: &FileName) -> Result<Option<Content>, String> {
        let name = name.as_str();
        match self {
            Files::Directory(directory) => match open_regular(&directory.join(name), OFlags::NOFOLLOW) {
                Ok((file, length)) => Ok(Some(Content::of_file(file, name, length))),
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
                Err(error) => Err(format!("cannot open {name:?}: {error}")),
            },
            Files::Archive(file, members) => {
                match Vec::from_iter(members.iter().filter(|it| it.name == name))[..] {
                    [] => Ok(None),
                    [only] => Ok(Some(Content::of_member(file.clone(), only.clone()))),
                    _ => Err(format!("the archive has {name:?} more than once")),
                }
            }
        }
    }

    /// Finds the manifest or the certificate. In a directory, which may hold other packages, it must have the descriptor's name.
    fn companion(&self, descriptor: &str, extension: &str) -> Result<Option<Content>, String> {
        let stem = descriptor.rsplit_once('.').map_or(descriptor, |(stem, _)| stem);
        let mut names = vec![format!("{stem}{extension}"), format!("{stem}{}", extension.to_uppercase())];
        if let Files::Archive(_, members) = self {
            names.extend(
                members
                    .iter()
                    .map(|it| it.name.clone())
                    .filter(|name| name.to_lowercase().ends_with(extension)),
            );
        }
        names.iter().find_map(|name| self.find(&FileName::parse(name).ok()?).transpose()).transpose()
    }
}

impl Package {
    /// Opens a package, and verifies its descriptor.
    pub(super) fn open(path: &Path) -> Result<Self, String> {
        let (file, length) = open_regular(path, OFlags::RDONLY).map_err(|error| error.to_string())?;
        let head = file.bytes_at(0, length.min(512)).map_err(|error| error.to_string())?;
        let (files, content) = if tar::has_valid_checksum(&head) {
            Files::of_archive(file, length)?
        } else if let Some((_, name)) = COMPRESSIONS.iter().find(|(magic, _)| head.starts_with(magic)) {
            return Err(format!("it is compressed with {name}: unpack it first"));
        } else {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            (Files::Directory(path.with_file_name("")), Content::of_file(file, &name, length))
        };
        let name = content.member.name.clone();
        let manifest = files.companion(&name, ".mf")?.map(|content| {
            let file = UserFile::decode(Path::new("the manifest"), read_text(content)?)
                .map_err(|error| error_chain(&error))?;
            Manifest::parse(file.text()).map_err(|error| error.to_string())
        });
        if files.companion(&name, ".cert")?.is_some() {
            note("warning: the package has a signature, which is not verified");
        }
        let package = Package { files, descriptor: read_text(content)?, manifest: manifest.transpose()? };
        if let Some(mut check) = package.check_of(&name, &name) {
            check.update(&FileChunk { zeros: 0, data: package.descriptor.clone() });
            check.finish().map_err(|why| {
                format!("{name:?}: {why}; if you have edited it, delete its line from the manifest")
            })?;
        }
        Ok(package)
    }

    /// Finds a file's digest by its name, or by the descriptor's spelling of that.
    fn check_of(&self, name: &str, spelling: &str) -> Option<DigestCheck> {
        let manifest = self.manifest.as_ref()?;
        let digest = manifest.digest(name).or(manifest.digest(spelling));
        if digest.is_none() {
            note(&format!("warning: the manifest has no digest for {name:?}"));
        }
        digest.map(|it| DigestCheck::new(it.algorithm, &it.hex))
    }

    /// Opens the file of a disk.
    pub(super) fn disk(&self, wanted: &OvfDiskFile) -> Result<(Content, Option<DigestCheck>), String> {
        let find = |name: &str| self.files.find(&FileName::parse(name).map_err(|error| error.to_string())?);
        let name = &wanted.name;
        let content = match find(name)? {
            Some(content) => content,
            None => find(&percent_decode_str(name).decode_utf8_lossy())?
                .ok_or_else(|| format!("the package lacks {name:?}, the file of disk {}", wanted.disk))?,
        };
        let (check, found) = (self.check_of(&content.member.name, name), content.member.bytes);
        let magic = content.magic().map_err(|error| format!("cannot read {name:?}: {error}"))?;
        if magic == VHD {
            return Err(format!(
                "{name:?} is a VHD disk: convert it with qemu-img convert -O qcow2, under the same name"
            ));
        }
        // Descriptors that were made from a template state wrong lengths, so a digest has the last word. govc states the
        // capacity if the host has told it no length, and oVirt what the disk takes on its storage.
        if let Some(stated) = wanted.file_bytes.filter(|stated| check.is_none() && found < *stated) {
            let difference = format!("{name:?} has {found} bytes, but the descriptor states {stated}");
            if !SELF_CHECKING.iter().any(|start| magic.starts_with(start)) {
                return Err(format!("{difference}: get a complete copy"));
            }
            note(&format!("warning: {difference}; the node will check that it is complete"));
        }
        Ok((content, check))
    }
}
