//! The daemons' configuration file: the few settings that are needed before a cluster exists, and the host's paths.
//!
//! Each daemon has its own file with the same keys, and ignores those that it does not use. A key that no daemon knows is
//! rejected.

use std::{
    fs,
    net::{IpAddr, SocketAddr},
    num::NonZeroU32,
    ops::RangeInclusive,
    path::{Path, PathBuf},
};

use muster_core::names::{NameError, NodeName};
use serde::Deserialize;

use crate::{FileError, PciMap, UserFile, UserFileError, failed};

/// It leaves guests room to write while the trash gives way, and is below the 80 % at which a thin pool takes no new volumes.
const TRASH_LIMIT_PERCENT: u8 = 70;

/// The kernel's limit for a unix socket's path, the ending zero not counted.
pub const SOCKET_PATH_BYTES_MAX: usize = 107;
/// The name, in a node's directory, of the link to its data certificate.
pub const DATA_CERTIFICATES: &str = "data";
/// The directories below which Debian's Ganeti looks for OS definitions and ExtStorage providers.
const GANETI_DIRS: [&str; 4] =
    ["/srv/ganeti", "/usr/local/lib/ganeti", "/usr/lib/ganeti", "/usr/share/ganeti"];
/// The host's name as the kernel knows it.
const HOST_NAME_FILE: &str = "/proc/sys/kernel/hostname";

/// An error in loading a configuration.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The host's name can't be read.
    #[error(transparent)]
    Read(#[from] FileError),
    /// The file can't be read, or a line of it is wrong.
    #[error(transparent)]
    File(#[from] UserFileError),
    /// No name is given, and the host's own does not serve.
    #[error("cannot use the host name as this node's name; set `name` in {path}")]
    HostName {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        #[source]
        source: NameError,
    },
}

/// The file as it is written. One list of keys for all daemons.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    name: Option<String>,
    listen: Option<String>,
    advertise: Option<String>,
    state_dir: Option<String>,
    run_dir: Option<String>,
    hooks_dir: Option<String>,
    hooks_source: Option<String>,
    hooks_on_change: Option<bool>,
    allocator_dir: Option<String>,
    hook_output_days: Option<NonZeroU32>,
    hook_output_mib: Option<NonZeroU32>,
    storage_dir: Option<String>,
    shared_storage_dir: Option<String>,
    os_dir: Option<String>,
    os_search_path: Option<Vec<String>>,
    extstorage_dirs: Option<Vec<String>>,
    export_dir: Option<String>,
    tap_script: Option<String>,
    restic_program: Option<String>,
    guestfish_program: Option<String>,
    backup_reader_idle_s: Option<NonZeroU32>,
    replica_timeout_s: Option<NonZeroU32>,
    trash_limit_percent: Option<u8>,
    host_root: Option<String>,
    guest_uids: Option<String>,
    #[serde(default)]
    pci_devices: std::collections::BTreeMap<String, Vec<String>>,
    log: Option<String>,
}

/// The daemon that a configuration belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Daemon {
    /// The master daemon.
    Master,
    /// A node daemon.
    Node,
}

impl Daemon {
    /// The file that is read when no other is named; it need not exist.
    pub fn config_file(self) -> &'static Path {
        Path::new(match self {
            Daemon::Master => "/etc/muster/masterd.toml",
            Daemon::Node => "/etc/muster/noded.toml",
        })
    }

    fn listen(self) -> &'static str {
        match self {
            Daemon::Master => "0.0.0.0:1810",
            Daemon::Node => "0.0.0.0:1811",
        }
    }
}

