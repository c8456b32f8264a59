//! Builds a Ceph configuration that holds exactly one user's key. A guest cannot read the node's files, and a key must not
//! be on a command line.

use std::{fs, path::Path};

use muster_host::{decode_text, failed, read_if_there};

use crate::storage::StorageError;

/// The places where Ceph looks for a key by default.
const KEYRINGS: &str = "/etc/ceph/$cluster.$name.keyring,/etc/ceph/$cluster.keyring,/etc/ceph/keyring";
/// The options that name or hold keys, or files that a guest cannot create.
const DROPPED: [&str; 5] = ["key", "keyfile", "keyring", "log_file", "admin_socket"];

/// Lists the options of a configuration or a keyring as section, name and value. Values keep their quotes and comments.
fn options(text: &str) -> Vec<[String; 3]> {
    let (mut section, mut all) = ("global".to_owned(), Vec::new());
    for line in text.replace("\\\n", "").lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])) {
        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            section = name.trim().to_owned();
        } else if let Some((name, value)) = line.split_once('=') {
            let name =
                Vec::from_iter(name.split([' ', '\t', '-', '_']).filter(|word| !word.is_empty())).join("_");
            all.push([section.clone(), name, value.trim().to_owned()]);
        }
    }
    all
}

/// Returns the value that an option has for a client.
fn lookup(text: &str, user: &str, option: &str) -> Option<String> {
    let all = options(text);
    let of = |wanted: &&str| all.iter().rfind(|[section, name, _]| section == wanted && name == option);
    let [.., value] = [&format!("client.{user}"), "client", "global"].iter().find_map(of)?;
    Some(value.split(['#', ';']).next()?.trim().trim_matches('"').to_owned())
}

/// Returns the site's configuration without its keys, and with `own` options for one user.
pub fn private_ceph_conf(site: &str, user: &str, own: &[(&str, &str)]) -> String {
    let mut all = options(site);
    all.retain(|[_, name, _]| {
        !DROPPED.contains(&name.as_str()) && own.iter().all(|(option, _)| option != name)
    });
    // The sections of daemons and of other clients may hold other secrets.
    let client = format!("client.{user}");
    all.retain(|[section, name, _]| {
        ["global", "client", &client].contains(&section.as_str()) || name == "mon_addr"
    });
    all.extend(own.iter().map(|(name, value)| [client.as_str(), name, value].map(str::to_owned)));
    all.sort_by(|[one, ..], [other, ..]| one.cmp(other));
    let section = |options: &[[String; 3]]| {
        options.iter().fold(format!("[{}]\n", options[0][0]), |text, [_, name, value]| {
            format!("{text}{name} = {value}\n")
        })
    };
    all.chunk_by(|[one, ..], [other, ..]| one == other).map(section).collect()
}

/// A Ceph user with its key.
pub(super) struct Identity {
    pub(super) user: String,
    /// `None` if the cluster does without authentication.
    pub(super) key: Option<String>,
    site: String,
}

impl Identity {
    /// Reads the configuration, and the key from `keyring` or from where Ceph would.
    pub(super) fn load(conf: &str, user: &str, keyring: Option<&str>) -> Result<Self, StorageError> {
        let site = fs::read(conf).map_err(failed("read", Path::new(conf)))?;
        let site = decode_text(&site).into_owned();
        let user = user.trim_start_matches("client.").to_owned();
        if lookup(&site, &user, "auth_client_required").is_some_and(|it| it == "none") {
            return Ok(Identity { user, key: None, site });
        }
        let files = keyring
            .map(str::to_owned)
            .or_else(|| lookup(&site, &user, "keyfile"))
            .or_else(|| lookup(&site, &user, "keyring"));
        let cluster = Path::new(conf).file_stem().unwrap_or_default().to_string_lossy();
        let files = files
            .as_deref()
            .unwrap_or(KEYRINGS)
            .replace("$cluster", &cluster)
            .replace("$name", "client.$id")
            .replace("$type", "client")
            .replace("$id", &user);
        let mut keys = Vec::from_iter(lookup(&site, &user, "key").filter(|_| keyring.is_none()));
        for file in files.split(',') {
            let bytes = read_if_there(Path::new(file.trim()))?.unwrap_or_default();
            let text = decode_text(&bytes);
            keys.push(lookup(&text, &user, "key").unwrap_or_else(|| text.trim().to_owned()));
        }
        // Ceph prints a key that it cannot decode.
        let is_key = |key: &String| {
            key.len() >= 40
                && key.len().is_multiple_of(4)
                && key.bytes().all(|it| it.is_ascii_alphanumeric() || b"+/=".contains(&it))
        };
        match keys.into_iter().find(is_key) {
            Some(key) => Ok(Identity { user, key: Some(key), site }),
            None => Err(StorageError::Refused(format!(
                "there is no valid key of client.{user} in {files}: check the pool's parameters user and keyring"
            ))),
        }
    }

    /// Returns the user's configuration, with further options.
    pub(super) fn conf(&self, more: &[(&str, &str)]) -> String {
        let key = self.key.iter().map(|key| ("key", key.as_str()));
        let own = Vec::from_iter(key.chain([("keyring", "/dev/null")]).chain(more.iter().copied()));
        private_ceph_conf(&self.site, &self.user, &own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guests_configuration_has_no_other_secret() {
        let site = "[global]\r\n mon host = a,\\\nb # two\r\nkeyring=/k\n[client.admin]\nkey = ADMIN\n[client.rgw]\nrgw password = X\n\
            [client.guest]\nrbd-cache = false\nkey = OLD\n; key = OLDER\n";
        let expected = "[client.guest]\nrbd_cache = false\nkey = NEW\n[global]\nmon_host = a,b # two\n";
        assert_eq!(private_ceph_conf(site, "guest", &[("key", "NEW")]), expected);
        assert_eq!(lookup(site, "guest", "mon_host").unwrap(), "a,b");
    }

    #[test]
    fn files_may_have_a_byte_order_mark_and_latin_1_comments() {
        let folder = tempfile::tempdir().unwrap();
        let conf = folder.path().join("ceph.conf");
        let keyring = folder.path().join("key");
        let key = "A".repeat(40);
        fs::write(&conf, b"\xef\xbb\xbf[client]\r\n# M\xfcller\r\nmon host = a\r\n").unwrap();
        fs::write(&keyring, format!("\u{feff}{key}\r\n")).unwrap();
        let identity = Identity::load(conf.to_str().unwrap(), "guest", keyring.to_str()).unwrap();
        assert_eq!(identity.key, Some(key));
        assert!(identity.conf(&[]).starts_with("[client]\nmon_host = a\n"));
    }
}
