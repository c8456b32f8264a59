//! Names of disks and NICs, and the ways to refer to one.

use std::fmt;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Slot;
use crate::{
    amounts,
    params::{ParamError, shown},
};

const NAME_BYTES_MAX: usize = 64;
/// Words of the `--disk` and `--net` syntax, and values with a meaning of their own.
const RESERVED: [&str; 7] = ["add", "remove", "modify", "attach", "detach", "none", "default"];

/// The name of a disk or a NIC. It cannot be mistaken for an index or a UUID.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct DeviceName(Box<str>);

impl DeviceName {
    /// The accepted names, to follow `expected`.
    pub const ACCEPTED: &str = "at most 64 letters, digits, dots, hyphens and underscores that do not form a number, \
                                a UUID or a keyword such as add";

    pub fn parse(text: &str) -> Option<Self> {
        let is_valid = text.len() <= NAME_BYTES_MAX
            && text.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
            && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
            && !text.bytes().all(|b| b.is_ascii_digit())
            && Uuid::try_parse(text).is_err()
            && !RESERVED.contains(&text.to_ascii_lowercase().as_str());
        is_valid.then(|| DeviceName(text.into()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for DeviceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl TryFrom<String> for DeviceName {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        DeviceName::parse(&text).ok_or_else(|| format!("{text:?} is not a valid device name"))
    }
}

/// A disk or a NIC of an instance.
pub trait Device {
    /// `disk` or `NIC`.
    const KIND: &'static str;
    /// The UUID, which stays the same for the life of the device.
    fn id(&self) -> Uuid;
    fn name(&self) -> Option<&DeviceName>;
    fn slot(&self) -> Slot;

    /// Returns the name of the device at `index`, or that index if it has none.
    fn label(&self, index: usize) -> String {
        self.name().map_or_else(|| index.to_string(), ToString::to_string)
    }
}

/// A reference to a disk or a NIC of an instance.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum DeviceRef {
    Index(usize),
    /// `-1`.
    Last,
    Id(Uuid),
    Name(DeviceName),
}

impl DeviceRef {
    pub fn parse(text: &str) -> Result<Self, ParamError> {
        let index = || amounts::whole(text).map(DeviceRef::Index);
        let id = || Uuid::try_parse(text).ok().map(DeviceRef::Id);
        let name = || DeviceName::parse(text).map(DeviceRef::Name);
        (text == "-1").then_some(DeviceRef::Last).or_else(index).or_else(id).or_else(name).ok_or_else(|| {
            ParamError(format!("invalid device {}: expected an index, -1, a name or a UUID", shown(text)))
        })
    }

    /// Returns the index of the device. Unless a disk has that name, `sda` and `sdb` stand for disks 0 and 1.
    pub fn find<D: Device>(&self, devices: &[D]) -> Option<usize> {
        match self {
            DeviceRef::Index(index) => Some(*index).filter(|index| *index < devices.len()),
            DeviceRef::Last => devices.len().checked_sub(1),
            DeviceRef::Id(id) => devices.iter().position(|device| device.id() == *id),
            DeviceRef::Name(name) => {
                devices.iter().position(|device| device.name() == Some(name)).or_else(|| {
                    let positional =
                        |name: &DeviceName| ["sda", "sdb"].iter().position(|it| *it == name.as_str());
                    let index = positional(name).filter(|_| D::KIND == "disk")?;
                    // Disk 0 may be the former sdb, which `sda` must not select.
                    devices.get(index)?.name().and_then(positional).is_none().then_some(index)
                })
            }
        }
    }
}

impl fmt::Display for DeviceRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DeviceRef::Index(index) => index.fmt(f),
            DeviceRef::Last => f.write_str("-1"),
            DeviceRef::Id(id) => id.fmt(f),
            DeviceRef::Name(name) => name.fmt(f),
        }
    }
}

impl TryFrom<String> for DeviceRef {
    type Error = ParamError;
    fn try_from(text: String) -> Result<Self, ParamError> {
        DeviceRef::parse(&text)
    }
}

impl From<DeviceRef> for String {
    fn from(device: DeviceRef) -> String {
        device.to_string()
    }
}