/// A daemon's local settings, which are needed before a cluster exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// The file that it was read from.
    pub file: PathBuf,
    /// The name of the node on this host.
    pub name: NodeName,
    /// Where TLS connections are accepted once there is a cluster.
    pub listen: SocketAddr,
    /// The address by which other hosts reach this one, where it is not the one listened on.
    pub advertise: Option<IpAddr>,
    /// What must survive a restart.
    pub state_dir: PathBuf,
    /// Sockets.
    pub run_dir: PathBuf,
    /// The node's own hook directories.
    pub hooks_dir: PathBuf,
    /// The directory whose content `gnt-hooks sync` makes the cluster's own hook set.
    pub hooks_source: Option<PathBuf>,
    /// Whether that is done by itself when something in it has changed.
    pub hooks_on_change: bool,
    /// The site's allocator programs.
    pub allocator_dir: PathBuf,
    /// For how long the node keeps the output of scripts, if not for the default time (hook rule X4).
    pub hook_output_days: Option<NonZeroU32>,
    /// How much of it the node keeps, if not the default amount.
    pub hook_output_mib: Option<NonZeroU32>,
    /// Disks.
    pub storage_dir: PathBuf,
    /// Disks that all nodes see, where there is such a directory.
    pub shared_storage_dir: Option<PathBuf>,
    /// OS definitions.
    pub os_dir: PathBuf,
    /// Further directories with OS definitions, which are searched in this order after `os_dir`.
    pub os_search_path: Vec<PathBuf>,
    /// The directories with ExtStorage providers, which are searched in this order.
    pub extstorage_dirs: Vec<PathBuf>,
    /// Exports.
    pub export_dir: PathBuf,
    /// The site's script that sets up tap devices, if it is executable.
    pub tap_script: PathBuf,
    pub restic_program: PathBuf,
    /// The program that reads single files from backups.
    pub guestfish_program: PathBuf,
    /// How long it is kept without a request, if not for the default time.
    pub backup_reader_idle_s: Option<NonZeroU32>,
    /// How long a replica may complete no write before it is disconnected, if not for the default time.
    pub replica_timeout_s: Option<NonZeroU32>,
    /// A thinly provisioned pool keeps trash only while less than this share of it is in use.
    pub trash_limit_percent: u8,
    /// The host's root directory as the daemon sees it; another one than `/` in a container. Facts are read below it.
    pub host_root: PathBuf,
    /// As which users guests run, by number; where nothing is said the node daemon chooses.
    pub guest_uids: Option<RangeInclusive<u32>>,
    pub pci_devices: PciMap,
    /// The log file; standard error where there is none.
    pub log: Option<PathBuf>,
}

fn trash_limit(check: &Check<'_>, written: Option<u8>) -> Result<u8, ConfigError> {
    let percent = written.unwrap_or(TRASH_LIMIT_PERCENT);
    let checked = if percent <= 100 { Ok(percent) } else { Err("expected 0 to 100") };
    check.value("trash_limit_percent", &percent.to_string(), checked)
}

impl Config {
    /// Reads the file that was named, which must exist, or the daemon's default one, which need not.
    ///
    /// # Errors
    /// When the file can't be read, or something in it is wrong or unknown.
    pub fn load(daemon: Daemon, named: Option<&Path>) -> Result<Self, ConfigError> {
        let path = named.unwrap_or(daemon.config_file());
        let file = UserFile::read_config(named, daemon.config_file())?;
        let host = fs::read_to_string(HOST_NAME_FILE).map_err(failed("read", Path::new(HOST_NAME_FILE)))?;
        Self::parse(daemon, path, &file, host.trim())
    }

