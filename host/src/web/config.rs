//! The configuration file, `web.toml`.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

use serde::Deserialize;

use crate::{UserFile, UserFileError};

/// The file that is read when no other is named.
pub const CONFIG_FILE: &str = "/etc/muster/web.toml";
/// The port at which tools look for Ganeti's remote API.
const PORT: u16 = 5080;

/// The settings in `web.toml`.
#[derive(Debug, Clone, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct WebConfig {
    pub listen: SocketAddr,
    /// Names, passwords and what each may do.
    pub users: PathBuf,
    /// Where the certificate is that clients are shown.
    pub state_dir: PathBuf,
    /// Whether anybody may read without a password, as Ganeti lets them.
    pub open_reads: bool,
    /// Whether the remote API's jobs have Ganeti's opcode names, summaries and error codes.
    pub ganeti_opcodes: bool,
    pub log: Option<PathBuf>,
    /// The directories of noVNC and xterm.js. Either may be missing.
    pub novnc_dir: PathBuf,
    pub xterm_dir: PathBuf,
    /// The built manual, which may be missing too.
    pub manual_dir: PathBuf,
    /// Where the master is, and what it knows this program by, when it is not on this host.
    pub master: Option<String>,
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
    pub ca: Option<PathBuf>,
}

impl Default for WebConfig {
    fn default() -> Self {
        Self {
            listen: (Ipv4Addr::LOCALHOST, PORT).into(),
            users: "/etc/muster/web-users".into(),
            state_dir: "/var/lib/muster-web".into(),
            open_reads: false,
            ganeti_opcodes: false,
            log: None,
            novnc_dir: "/usr/share/novnc".into(),
            xterm_dir: "/usr/share/nodejs/xterm".into(),
            manual_dir: "/usr/share/doc/muster/html".into(),
            master: None,
            cert: None,
            key: None,
            ca: None,
        }
    }
}

impl WebConfig {
    /// Reads the file that was named, which must exist, or the usual one, which need not.
    pub fn load(named: Option<&Path>) -> Result<Self, UserFileError> {
        UserFile::read_config(named, Path::new(CONFIG_FILE))?.toml()
    }
}
