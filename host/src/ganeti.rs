//! Reads the files of a Ganeti on this host. Nothing here writes to them.

use std::{
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};

use muster_core::{
    ganeti::{GanetiConfig, SourceGuest},
    lint::GanetiPresence,
    names::{InstanceName, NodeName},
};

/// Room for about 50,000 instances.
const FILE_BYTES_MAX: u64 = 256 << 20;
const DATA_DIR: &str = "var/lib/ganeti";
const KVM_DIR: &str = "run/ganeti/kvm-hypervisor";
/// The command of a package and of an installation from source. The one in `/usr/sbin` may be Muster's.
const COMMANDS: [&str; 2] =
    ["usr/share/ganeti/default/gnt-instance", "usr/local/share/ganeti/default/gnt-instance"];

/// A host that may have Ganeti, by its root directory. Errors are messages for the user.
#[derive(Debug, Clone)]
pub struct GanetiHost(pub PathBuf);

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let too_large =
        || io::Error::other(format!("it is larger than the limit of {} MiB", FILE_BYTES_MAX >> 20));
    let file = File::open(path)?;
    if file.metadata()?.len() > FILE_BYTES_MAX {
        return Err(too_large());
    }
    // A pipe has no length.
    let (mut file, mut content) = (file.take(FILE_BYTES_MAX + 1), Vec::new());
    file.read_to_end(&mut content)?;
    if file.limit() == 0 { Err(too_large()) } else { Ok(content) }
}

fn unreadable(path: &Path, why: impl std::fmt::Display) -> String {
    format!("cannot read {}: {why}", path.display())
}

fn parse<T>(path: &Path, parser: impl FnOnce(&[u8]) -> Result<T, String>) -> Result<T, String> {
    parser(&read(path).map_err(|why| unreadable(path, why))?).map_err(|why| unreadable(path, why))
}

/// Reads a `config.data`.
pub fn read_config(path: &Path) -> Result<GanetiConfig, String> {
    parse(path, |bytes| {
        let (json, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
        if is_malformed {
            return Err("it is damaged, or not a Ganeti configuration: it is not valid UTF-8".to_owned());
        }
        GanetiConfig::parse(json.as_bytes())
    })
}

impl GanetiHost {
    pub fn local() -> Self {
        GanetiHost("/".into())
    }

    /// Returns Ganeti's `gnt-instance`.
    pub fn command(&self) -> Result<PathBuf, String> {
        let found = COMMANDS.iter().map(|path| self.0.join(path)).find(|path| path.is_file());
        found.ok_or_else(|| {
            format!("Ganeti is not installed: there is no {}", self.0.join(COMMANDS[0]).display())
        })
    }

    pub fn presence(&self) -> GanetiPresence {
        match self.command() {
            Ok(_) => GanetiPresence::Installed,
            Err(_) if self.0.join(DATA_DIR).is_symlink() => GanetiPresence::Linked,
            Err(_) => GanetiPresence::Absent,
        }
    }

    /// Reads the configuration, which only master candidates have.
    pub fn config(&self) -> Result<GanetiConfig, String> {
        read_config(&self.0.join(DATA_DIR).join("config.data"))
    }

    /// Reads the name of Ganeti's master node, which every node knows.
    pub fn master(&self) -> Result<NodeName, String> {
        self.command()?;
        parse(&self.0.join(DATA_DIR).join("ssconf_master_node"), |text| {
            NodeName::parse(String::from_utf8_lossy(text).trim()).map_err(|why| why.to_string())
        })
    }

    /// Returns the path of a guest's QMP socket.
    pub fn monitor(&self, name: &InstanceName) -> PathBuf {
        self.0.join(format!("{KVM_DIR}/ctrl/{name}.qmp"))
    }

    /// Describes a guest, if Ganeti runs it here.
    pub fn guest(&self, name: &InstanceName) -> Result<Option<SourceGuest>, String> {
        let pid_file = self.0.join(format!("{KVM_DIR}/pid/{name}"));
        let pid = match fs::read_to_string(&pid_file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            text => text.map_err(|why| unreadable(&pid_file, why))?.trim().parse::<u32>().ok(),
        };
        let line = pid.and_then(|pid| fs::read(format!("/proc/{pid}/cmdline")).ok()).unwrap_or_default();
        let line = Vec::from_iter(String::from_utf8_lossy(&line).split_terminator('\0').map(str::to_owned));
        if !line.windows(2).any(|pair| pair[0] == "-name" && pair[1].split(',').next() == Some(name.as_str()))
        {
            return Ok(None);
        }
        let parsed = parse(&self.0.join(format!("{KVM_DIR}/conf/{name}.runtime")), |json| {
            SourceGuest::parse(json, &line)
        });
        parsed
            .map(Some)
            .map_err(|why| format!("{why}; to import {name} without that file, shut it down in Ganeti"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_too_large_is_refused_with_the_limit() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(FILE_BYTES_MAX + 1).unwrap();
        assert!(read_config(file.path()).err().unwrap().ends_with("it is larger than the limit of 256 MiB"));
    }

    #[test]
    fn a_configuration_may_have_a_byte_order_mark_but_no_invalid_bytes() {
        let error_of = |content: &[u8]| {
            let file = tempfile::NamedTempFile::new().unwrap();
            fs::write(file.path(), content).unwrap();
            read_config(file.path()).err().unwrap()
        };
        // The version is found only if the JSON was read.
        let error = error_of(b"\xef\xbb\xbf{\"version\": 2160000}");
        assert!(error.contains("the format of Ganeti 2.16"), "{error}");
        let error = error_of(b"{\"version\": 3000000, \"M\xfcller\": 1}");
        assert!(error.ends_with("it is not valid UTF-8"), "{error}");
    }
}