    fn parse(daemon: Daemon, path: &Path, file: &UserFile, host: &str) -> Result<Self, ConfigError> {
        let written: Written = file.toml()?;
        let check = Check { file };
        let name = match &written.name {
            Some(name) => check.value("name", name, NodeName::parse(name))?,
            None => NodeName::parse(host)
                .map_err(|source| ConfigError::HostName { path: path.to_owned(), source })?,
        };
        let listen = written.listen.as_deref().unwrap_or(daemon.listen());
        let listen = check.value("listen", listen, parse_listen(listen))?;
        let advertise = written.advertise.as_deref();
        let advertise =
            advertise.map(|text| check.value("advertise", text, parse_advertise(text))).transpose()?;
        let search_path = |key, given: &Option<Vec<String>>, name| match given {
            Some(texts) => check.paths(key, texts),
            None => Ok(GANETI_DIRS.map(|dir| Path::new(dir).join(name)).into()),
        };
        let directory = |key, text: &Option<String>, default| {
            let text = text.as_deref().unwrap_or(default);
            check.value(key, text, parse_path(text))
        };
        let optional = |key, text: &Option<String>| {
            text.as_deref().map(|text| check.value(key, text, parse_path(text))).transpose()
        };
        let guest_uids = written.guest_uids.as_deref();
        let config = Config {
            file: path.to_owned(),
            name,
            listen,
            advertise,
            state_dir: directory("state_dir", &written.state_dir, "/var/lib/muster")?,
            run_dir: directory("run_dir", &written.run_dir, "/run/muster")?,
            hooks_dir: directory("hooks_dir", &written.hooks_dir, "/etc/ganeti/hooks")?,
            hooks_source: optional("hooks_source", &written.hooks_source)?,
            hooks_on_change: written.hooks_on_change.unwrap_or(false),
            allocator_dir: directory("allocator_dir", &written.allocator_dir, "/etc/muster/iallocators")?,
            hook_output_days: written.hook_output_days,
            hook_output_mib: written.hook_output_mib,
            storage_dir: directory("storage_dir", &written.storage_dir, "/srv/muster/storage")?,
            shared_storage_dir: optional("shared_storage_dir", &written.shared_storage_dir)?,
            os_dir: directory("os_dir", &written.os_dir, "/srv/muster/os")?,
            os_search_path: search_path("os_search_path", &written.os_search_path, "os")?,
            extstorage_dirs: search_path("extstorage_dirs", &written.extstorage_dirs, "extstorage")?,
            export_dir: directory("export_dir", &written.export_dir, "/srv/muster/export")?,
            tap_script: directory("tap_script", &written.tap_script, "/etc/ganeti/kvm-vif-bridge")?,
            restic_program: directory("restic_program", &written.restic_program, "/usr/bin/restic")?,
            guestfish_program: directory(
                "guestfish_program",
                &written.guestfish_program,
                "/usr/bin/guestfish",
            )?,
            backup_reader_idle_s: written.backup_reader_idle_s,
            replica_timeout_s: written.replica_timeout_s,
            trash_limit_percent: trash_limit(&check, written.trash_limit_percent)?,
            host_root: directory("host_root", &written.host_root, "/")?,
            guest_uids: guest_uids
                .map(|text| check.value("guest_uids", text, parse_uids(text)))
                .transpose()?,
            pci_devices: PciMap::parse(&written.pci_devices)
                .or_else(|(text, why)| check.value("pci_devices", text, Err(why)))?,
            log: optional("log", &written.log)?,
        };
        let longest = config.master_socket().as_os_str().len().max(config.node_socket().as_os_str().len());
        if longest > SOCKET_PATH_BYTES_MAX {
            let why =
                format!("a socket path would be {longest} bytes long; the limit is {SOCKET_PATH_BYTES_MAX}");
            return Err(check.wrong("run_dir", &config.run_dir.to_string_lossy(), why));
        }
        Ok(config)
    }

    /// The master's own directory: store and CA.
    pub fn master_dir(&self) -> PathBuf {
        self.state_dir.join("master")
    }

    /// The master's store.
    pub fn store(&self) -> PathBuf {
        self.master_dir().join("cluster.db")
    }

    /// The node daemon's own directory.
    pub fn node_dir(&self) -> PathBuf {
        self.state_dir.join("node")
    }

    /// The cluster's own hook set, as this node uses it.
    pub fn hook_sets_dir(&self) -> PathBuf {
        self.node_dir().join("hooks")
    }

    /// Leads to the directory to give to QEMU as the `dir` of its TLS credentials. To be resolved each time credentials are made,
    /// as each renewal brings a new directory; the files in one never change, and one is there until the second renewal after it.
    pub fn data_certificates_link(&self) -> PathBuf {
        self.node_dir().join(DATA_CERTIFICATES)
    }

    /// Plain-text copies of cluster facts for scripts (`GANETI_DATA_DIR`).
    pub fn data_dir(&self) -> PathBuf {
        self.state_dir.join("data")
    }

    /// Iterates over all directories with OS definitions, in the order in which they are searched.
    pub fn os_dirs(&self) -> impl Iterator<Item = &Path> {
        std::iter::once(&self.os_dir).chain(&self.os_search_path).map(PathBuf::as_path)
    }

    /// The master's socket.
    pub fn master_socket(&self) -> PathBuf {
        self.run_dir.join("master.sock")
    }

    /// The node daemon's socket.
    pub fn node_socket(&self) -> PathBuf {
        self.run_dir.join("node.sock")
    }

