//! `up`: creates the directories and configuration files, and starts the cluster.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::error::DevclusterError;
use crate::layout::{Daemon, Layout, Record};
use crate::{address, down, env_file, form, holder, start};

/// The options of `up`.
#[derive(Debug, Clone, Copy)]
pub(super) struct UpOptions<'a> {
    pub(super) nodes: u32,
    pub(super) masters: u32,
    /// Give each daemon the host name of its node; for root.
    pub(super) isolate: bool,
    pub(super) hooks_only: bool,
    pub(super) hypervisor: &'static str,
    /// Start the daemons and make no cluster.
    pub(super) bare: bool,
    /// Keep the default `os_search_path`, which has directories of the host.
    pub(super) ganeti_os: bool,
    /// First three numbers of the addresses, where nodes have network namespaces of their own.
    pub(super) hosts: Option<&'a str>,
    /// The process with which the cluster ends.
    pub(super) owner: Option<u32>,
}

/// Four networks of addresses. A thousand `muster-hooksrv` daemons with their supervisors take about 4 GiB.
pub(super) const NODES_MAX: u32 = 1000;
/// Directories of a node that `up` empties; hooks and OS definitions that somebody put there beforehand stay.
const NODE_DIRS_FRESH: [&str; 4] = ["state", "run", "storage", "export"];
const NODE_DIRS_KEPT: [&str; 2] = ["hooks", "os"];

/// Makes a cluster in the directory. When that fails half-way everything is ended again, and the logs stay.
pub(super) fn up(dir: &Path, wanted: UpOptions<'_>) -> Result<Layout, DevclusterError> {
    if wanted.isolate && !rustix::process::geteuid().is_root() {
        return Err(DevclusterError::NotRoot("--isolate"));
    }
    fs::create_dir_all(dir).map_err(DevclusterError::file("create", dir))?;
    let layout = Layout::open(dir)?;
    check_unused(&layout, wanted.nodes)?;
    let_guests_pass(layout.dir())?;
    layout.check_length(wanted.nodes)?;
    if layout.record_find()?.is_some() && holder::running(&layout).is_some() {
        return Err(DevclusterError::AlreadyUp(layout.dir().to_owned()));
    }
    let claim = address::claim()?;
    let UpOptions { nodes, masters, isolate, hooks_only, .. } = wanted;
    let net = wanted.hosts.unwrap_or(&claim.net).to_owned();
    let record = Record { net, nodes, masters, isolate, hooks_only };
    layout.record_write(&record)?;
    holder::start(&layout, claim, wanted.owner)?;
    let made = make(&layout, &record, wanted);
    if made.is_err() {
        // The first error is the one to tell.
        let _ = down::down(&layout);
    }
    made.map(|()| layout)
}

/// Refuses a directory in which `up` would replace files that are not those of an earlier cluster.
fn check_unused(layout: &Layout, nodes: u32) -> Result<(), DevclusterError> {
    if layout.record_file().exists() {
        return Ok(());
    }
    let fresh = (1..=nodes).flat_map(|number| NODE_DIRS_FRESH.map(|name| layout.node(number).join(name)));
    let is_used =
        |path: &std::path::PathBuf| fs::read_dir(path).map_or(path.exists(), |mut all| all.next().is_some());
    fresh
        .chain([layout.dir().join("env")])
        .find(is_used)
        .map_or(Ok(()), |path| Err(DevclusterError::InUse(path)))
}

fn make(layout: &Layout, record: &Record, wanted: UpOptions<'_>) -> Result<(), DevclusterError> {
    let shared = layout.shared_storage();
    fs::create_dir_all(&shared).map_err(DevclusterError::file("create", shared))?;
    for daemon in record.daemons() {
        prepare(layout, daemon, &config(layout, record, daemon, wanted))?;
    }
    env_file::write(layout, record.masters)?;
    if wanted.bare {
        start::all(layout, &record.daemons())
    } else {
        form::cluster(layout, record, wanted.hypervisor)
    }
}

/// Guests are users of their own, and their files lie below.
fn let_guests_pass(dir: &Path) -> Result<(), DevclusterError> {
    let mode = fs::metadata(dir)
        .map_err(DevclusterError::file("read the permissions of", dir))?
        .permissions()
        .mode();
    let open = fs::Permissions::from_mode(mode | 0o001);
    fs::set_permissions(dir, open).map_err(DevclusterError::file("give guests access to", dir))
}

