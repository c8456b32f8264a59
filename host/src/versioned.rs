//! Versioned JSON: the version is read before the content, and no field is dropped.
//!
//! A file without a version was written by release 0.1.0 and counts as version 1. Raise a format's version whenever a field is
//! added or changes its meaning, and keep the reader of the version before: older programs then refuse the file by name.

use std::{fmt::Display, path::Path};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;

use crate::{FileError, MODE_PRIVATE, VERSION, read_if_there, write_atomic};

/// `node/node.json`, written by the node daemon and also read by the master daemon.
pub const NODE_FILE: JsonFormat = JsonFormat { version: 1 };
/// `master/member.json`, written by the master daemon and read by the node daemon.
pub const MEMBER_FILE: JsonFormat = JsonFormat { version: 1 };

/// Data in a format version that this program does not know yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{what} has format version {found}, and Muster {VERSION} reads versions up to {known}: use the newer release that wrote it"
)]
pub struct NewerFormat {
    /// The file, record or message.
    pub what: String,
    pub found: u32,
    pub known: u32,
}

impl NewerFormat {
    /// Refuses a version above `known`.
    pub fn check(what: impl Display, found: u32, known: u32) -> Result<(), Self> {
        if found > known { Err(Self { what: what.to_string(), found, known }) } else { Ok(()) }
    }
}

/// An error in reading versioned JSON.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Newer(#[from] NewerFormat),
    /// Using the rest would lose this field at the next write.
    #[error(
        "{what} has the field {field}, which Muster {VERSION} does not know: use the newer release that wrote it"
    )]
    UnknownField { what: String, field: String },
    #[error("{what} is damaged")]
    Damaged {
        what: String,
        #[source]
        source: serde_json::Error,
    },
}

impl FormatError {
    /// Tells damage, which a caller may recover from, from data that must be left alone.
    pub fn is_damage(&self) -> bool {
        matches!(self, FormatError::Damaged { .. })
    }
}

fn damaged(what: &impl Display) -> impl Fn(serde_json::Error) -> FormatError {
    move |source| FormatError::Damaged { what: what.to_string(), source }
}

/// A JSON object with a `version` beside its fields.
#[derive(Debug, Clone, Copy)]
pub struct JsonFormat {
    /// The version that is written, and the newest that is read.
    pub version: u32,
}

#[derive(Serialize)]
struct WithVersion<'a, T> {
    version: u32,
    #[serde(flatten)]
    content: &'a T,
}

#[derive(Deserialize)]
struct OnlyVersion {
    version: Option<u32>,
}

impl JsonFormat {
    /// Encodes a struct as one line, without a line end.
    pub fn encode(self, content: &impl Serialize) -> String {
        serde_json::to_string(&WithVersion { version: self.version, content })
            .expect("a struct of plain data")
    }

    /// Replaces a private file, durably and atomically.
    pub fn write(self, path: &Path, content: &impl Serialize) -> Result<(), FileError> {
        let text = serde_json::to_vec_pretty(&WithVersion { version: self.version, content });
        write_atomic(path, &text.expect("a struct of plain data"), MODE_PRIVATE)
    }

    /// Reads only the version, and refuses a newer one. `what` names the data in errors.
    pub fn check(self, what: impl Display, text: &[u8]) -> Result<u32, FormatError> {
        let OnlyVersion { version } = serde_json::from_slice(text).map_err(damaged(&what))?;
        let version = version.unwrap_or(1);
        NewerFormat::check(what, version, self.version)?;
        Ok(version)
    }

    /// Checks the version and decodes all fields.
    pub fn decode<T: Serialize + DeserializeOwned>(
        self,
        what: impl Display,
        text: &[u8],
    ) -> Result<T, FormatError> {
        self.check(&what, text)?;
        let mut fields: serde_json::Map<String, Value> =
            serde_json::from_slice(text).map_err(damaged(&what))?;
        fields.remove("version");
        decode_whole(what, &Value::Object(fields))
    }