    /// The address by which other hosts reach this one, where the file says it.
    pub fn advertised_ip(&self) -> Option<IpAddr> {
        self.advertise.or_else(|| Some(self.listen.ip()).filter(|ip| !ip.is_unspecified()))
    }
}

struct Check<'a> {
    file: &'a UserFile,
}

impl Check<'_> {
    fn value<T, E: ToString>(
        &self,
        key: &'static str,
        text: &str,
        parsed: Result<T, E>,
    ) -> Result<T, ConfigError> {
        parsed.map_err(|why| self.wrong(key, text, why.to_string()))
    }

    fn paths(&self, key: &'static str, texts: &[String]) -> Result<Vec<PathBuf>, ConfigError> {
        texts.iter().map(|text| self.value(key, text, parse_path(text))).collect()
    }

    fn wrong(&self, key: &'static str, text: &str, why: String) -> ConfigError {
        self.file.error_at_key(key, format!("{key} = {text:?}: {why}")).into()
    }
}

fn parse_listen(text: &str) -> Result<SocketAddr, &'static str> {
    let address: SocketAddr =
        text.parse().map_err(|_| "expected an IP address and a port, such as 192.0.2.1:1810")?;
    // Port 0 would be another one at each start, and tokens carry it.
    if address.port() == 0 { Err("the port cannot be 0") } else { Ok(address) }
}

fn parse_advertise(text: &str) -> Result<IpAddr, &'static str> {
    let ip: IpAddr = text.parse().map_err(|_| "expected an IP address without a port")?;
    match ip.is_unspecified() || ip.is_multicast() {
        true => Err("this is not the address of a single host"),
        false => Ok(ip.to_canonical()),
    }
}

fn parse_uids(text: &str) -> Result<RangeInclusive<u32>, &'static str> {
    let (first, last) = text.split_once('-').ok_or("expected a range of user IDs, such as 200000-299999")?;
    let number = |text: &str| text.trim().parse::<u32>().map_err(|_| "a user ID is not valid");
    let (first, last) = (number(first)?, number(last)?);
    match first {
        0 => Err("guests cannot run as root"),
        _ if first > last => Err("the first number is larger than the last one"),
        _ => Ok(first..=last),
    }
}

