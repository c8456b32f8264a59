//! The mount table, `/proc/self/mountinfo`.

use std::{
    ffi::OsString,
    fs, io,
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
};

pub use procfs_core::process::MountInfo;

/// Reads this process's mounts, in the order in which they were made.
///
/// # Errors
/// When the table cannot be read.
pub fn read() -> io::Result<Vec<MountInfo>> {
    Ok(parse(&fs::read("/proc/self/mountinfo")?))
}

/// Parses a mount table, and decodes its mount points. A line that cannot be parsed does not hide the others.
pub fn parse(table: &[u8]) -> Vec<MountInfo> {
    let mut mounts = Vec::new();
    for line in table.split(|byte| *byte == b'\n') {
        if let Ok(mut mount) = MountInfo::from_line(&as_text(line)) {
            mount.mount_point = unescape(&mount.mount_point);
            mounts.push(mount);
        }
    }
    mounts
}

/// Escapes the bytes that are not UTF-8 as the kernel escapes blanks, because the library parses only text.
fn as_text(line: &[u8]) -> String {
    let mut text = String::new();
    for chunk in line.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|byte| format!("\\{byte:03o}")));
    }
    text
}

/// Decodes the kernel's octal escapes, such as `\040` for a space, which the library leaves in place.
fn unescape(path: &Path) -> PathBuf {
    let text = path.to_string_lossy();
    let mut parts = text.split('\\');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let escape =
            part.split_at_checked(3).and_then(|(code, rest)| Some((u8::from_str_radix(code, 8).ok()?, rest)));
        let (byte, rest) = escape.unwrap_or((b'\\', part));
        bytes.push(byte);
        bytes.extend(rest.as_bytes());
    }
    OsString::from_vec(bytes).into()
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStrExt;

    use super::*;

    #[test]
    fn mounts_are_read_with_blanks_in_their_names() {
        let table =
            b"damaged\n36 35 98:0 /mnt1 /srv/two\\040words\xff rw,noatime master:1 - ext3 /dev/root rw\n";
        let [mount] = &parse(table)[..] else { panic!("one line is valid") };
        assert_eq!(
            (mount.mnt_id, mount.mount_point.as_os_str().as_bytes()),
            (36, &b"/srv/two words\xff"[..])
        );
        assert_eq!(unescape(Path::new("a\\134b\\")), Path::new("a\\b\\"));
        assert!(read().unwrap().iter().any(|mount| mount.fs_type == "proc"));
    }
}
