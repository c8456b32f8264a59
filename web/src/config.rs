//! The configuration file, `web.toml`.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

use muster_host::{UserFile, UserFileError};
use serde::Deserialize;

const FILE: &str = "/etc/muster/web.toml";
/// The port at which tools look for Ganeti's remote API.
const PORT: u16 = 5080;

/// The settings in `web.toml`.
#[derive(Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Config {
    pub(crate) listen: SocketAddr,
    /// Names, passwords and what each may do.
    pub(crate) users: PathBuf,
    /// Where the certificate is that clients are shown.
    pub(crate) state_dir: PathBuf,
    /// Whether anybody may read without a password, as Ganeti lets them.
    pub(crate) open_reads: bool,
    pub(crate) log: Option<PathBuf>,
    /// Where the master is, and what it knows this program by, when it is not on this host.
    pub(crate) master: Option<String>,
    pub(crate) cert: Option<PathBuf>,
    pub(crate) key: Option<PathBuf>,
    pub(crate) ca: Option<PathBuf>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            listen: (Ipv4Addr::LOCALHOST, PORT).into(),
            users: "/etc/muster/web-users".into(),
            state_dir: "/var/lib/muster-web".into(),
            open_reads: false,
            log: None,
            master: None,
            cert: None,
            key: None,
            ca: None,
        }
    }
}

impl Config {
    /// Reads the file that was named, which must exist, or the usual one, which need not.
    pub(crate) fn load(named: Option<&Path>) -> Result<Self, UserFileError> {
        UserFile::read_config(named, Path::new(FILE))?.toml()
    }
}
