//! The mount table, in which users choose the names of directories and NFS servers.

use std::path::Path;

use muster_noded::parse_nfs_mount;

pub(crate) fn read(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let (path, table) = text.split_once('\n').unwrap_or_default();
    if let Some(mount) = parse_nfs_mount(table.as_bytes(), Path::new(path)) {
        assert!(table.contains(&format!("vers={}", mount.version)), "the version is one of the options");
        assert!(mount.local_locks.is_none_or(|option| table.contains(&option)));
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let table = "22 1 8:1 / / rw shared:1 - ext4 /dev/sda1 rw\n\
        30 22 0:40 / /mnt/v4 rw shared:9 - nfs4 srv:/a rw,vers=4.2,hard,local_lock=none\n\
        32 22 0:42 / /mnt/no\\040lock rw - nfs srv:/c rw,vers=3,nolock,local_lock=all\n";
    ["/mnt/v4/muster", "/mnt/no lock", "/srv"].map(|path| format!("{path}\n{table}").into_bytes()).to_vec()
}
