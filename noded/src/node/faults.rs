//! Fault injection for tests and demonstrations: `faults.toml` is read at each call and applies while it exists.
//!
//! ```toml
//! [guest_start]
//! fail = "no memory left"
//! delay_ms = 5000
//!
//! [mirror]
//! hold_ms = 60000  # like a delay, but it ends when this line is removed
//!
//! [load]
//! cpu_pressure = 80
//! ```

use std::{collections::BTreeMap, fs, io, path::PathBuf, time::Duration};

use muster_core::calls::NodeCall;
use serde::Deserialize;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::load::InjectedLoad;

/// An image is written.
pub(crate) const WRITE_IMAGE: &str = "write_image";
pub(crate) const READ_IMAGE: &str = "read_image";
/// The interval at which a held call reads the file again.
const HOLD_PERIOD: Duration = Duration::from_millis(20);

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
    #[serde(default)]
    hold_ms: u64,
}

#[derive(Default, Deserialize)]
struct FaultFile {
    #[serde(default)]
    load: InjectedLoad,
    #[serde(flatten)]
    calls: BTreeMap<String, FaultTable>,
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
    fn at(&self, name: &str) -> FaultTable {
        match self.read() {
            Ok(mut file) => file.calls.remove(name).unwrap_or_default(),
            Err(why) => FaultTable { fail: Some(why), ..FaultTable::default() },
        }
    }

    /// Holds and delays a call as the file says, and then returns its injected error.
    pub(crate) async fn inject(&self, name: &str) -> Result<(), String> {
        let FaultTable { fail, delay_ms, hold_ms } = self.at(name);
        if hold_ms > 0 {
            let released = async {
                while self.at(name).hold_ms > 0 {
                    sleep(HOLD_PERIOD).await;
                }
            };
            let _or_expired = timeout(Duration::from_millis(hold_ms), released).await;
        }
        sleep(Duration::from_millis(delay_ms)).await;
        fail.map_or(Ok(()), Err)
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
        assert_eq!(fault.delay_ms, delay_ms, "{text}");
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
        assert_eq!(nowhere.at(WRITE_IMAGE), FaultTable::default());
    }

    #[tokio::test]
    async fn a_hold_lasts_until_it_is_removed_or_expires() {
        let folder = tempfile::tempdir().unwrap();
        let (path, limit) = (folder.path().join("faults.toml"), Duration::from_secs(60));
        fs::write(&path, "[mirror]\nhold_ms = 600000\n[migration]\nhold_ms = 50\n").unwrap();
        let faults = Faults::new(path.clone());
        assert_eq!(timeout(limit, faults.inject("migration")).await, Ok(Ok(())));

        let mut call = std::pin::pin!(faults.inject("mirror"));
        assert!(timeout(5 * HOLD_PERIOD, &mut call).await.is_err());
        fs::remove_file(path).unwrap();
        assert_eq!(timeout(limit, call).await, Ok(Ok(())));
    }

    #[test]
    fn a_call_has_the_name_of_its_kind() {
        let call = NodeCall::DiskRemove { disk: uuid::Uuid::nil().into() };
        assert_eq!(name_of(&call), "disk_remove");
        assert!(["disk_remove", "mirror", "migration", READ_IMAGE].into_iter().all(is_known));
        assert!(!is_known("disk"));
    }
}