fn parse_path(text: &str) -> Result<PathBuf, &'static str> {
    let path = PathBuf::from(text);
    if text.contains('\0') {
        return Err("a path cannot contain a NUL byte");
    }
    if path.is_absolute() { Ok(path) } else { Err("expected an absolute path") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Config, ConfigError> {
        parse_on(Daemon::Master, text, "Host1")
    }

    fn parse_on(daemon: Daemon, text: &str, host: &str) -> Result<Config, ConfigError> {
        let path = Path::new("masterd.toml");
        Config::parse(daemon, path, &UserFile::decode(path, text.into()).unwrap(), host)
    }

    #[test]
    fn every_key_has_a_default() {
        let config = parse("").unwrap();
        assert_eq!(config.name.as_str(), "host1");
        assert_eq!(config.listen, "0.0.0.0:1810".parse().unwrap());
        assert_eq!(config.advertised_ip(), None);
        assert_eq!(config.store(), Path::new("/var/lib/muster/master/cluster.db"));
        assert_eq!(config.data_dir(), Path::new("/var/lib/muster/data"));
        assert_eq!(config.master_socket(), Path::new("/run/muster/master.sock"));
        assert_eq!(config.node_socket(), Path::new("/run/muster/node.sock"));
        assert_eq!(config.log, None);
        let node = parse_on(Daemon::Node, "", "host1").unwrap();
        assert_eq!(node.listen, "0.0.0.0:1811".parse().unwrap());
        assert_eq!((config.hooks_source, config.hooks_on_change), (None, false));
    }

    #[test]
    fn all_keys_of_all_daemons_are_read() {
        let text = r#"
            name = "node1"
            listen = "127.64.0.1:1810"
            advertise = "192.0.2.1"
            state_dir = "/a/state"
            run_dir = "/a/run"
            hooks_dir = "/a/hooks"
            hooks_source = "/a/source"
            hooks_on_change = true
            storage_dir = "/a/storage"
            shared_storage_dir = "/a/shared"
            os_dir = "/a/os"
            export_dir = "/a/export"
            tap_script = "/a/ifup"
            guest_uids = "7000-7999"
            log = "/a/log"
        "#;
        let config = parse(text).unwrap();
        assert_eq!((config.name.as_str(), config.advertised_ip()), ("node1", "192.0.2.1".parse().ok()));
        assert_eq!((config.hooks_source, config.hooks_on_change), (Some("/a/source".into()), true));
        assert_eq!((config.state_dir, config.log), ("/a/state".into(), Some("/a/log".into())));
        assert_eq!(config.guest_uids, Some(7000..=7999));
        assert_eq!(config.tap_script, Path::new("/a/ifup"));
        assert_eq!(parse("listen = '127.64.0.1:1'").unwrap().advertised_ip(), "127.64.0.1".parse().ok());
    }

    #[test]
    fn the_os_search_path_follows_os_dir() {
        let dirs = |text| std::env::join_paths(parse(text).unwrap().os_dirs()).unwrap();
        let ganeti = "/srv/ganeti/os:/usr/local/lib/ganeti/os:/usr/lib/ganeti/os:/usr/share/ganeti/os";
        assert_eq!(dirs("os_dir = '/a'"), format!("/a:{ganeti}").as_str());
        assert_eq!(dirs("os_search_path = ['/c', '/b']"), "/srv/muster/os:/c:/b");
        assert_eq!(dirs("os_search_path = []"), "/srv/muster/os");
    }

    #[test]
    fn a_wrong_value_is_named_with_its_key() {
        let long = format!("run_dir = '/{}'", "x".repeat(120));
        for (text, why) in [
            ("name = 'node 1'", "only letters"),
            ("listen = '1810'", "an IP address and a port"),
            ("listen = 'localhost:1810'", "an IP address and a port"),
            ("listen = '127.0.0.1:0'", "cannot be 0"),
            ("advertise = '0.0.0.0'", "not the address of a single host"),
            ("advertise = '192.0.2.1:1810'", "without a port"),
            ("state_dir = 'state'", "an absolute path"),
            ("os_dir = ''", "an absolute path"),
            ("os_search_path = ['/a', 'os']", "\"os\": expected an absolute path"),
            ("hooks_source = 'hooks'", "an absolute path"),
            ("log = 'stderr'", "an absolute path"),
            ("guest_uids = 'nobody'", "a range of user IDs"),
            ("guest_uids = '0-9'", "cannot run as root"),
            ("guest_uids = '9-8'", "larger than the last"),
            ("guest_uids = '1-4294967296'", "not valid"),
            (&long, "the limit is 107"),
        ] {
            let key = text.split(' ').next().unwrap();
            let error = parse(&format!("# settings\n{text}")).unwrap_err().to_string();
            assert!(
                error.starts_with(&format!("masterd.toml, line 2: {key} = ")) && error.contains(why),
                "{error}"
            );
        }
    }

    #[test]
    fn unknown_keys_and_wrong_types_are_refused() {
        for (text, why) in
            [("hook_dir = '/a'", "unknown field `hook_dir`"), ("listen = 1810", "expected a string")]
        {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.starts_with("masterd.toml, line 1: ") && error.contains(why), "{error}");
        }
    }

    #[test]
    fn a_host_whose_name_is_no_node_name_is_told_what_to_set() {
        let error = parse_on(Daemon::Master, "", "(none)").unwrap_err();
        assert_eq!(
            error.to_string(),
            "cannot use the host name as this node's name; set `name` in masterd.toml"
        );
    }

    #[test]
    fn only_a_file_that_was_named_must_exist() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("masterd.toml");
        assert!(matches!(Config::load(Daemon::Node, Some(&path)), Err(ConfigError::File(_))));
        fs::write(&path, "name = 'node7'").unwrap();
        assert_eq!(Config::load(Daemon::Node, Some(&path)).unwrap().name.as_str(), "node7");
        fs::write(&path, "#".repeat(70_000)).unwrap();
        assert!(matches!(
            Config::load(Daemon::Node, Some(&path)),
            Err(ConfigError::File(UserFileError::TooLarge { .. }))
        ));
    }
}
