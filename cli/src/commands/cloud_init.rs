//! Reads the files that `--ssh-key`, `--default-ssh-key` and `--user-data` name. Errors never repeat their content.

use std::path::{Path, PathBuf};

use muster_core::cloud_init::{CloudInitChange, SSH_KEYS_MAX, SshKey, USER_DATA_BYTES_MAX, UserData};
use muster_host::{Line, UserFile, error_chain};

use crate::{
    args::{CloudInitFlags, DefaultKeyFlags},
    exit::Failure,
};

/// Room for the most keys of the largest size, in UTF-16, with comments.
const KEY_FILE_BYTES_MAX: u64 = 1 << 20;
const STDIN: &str = "-";

/// Builds the change that an instance's flags ask for.
pub(super) fn change(flags: &CloudInitFlags) -> Result<CloudInitChange, Failure> {
    refuse_repeated_stdin(flags.ssh_key.iter().chain(&flags.user_data))?;
    let user_data = flags
        .user_data
        .as_deref()
        .map(if flags.any_user_data { any_user_data } else { user_data })
        .transpose()?;
    Ok(CloudInitChange {
        enabled: (flags.cloud_init || flags.no_cloud_init).then_some(flags.cloud_init),
        ssh_keys: keys("--ssh-key", &flags.ssh_key)?.or_else(|| flags.no_ssh_keys.then(Vec::new)),
        user_data: user_data.or_else(|| flags.no_user_data.then(UserData::default)),
    })
}

/// Returns the cluster's new default keys, if the flags change them.
pub(super) fn default_keys(flags: &DefaultKeyFlags) -> Result<Option<Vec<SshKey>>, Failure> {
    refuse_repeated_stdin(flags.default_ssh_key.iter())?;
    Ok(keys("--default-ssh-key", &flags.default_ssh_key)?
        .or_else(|| flags.no_default_ssh_keys.then(Vec::new)))
}

fn refuse_repeated_stdin<'a>(paths: impl Iterator<Item = &'a PathBuf>) -> Result<(), Failure> {
    if paths.filter(|path| path.as_os_str() == STDIN).count() > 1 {
        return Err(Failure::Usage(
            "standard input can be read only once: specify - for one file".to_owned(),
        ));
    }
    Ok(())
}

/// Whether an argument is a file's content instead of its name, as after `--ssh-key "$(cat FILE)"`.
fn is_content(path: &Path) -> bool {
    let text = path.to_string_lossy();
    let looks_like_content = text.contains('\n')
        || text.starts_with('#')
        || text.contains("PRIVATE KEY")
        || text.contains(" AAAA");
    looks_like_content && !path.exists()
}

fn read(flag: &str, path: &Path, bytes_max: u64) -> Result<UserFile, Failure> {
    if is_content(path) {
        return Err(Failure::Usage(format!(
            "{flag}: expected the name of a file, not its content; specify - to read standard input"
        )));
    }
    UserFile::read_or_stdin(path, bytes_max)
        .map_err(|error| Failure::Usage(format!("{flag}: {}", error_chain(&error))))
}

/// Returns a file's name for an error.
fn name(path: &Path) -> String {
    if path.as_os_str() == STDIN { "standard input".to_owned() } else { path.display().to_string() }
}

/// Reads the keys of all files, without duplicates; `None` without files.
fn keys(flag: &str, paths: &[PathBuf]) -> Result<Option<Vec<SshKey>>, Failure> {
    let mut keys: Vec<SshKey> = Vec::new();
    for path in paths {
        let file = read(flag, path, KEY_FILE_BYTES_MAX)?;
        if file.lines().next().is_none() {
            return Err(Failure::Usage(format!("{flag}: {} contains no SSH public key", name(path))));
        }
        let add = |line: Line<'_>| {
            // A second key may also be in a trailing # comment.
            SshKey::check_single(line.whole()).map_err(|why| line.error(why))?;
            let key = SshKey::parse(line.content()?).map_err(|why| line.error(why))?;
            keys = SshKey::unique(keys.iter().chain([&key]));
            if keys.len() > SSH_KEYS_MAX {
                return Err(line.error(format_args!("too many SSH keys: the limit is {SSH_KEYS_MAX}")));
            }
            Ok(())
        };
        file.lines().try_for_each(add).map_err(|error| Failure::Usage(format!("{flag}: {error}")))?;
    }
    Ok((!paths.is_empty()).then_some(keys))
}

