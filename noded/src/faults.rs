//! Fault injection for tests and demonstrations: `faults.toml` is read at each call and applies while it exists.
//!
//! ```toml
//! [guest_start]
//! fail = "no memory left"
//! delay_ms = 5000
//!
//! [load]
//! cpu_pressure = 80
//! ```

use std::{collections::BTreeMap, fs, io, path::PathBuf, time::Duration};

use muster_core::calls::NodeCall;
use serde::Deserialize;
use serde_json::json;

use crate::load::InjectedLoad;

/// An image is written.
pub(crate) const WRITE_IMAGE: &str = "write_image";
pub(crate) const READ_IMAGE: &str = "read_image";

/// The name under which a call can be made to fail: its own, as it is serialized.
pub(crate) fn name_of(call: &NodeCall) -> String {
    let value = serde_json::to_value(call).expect("plain data has a JSON form");
    value["call"].as_str().expect("a call has a name").to_owned()
}

/// Whether something can be made to fail under a name.
fn is_known(name: &str) -> bool {
    // A call is refused for the want of its fields, and what is no call for its name.
    let parsed = serde_json::from_value::<NodeCall>(json!({ "call": name }));
    let is_call = parsed.err().is_none_or(|error| !error.to_string().starts_with("unknown variant"));
    is_call || [WRITE_IMAGE, READ_IMAGE].contains(&name)
}

/// What happens at one call.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct FaultTable {
    fail: Option<String>,
    #[serde(default)]
    delay_ms: u64,
}

#[derive(Default, Deserialize)]
struct FaultFile {
    #[serde(default)]
    load: InjectedLoad,
    #[serde(flatten)]
    calls: BTreeMap<String, FaultTable>,
}

/// A fault to inject before a call is executed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Fault {
    /// The call waits this long first.
    pub delay: Duration,
    /// Then it fails with these words instead of being carried out.
    pub fail: Option<String>,
}

/// The file that lists the injected faults.
#[derive(Debug, Clone)]
pub(crate) struct Faults {
    path: PathBuf,
}

impl Faults {
    /// Faults are read from `path`; where there is no such file there are none.
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path }
    }

    /// The fault at a call. A file that can't be read or understood fails every call, and says so: a test that
    /// misspells a fault must not pass for want of it.
    pub(crate) fn at(&self, name: &str) -> Fault {
        match self.read() {
            Ok(mut file) => {
                let FaultTable { fail, delay_ms } = file.calls.remove(name).unwrap_or_default();
                Fault { delay: Duration::from_millis(delay_ms), fail }
            }
            Err(why) => Fault { delay: Duration::ZERO, fail: Some(why) },
        }
    }

    /// Returns the load that the fake hypervisor simulates.
    pub(crate) fn load(&self) -> Result<InjectedLoad, String> {
        Ok(self.read()?.load)
    }

    fn read(&self) -> Result<FaultFile, String> {
        let text = match fs::read_to_string(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(FaultFile::default()),
            read => read.map_err(|error| self.broken(error))?,
        };
        let file: FaultFile = toml::from_str(&text).map_err(|error| self.broken(error))?;
        match file.calls.keys().find(|name| !is_known(name)) {
            Some(unknown) => Err(self.broken(format!("unknown call {unknown}"))),
            None => Ok(file),
        }
    }

    fn broken(&self, error: impl std::fmt::Display) -> String {
        format!("cannot use fault file {}: {error}", self.path.display())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, name: &str, delay_ms: u64, fail: Option<&str>) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("faults.toml");
        fs::write(&path, text).unwrap();
        let fault = Faults::new(path).at(name);
        assert_eq!(fault.delay, Duration::from_millis(delay_ms), "{text}");
        match (fault.fail, fail) {
            (None, None) => {}
            (Some(is), Some(part)) => assert!(is.contains(part), "{is}"),
            (is, expected) => panic!("{text}: {is:?}, not {expected:?}"),
        }
    }

    #[test]
    fn faults_name_calls() {
        check("", "disk_create", 0, None);
        check("[disk_create]\nfail = \"no space\"\n", "disk_create", 0, Some("no space"));
        check("[disk_create]\nfail = \"no space\"\n", "disk_remove", 0, None);
        check("[guest_stop]\ndelay_ms = 5000\n", "guest_stop", 5000, None);
        check("[guest_stopp]\ndelay_ms = 5000\n", "guest_stop", 0, Some("cannot use fault file"));
        check("[guest_stop]\ndelay = 5000\n", "guest_start", 0, Some("cannot use fault file"));
        let nowhere = Faults::new(PathBuf::from("/nonexistent/faults.toml"));
        assert_eq!(nowhere.at(WRITE_IMAGE), Fault::default());
    }

    #[test]
    fn a_call_has_the_name_of_its_kind() {
        let call = NodeCall::DiskRemove { disk: uuid::Uuid::nil().into() };
        assert_eq!(name_of(&call), "disk_remove");
        assert!(["disk_remove", "mirror", "migration", READ_IMAGE].into_iter().all(is_known));
        assert!(!is_known("disk"));
    }
}