/// A daemon's directories and its configuration file.
fn prepare(layout: &Layout, daemon: Daemon, config: &toml::Table) -> Result<(), DevclusterError> {
    let make_dir = |path: &Path| fs::create_dir_all(path).map_err(DevclusterError::file("create", path));
    if let Daemon::Node(number) = daemon {
        let node = layout.node(number);
        for name in NODE_DIRS_FRESH {
            let path = node.join(name);
            if path.exists() {
                fs::remove_dir_all(&path).map_err(DevclusterError::file("remove", &path))?;
            }
            make_dir(&path)?;
        }
        for name in NODE_DIRS_KEPT {
            make_dir(&node.join(name))?;
        }
        let_guests_pass(&node)?;
    }
    let log = layout.log(daemon);
    make_dir(log.parent().expect("a log has a directory"))?;
    fs::write(&log, "").map_err(DevclusterError::file("write", log))?;
    let path = layout.config(daemon);
    fs::write(&path, config.to_string()).map_err(DevclusterError::file("write", path))
}

fn config(layout: &Layout, record: &Record, daemon: Daemon, wanted: UpOptions<'_>) -> toml::Table {
    let (number, port) = match daemon {
        Daemon::Node(number) => (number, 1811),
        Daemon::Master(number) => (number, 1810),
    };
    let address = record.address(number);
    let node = layout.node(number);
    let path = |name: &str| toml::Value::String(node.join(name).display().to_string());
    let mut table = toml::Table::new();
    table.insert("name".to_owned(), format!("node{number}").into());
    // A host by itself has its ports on all its addresses, as by default.
    let has_own_network = layout.network_namespace(number).exists();
    let listen = if has_own_network { "0.0.0.0" } else { &address };
    table.insert("listen".to_owned(), format!("{listen}:{port}").into());
    table.insert("advertise".to_owned(), address.into());
    for (key, name) in [
        ("state_dir", "state"),
        ("run_dir", "run"),
        ("hooks_dir", "hooks"),
        ("storage_dir", "storage"),
        ("os_dir", "os"),
        ("export_dir", "export"),
    ] {
        table.insert(key.to_owned(), path(name));
    }
    let shared = layout.shared_storage().display().to_string();
    table.insert("shared_storage_dir".to_owned(), shared.into());
    let providers = layout.shared_storage().with_file_name("extstorage").display().to_string();
    table.insert(
        "extstorage_dirs".to_owned(),
        vec![providers.as_str(), "/srv/ganeti/extstorage", "/usr/share/ganeti/extstorage"].into(),
    );
    if let Daemon::Master(_) = daemon {
        let source = layout.hooks_source().display().to_string();
        table.insert("hooks_source".to_owned(), source.into());
        table.insert("allocator_dir".to_owned(), layout.allocator_dir().display().to_string().into());
    }
    if matches!(daemon, Daemon::Node(_)) {
        // Its pools lie on a file system that other things fill.
        table.insert("trash_limit_percent".to_owned(), 97.into());
    }
    if matches!(daemon, Daemon::Node(_)) && !wanted.ganeti_os {
        table.insert("os_search_path".to_owned(), toml::Value::Array(Vec::new()));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_names_the_daemons_own_places() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::open(dir.path()).unwrap();
        let record =
            Record { net: "127.64.9".to_owned(), nodes: 3, masters: 1, isolate: false, hooks_only: false };
        let wanted = UpOptions {
            nodes: 3,
            masters: 1,
            isolate: false,
            hooks_only: false,
            hypervisor: "fake",
            bare: false,
            ganeti_os: false,
            hosts: None,
            owner: None,
        };
        let node = config(&layout, &record, Daemon::Node(3), wanted);
        assert_eq!(node["os_search_path"].as_array(), Some(&Vec::new()));
        let with_host = config(&layout, &record, Daemon::Node(3), UpOptions { ganeti_os: true, ..wanted });
        assert!(with_host.get("os_search_path").is_none());
        assert_eq!(node["name"].as_str(), Some("node3"));
        assert_eq!(node["listen"].as_str(), Some("127.64.9.3:1811"));
        assert_eq!(node["hooks_dir"].as_str(), layout.node(3).join("hooks").to_str());
        let master = config(&layout, &record, Daemon::Master(1), wanted);
        assert_eq!(master["listen"].as_str(), Some("127.64.9.1:1810"));
        assert_eq!(master["hooks_source"].as_str(), layout.hooks_source().to_str());
        assert!(node.get("hooks_source").is_none());
        assert_eq!(master["state_dir"].as_str(), layout.node(1).join("state").to_str());
    }
}
