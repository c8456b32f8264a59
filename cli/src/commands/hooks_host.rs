//! The local node daemon's configuration: its hooks directory and the user that it runs as.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use muster_core::{
    hooks::{HOOKS_VERSION_FILE, HooksVersion},
    names::NodeName,
};

use muster_host::{UserFile, UserFileError, error_chain};

use crate::{args::HostFlags, exit::Failure};

/// Read where no file is named.
const CONFIG_FILE: &str = "/etc/muster/noded.toml";
/// Where hooks are unless the file says otherwise.
pub(super) const HOOKS_DIR: &str = "/etc/ganeti/hooks";
/// Where the daemon's state is unless the file says otherwise.
const STATE_DIR: &str = "/var/lib/muster";

/// Among the cluster's facts: the master node.
const MASTER_FILE: &str = "ssconf_master_node";

/// The node daemon of this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Host {
    pub(super) hooks_dir: PathBuf,
    state_dir: PathBuf,
    /// The node's name, where the file says it.
    pub(super) name: Option<NodeName>,
}

impl Host {
    /// Reads the file that was named, which must be there, or the default one, which need not.
    pub(super) fn load(flags: &HostFlags) -> Result<Self, Failure> {
        let file = UserFile::read_config(flags.config.as_deref(), Path::new(CONFIG_FILE));
        file.and_then(|file| Self::parse(&file)).map_err(|error| Failure::Usage(error_chain(&error)))
    }

    /// Looks at three keys; whether all of the file is right is the daemon's business.
    fn parse(file: &UserFile) -> Result<Self, UserFileError> {
        let table: toml::Table = file.toml()?;
        let path = |key: &str, default: &str| match table.get(key) {
            None => Ok(PathBuf::from(default)),
            Some(value) => value
                .as_str()
                .map(PathBuf::from)
                .ok_or_else(|| file.error_at_key(key, format!("{key} must be a string"))),
        };
        let name =
            table.get("name").and_then(toml::Value::as_str).and_then(|name| NodeName::parse(name).ok());
        Ok(Host { hooks_dir: path("hooks_dir", HOOKS_DIR)?, state_dir: path("state_dir", STATE_DIR)?, name })
    }

    /// The cluster's own hook set in use on this host, if there is one and it may be looked at.
    pub(super) fn hook_set(&self) -> Option<PathBuf> {
        let current = self.state_dir.join("node/hooks/current");
        current.is_dir().then_some(current)
    }

    /// Where scripts find the cluster's facts (`GANETI_DATA_DIR`).
    pub(super) fn data_dir(&self) -> PathBuf {
        self.state_dir.join("data")
    }

    /// Whether another node is the master, as this one was told last.
    pub(super) fn has_master_elsewhere(&self) -> bool {
        let master = fs::read_to_string(self.data_dir().join(MASTER_FILE)).unwrap_or_default();
        let own = self.name.as_ref().map(NodeName::as_str);
        !master.trim().is_empty() && own.is_some_and(|own| own != master.trim())
    }

    /// The cluster's version of the hook interface as this node was told last, and the file that says it.
    pub(super) fn hooks_version(&self) -> Option<(HooksVersion, PathBuf)> {
        let file = self.data_dir().join(HOOKS_VERSION_FILE);
        let text = fs::read_to_string(&file).ok()?;
        Some((HooksVersion::parse(text.trim())?, file))
    }

    /// The users that scripts may belong to: root, and the daemon's, which owns its state. Before there is one it is
    /// whoever asks.
    pub(super) fn owners(&self, daemon_user: Option<u32>) -> [u32; 2] {
        let owner = || fs::metadata(self.state_dir.join("node")).ok().map(|state| state.uid());
        let own = || rustix::process::geteuid().as_raw();
        [0, daemon_user.or_else(owner).unwrap_or_else(own)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Host, String> {
        Host::parse(&UserFile::decode(Path::new("noded.toml"), text.into()).unwrap())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn the_daemons_file_is_read_and_need_not_be_there() {
        assert_eq!(parse("").unwrap().hooks_dir, Path::new(HOOKS_DIR));
        let host = parse("name = \"node1\"\nhooks_dir = \"/h\"\nstate_dir = \"/s\"").unwrap();
        assert_eq!((host.hooks_dir.as_path(), host.state_dir.as_path()), (Path::new("/h"), Path::new("/s")));
        assert_eq!(host.name, NodeName::parse("node1").ok());
        assert!(parse("hooks_dir = 1").unwrap_err().contains("hooks_dir"));
        assert!(parse("hooks_dir").is_err());
        let flags = HostFlags { config: Some("/nonexistent/noded.toml".into()) };
        assert_eq!(Host::load(&flags).unwrap_err().code(), 2);
    }

    #[test]
    fn the_version_is_what_the_node_was_told() {
        let folder = tempfile::tempdir().unwrap();
        let host = Host { hooks_dir: "/h".into(), state_dir: folder.path().to_owned(), name: None };
        assert_eq!(host.hooks_version(), None);
        fs::create_dir(folder.path().join("data")).unwrap();
        let file = folder.path().join("data/ssconf_hooks_version");
        for (text, right) in [("2\n", Some(HooksVersion::V2)), ("1\n", Some(HooksVersion::V1)), ("", None)] {
            fs::write(&file, text).unwrap();
            assert_eq!(host.hooks_version(), right.map(|version| (version, file.clone())));
        }
    }

    #[test]
    fn the_master_is_known_where_the_node_was_told_of_it() {
        let folder = tempfile::tempdir().unwrap();
        let name = NodeName::parse("node1").ok();
        let host = Host { hooks_dir: "/h".into(), state_dir: folder.path().to_owned(), name };
        assert!(!host.has_master_elsewhere());
        fs::create_dir(folder.path().join("data")).unwrap();
        for (text, is_elsewhere) in [("node1\n", false), ("node2\n", true)] {
            fs::write(folder.path().join("data/ssconf_master_node"), text).unwrap();
            assert_eq!(host.has_master_elsewhere(), is_elsewhere);
        }
    }

    #[test]
    fn owners_are_root_and_the_daemons_user() {
        let host = Host { hooks_dir: "/h".into(), state_dir: "/nonexistent".into(), name: None };
        assert_eq!(host.owners(Some(7)), [0, 7]);
        assert_eq!(host.owners(None), [0, rustix::process::geteuid().as_raw()]);
    }
}