/// Reads user data that cloud-init recognises.
fn user_data(path: &Path) -> Result<UserData, Failure> {
    UserData::parse(any_user_data(path)?.expose()).map_err(|why| {
        Failure::Usage(format!(
            "--user-data: {}: {why}; if it is for another program, add --any-user-data",
            name(path)
        ))
    })
}

/// Reads user data in any format. It loses its byte order mark, its carriage returns and the blank lines at its start, any of which would
/// keep the guest from running a script.
fn any_user_data(path: &Path) -> Result<UserData, Failure> {
    let file = read("--user-data", path, u64::try_from(USER_DATA_BYTES_MAX).unwrap_or(u64::MAX))?;
    let invalid = |why: String| Failure::Usage(format!("--user-data: {}{why}", name(path)));
    let is_binary = |line: &str| line.contains(['\0', char::REPLACEMENT_CHARACTER]);
    if let Some(index) = file.text().lines().position(is_binary) {
        let advice = "save it as UTF-8, or decompress it";
        return Err(invalid(format!(", line {}: it is not UTF-8 text; {advice}", index + 1)));
    }
    match file.text().trim_start() {
        "" => Err(invalid(" is empty; use --no-user-data to remove an instance's user data".to_owned())),
        text => UserData::parse_unchecked(text).map_err(|why| invalid(format!(": {why}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the forms in which editors save a text.
    fn saved(text: &str) -> [Vec<u8>; 5] {
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let utf16 = |unit: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(unit).collect();
        let (little, big) = (utf16(u16::to_le_bytes), utf16(u16::to_be_bytes));
        [text.into(), format!("\n \n{text}").into(), windows.into(), little, big]
    }

    fn with_file<T>(bytes: &[u8], read: impl Fn(&Path) -> Result<T, Failure>) -> Result<T, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        read(file.path())
            .map_err(|failure| failure.to_string().replace(file.path().to_str().unwrap(), "FILE"))
    }

    fn keys_in(bytes: &[u8]) -> Result<Option<Vec<SshKey>>, String> {
        with_file(bytes, |path| keys("--ssh-key", &[path.to_owned()]))
    }

    #[test]
    fn files_read_the_same_however_they_were_saved() {
        let (one, two) = (SshKey::example(1), SshKey::example(2));
        for bytes in saved(&format!("# team\n{one} # laptop\n\n  {two}\t\n{one}")) {
            assert_eq!(keys_in(&bytes), Ok(Some(vec![one.clone(), two.clone()])));
        }
        let script = "#!/bin/sh\n\n  echo é # kept \n";
        for bytes in saved(script) {
            assert_eq!(with_file(&bytes, user_data).unwrap().expose(), script);
        }
    }

    #[test]
    fn key_errors_name_the_line_and_not_the_content() {
        let many: String = (0..33).map(|number| format!("{}\n", SshKey::example(number))).collect();
        for (text, expected) in [
            ("", "FILE contains no SSH public key"),
            ("# hunter2\n\n", "FILE contains no SSH public key"),
            (
                "-----BEGIN OPENSSH PRIVATE KEY-----\nhunter2\n",
                "FILE, line 1: not an SSH public key: it is a private",
            ),
            (&format!("{}\n\nhunter2\n", SshKey::example(1)), "FILE, line 3: not an SSH public key"),
            (
                &format!("\n{0}{0}\n", SshKey::example(1)),
                "FILE, line 2: not an SSH public key: the line has a second key",
            ),
            (
                &format!("{0} # laptop{0}\n", SshKey::example(1)),
                "FILE, line 1: not an SSH public key: the line has a second key",
            ),
            (&many, "FILE, line 33: too many SSH keys: the limit is 32"),
        ] {
            let error = keys_in(text.as_bytes()).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn user_data_errors_name_the_cause_and_not_the_content() {
        for (bytes, expected) in [
            (&b" \r\n"[..], "FILE is empty"),
            (b"password: hunter2", "FILE: invalid user data: cloud-init would ignore it"),
            (b"#cloud-config\npassword: hunter2\xfc\n", "FILE, line 2: it is not UTF-8 text"),
            (b"\x1f\x8b\x08\0hunter2", "decompress it"),
            (&b"#!hunter2".repeat(8000), "FILE is larger than the limit of 65536 bytes"),
        ] {
            let error = with_file(bytes, user_data).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        }
    }
}
