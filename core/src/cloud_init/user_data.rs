//! cloud-init user data, which may contain secrets.

use std::{fmt, sync::Arc};

use serde::{Deserialize, Serialize};

use super::CloudInitError;
use crate::params::REDACTED;

/// The size limit. The data is part of the instance's record, which is written with each change of the instance.
pub const USER_DATA_BYTES_MAX: usize = 64 * 1024;
/// The beginnings by which cloud-init recognises a format, in any case. It ignores other data.
const HEADERS: [&str; 8] = [
    "#cloud-config",
    "#!",
    "#include",
    "#cloud-boothook",
    "#part-handler",
    "## template: jinja",
    "content-type:",
    "mime-version:",
];

/// User data, or none if it is empty. Its `Debug` output omits the content.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct UserData(Arc<str>);

impl UserData {
    /// Checks the size and the format. The text is kept unchanged.
    pub fn parse(text: &str) -> Result<Self, CloudInitError> {
        let invalid = |why: String| Err(CloudInitError(format!("invalid user data: {why}")));
        if text.len() > USER_DATA_BYTES_MAX {
            return invalid(format!("it has {} bytes, and the limit is {USER_DATA_BYTES_MAX}", text.len()));
        }
        if text.contains('\0') {
            return invalid("it is not text; decompress it first".to_owned());
        }
        let start = text.trim_start().to_ascii_lowercase();
        if !text.is_empty() && !HEADERS.iter().any(|header| start.starts_with(header)) {
            let expected = "#cloud-config, #! or a MIME header";
            return invalid(format!("cloud-init would ignore it, because it does not start with {expected}"));
        }
        Ok(UserData(text.into()))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the content, which must reach only the store and the guest.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Returns a placeholder for the content. [`UserData::parse`] refuses it, so it cannot be submitted again by mistake.
    #[must_use]
    pub fn redacted(&self) -> Self {
        if self.is_empty() { UserData::default() } else { UserData(REDACTED.into()) }
    }
}

impl fmt::Debug for UserData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "UserData({} bytes)", self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_formats_that_cloud_init_recognises_are_accepted() {
        for text in ["", "#cloud-config\n", "\n#!/bin/sh\n", "Content-Type: multipart/mixed; boundary=x\n"] {
            assert_eq!(UserData::parse(text).unwrap().expose(), text);
        }
        for (text, expected) in [
            ("password: hunter2", "does not start with #cloud-config"),
            (REDACTED, "does not start with #cloud-config"),
            ("#!\0hunter2", "not text"),
            (&"#!".repeat(USER_DATA_BYTES_MAX), "the limit is 65536"),
        ] {
            let error = UserData::parse(text).unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn debug_output_omits_the_content() {
        assert_eq!(format!("{:?}", UserData::parse("#!hunter2").unwrap()), "UserData(9 bytes)");
    }
}