    /// Reads and decodes a file; `None` only if it does not exist.
    pub fn read<T: Serialize + DeserializeOwned>(self, path: &Path) -> Result<Option<T>, FormatError> {
        read_if_there(path)?.map(|text| self.decode(path.display(), &text)).transpose()
    }
}

/// Decodes a value, and refuses it if encoding the result would leave out one of its fields, at any depth.
fn decode_whole<T: Serialize + DeserializeOwned>(
    what: impl Display,
    value: &Value,
) -> Result<T, FormatError> {
    let decoded = T::deserialize(value).map_err(damaged(&what))?;
    let kept = serde_json::to_value(&decoded).map_err(damaged(&what))?;
    check_whole(what, value, &kept).map(|()| decoded)
}

/// Refuses data that has lost a field in being decoded and encoded again.
pub fn check_whole(what: impl Display, read: &Value, kept: &Value) -> Result<(), FormatError> {
    match dropped_field(read, kept) {
        Some(field) => Err(FormatError::UnknownField { what: what.to_string(), field }),
        None => Ok(()),
    }
}

/// Returns the path of the first field that `read` has and `kept` lacks. An empty map may be left out when encoding.
fn dropped_field(read: &Value, kept: &Value) -> Option<String> {
    match (read, kept) {
        (Value::Object(read), Value::Object(kept)) => {
            read.iter().find_map(|(name, read)| match kept.get(name) {
                Some(kept) => dropped_field(read, kept).map(|rest| format!("{name}.{rest}")),
                None => read.as_object().is_none_or(|map| !map.is_empty()).then(|| name.clone()),
            })
        }
        (Value::Array(read), Value::Array(kept)) => {
            let mut pairs = read.iter().zip(kept).enumerate();
            pairs.find_map(|(index, (read, kept))| Some(format!("{index}.{}", dropped_field(read, kept)?)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORMAT: JsonFormat = JsonFormat { version: 2 };

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Guest {
        disks: Vec<Disk>,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Disk {
        File { size: u64 },
    }

    fn decode(text: &str) -> Result<Guest, String> {
        FORMAT.decode("guest.json", text.as_bytes()).map_err(|error| error.to_string())
    }

    #[test]
    fn the_version_comes_first_and_may_be_missing() {
        let guest = Guest { disks: vec![Disk::File { size: 1 }] };
        let text = FORMAT.encode(&guest);
        assert_eq!(text, r#"{"version":2,"disks":[{"kind":"File","size":1}]}"#);
        assert_eq!(decode(&text), Ok(guest));
        assert_eq!(FORMAT.check("guest.json", br#"{"disks":[]}"#).unwrap(), 1);
    }

    #[test]
    fn a_newer_version_is_refused_whatever_its_content() {
        let error = decode(r#"{"disks":7,"version":3}"#).unwrap_err();
        assert!(error.starts_with("guest.json has format version 3, and Muster "), "{error}");
        assert!(error.contains("versions up to 2"), "{error}");
    }

    #[test]
    fn an_unknown_field_is_named_at_any_depth() {
        let error = decode(r#"{"disks":[{"kind":"File","size":1,"pool":"ssd"}]}"#).unwrap_err();
        assert!(error.starts_with("guest.json has the field disks.0.pool, "), "{error}");
    }

    #[test]
    fn only_a_missing_file_is_absent() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("guest.json");
        assert_eq!(FORMAT.read::<Guest>(&path).unwrap(), None);
        for text in ["", "{", "[]", "null", r#"{"version":"x"}"#] {
            std::fs::write(&path, text).unwrap();
            assert!(FORMAT.read::<Guest>(&path).unwrap_err().is_damage(), "{text}");
        }
        assert!(matches!(FORMAT.read::<Guest>(folder.path()), Err(FormatError::File(_))));
    }
}
