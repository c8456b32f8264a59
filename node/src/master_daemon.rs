//! Reads the identity that a master daemon on this host has recorded, which is reported to the cluster with this node's
//! state.

use std::path::Path;

use muster_host::{FormatError, MEMBER_FILE};
use muster_proto::{transport::Fingerprint, v1};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The content of `member.json`.
#[derive(Debug, Serialize, Deserialize)]
struct MemberFile {
    id: Uuid,
    key: Fingerprint,
    port: u16,
    /// Release 0.1.0 did not write it.
    release: Option<String>,
}

/// Reads what the master daemon has written in its directory. Blocks.
pub(crate) fn master_daemon(master_dir: &Path) -> Result<Option<v1::MasterDaemon>, FormatError> {
    let member = MEMBER_FILE.read(&master_dir.join("member.json"))?;
    Ok(member.map(|MemberFile { id, key, port, release }| v1::MasterDaemon {
        member: id.to_string(),
        key: key.to_string(),
        port: u32::from(port),
        version: release.unwrap_or_else(|| "0.1.0".to_owned()),
    }))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_master_daemon_is_known_by_its_file_and_damage_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let (member, key) = ("00000000-0000-0000-0000-0000000000aa", "ab".repeat(32));
        let whole = format!(r#"{{"id": "{member}", "key": "{key}", "port": 1810}}"#);
        assert_eq!(master_daemon(folder.path()).unwrap(), None);
        for (text, is_known) in [
            (whole.clone(), true),
            (whole.replace("ab", "xy"), false),
            (whole.replace("1810", "70000"), false),
            (whole.replace("-0000", ""), false),
            (String::new(), false),
        ] {
            fs::write(folder.path().join("member.json"), &text).unwrap();
            let expected = is_known.then(|| v1::MasterDaemon {
                member: member.to_owned(),
                key: key.clone(),
                port: 1810,
                version: "0.1.0".to_owned(),
            });
            assert_eq!(master_daemon(folder.path()).ok(), expected.map(Some), "{text}");
        }
    }
}
