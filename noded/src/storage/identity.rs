//! Identifies the storage behind a local pool, so that the master notices if several nodes see the same.
//!
//! A host that was cloned from another has equal names and UUIDs, but storage of its own. So an identity has something that a
//! copy does not keep.

use std::{fs, io::Write, os::unix::fs::MetadataExt, path::Path};

use uuid::Uuid;

/// The file that identifies a directory on a file system which several hosts can mount.
pub(crate) const IDENTITY_FILE: &str = ".muster-storage-id";
/// Set for the daemons of tests whose nodes keep a local pool in one place.
const IGNORE_SHARING: &str = "MUSTER_IGNORE_SHARED_POOLS";
/// The values of `f_type` in statfs(2) for NFS, three kinds of SMB, CephFS, FUSE, 9P, GFS2, OCFS2, Lustre and GPFS.
const SHARED_FILE_SYSTEMS: [u32; 11] = [
    0x6969,
    0x517b,
    0xfe53_4d42,
    0xff53_4d42,
    0x00c3_6400,
    0x6573_5546,
    0x0102_1997,
    0x0116_1970,
    0x7461_636f,
    0x0bd0_0bd0,
    0x4750_4653,
];

fn is_ignored() -> bool {
    std::env::var_os(IGNORE_SHARING).is_some()
}

fn digest(text: &[u8]) -> String {
    Uuid::new_v5(&Uuid::nil(), text).to_string()
}

/// Creates the file, unless another node is faster. It is complete once it has its name.
fn create_file(directory: &Path) -> Option<()> {
    let mut file = tempfile::Builder::new().prefix(IDENTITY_FILE).tempfile_in(directory).ok()?;
    writeln!(file, "{}", Uuid::new_v4()).and_then(|()| file.as_file().sync_all()).ok()?;
    file.persist_noclobber(directory.join(IDENTITY_FILE)).ok().map(drop)
}

/// Identifies a directory by the file in it. On a local file system, nothing is written: only this kernel can reach it.
pub(super) fn of_directory(directory: &Path) -> Option<String> {
    if is_ignored() {
        return None;
    }
    // The server of a share has it on a local file system, and finds the file of its clients.
    let read = || fs::read(directory.join(IDENTITY_FILE)).ok().map(|content| digest(&content));
    if let Some(identity) = read() {
        return Some(identity);
    }
    let kind = rustix::fs::statfs(directory).ok()?.f_type;
    if u32::try_from(kind).is_ok_and(|kind| SHARED_FILE_SYSTEMS.contains(&kind)) {
        let _another_node_may_have_won = create_file(directory);
        return read();
    }
    let found = fs::metadata(directory).ok()?;
    Some(digest(format!("{} {} {}", muster_host::boot_id()?, found.dev(), found.ino()).as_bytes()))
}

/// Identifies a volume group by its UUID and its volumes, in which the groups of cloned hosts differ once they are used.
pub(super) fn of_volume_group<'a>(uuid: &'a str, volumes: impl Iterator<Item = &'a str>) -> Option<String> {
    let parts = Vec::from_iter(std::iter::once(uuid).chain(volumes));
    (!is_ignored()).then(|| digest(parts.join("/").as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_has_one_identity_by_every_path_and_the_file_decides() {
        let root = tempfile::tempdir().unwrap();
        let [one, other, link] = ["one", "other", "link"].map(|name| root.path().join(name));
        for directory in [&one, &other] {
            fs::create_dir(directory).unwrap();
        }
        std::os::unix::fs::symlink(&one, &link).unwrap();
        assert_eq!(of_directory(&one).unwrap(), of_directory(&link).unwrap());
        assert_ne!(of_directory(&one), of_directory(&other));

        // As two mounts of one share.
        create_file(&one).unwrap();
        let first = of_directory(&one);
        assert_eq!(create_file(&one), None);
        fs::copy(one.join(IDENTITY_FILE), other.join(IDENTITY_FILE)).unwrap();
        assert_eq!(of_directory(&other), first);
        assert_eq!(fs::read_dir(&one).unwrap().count(), 1);
    }

    #[test]
    fn the_used_volume_groups_of_cloned_hosts_differ() {
        let of = |uuid, volumes: &[&'static str]| of_volume_group(uuid, volumes.iter().copied()).unwrap();
        assert_eq!(of("a", &["root"]), of("a", &["root"]));
        assert_ne!(of("a", &["root"]), of("b", &["root"]));
        assert_ne!(of("a", &["root", "x.disk0"]), of("a", &["root", "y.disk0"]));
    }
}
