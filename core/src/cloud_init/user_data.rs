//! cloud-init user data, which may contain secrets.

use std::{fmt, sync::Arc};

use serde::{Deserialize, Serialize};

use super::CloudInitError;
use crate::params::REDACTED;

/// The size limit. The data is part of the instance's record, which is written with each change of the instance.
pub const USER_DATA_BYTES_MAX: usize = 64 * 1024;
/// The beginnings by which cloud-init recognises a format other than MIME, in any case. It ignores other data.
const HEADERS: [&str; 6] =
    ["#cloud-config", "#!", "#include", "#cloud-boothook", "#part-handler", "## template: jinja"];
/// cloud-init reads data as a MIME message if this many bytes at its start contain that header, in any case.
const MIME_WINDOW_BYTES: usize = 4096;
const MIME_HEADER: &[u8] = b"mime-version:";

/// User data, or none if it is empty. Its `Debug` output omits the content.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct UserData(Arc<str>);

impl UserData {
    /// Checks the size, and that cloud-init recognises the format. The text is kept unchanged.
    pub fn parse(text: &str) -> Result<Self, CloudInitError> {
        let data = Self::parse_unchecked(text)?;
        if data.is_ignored() {
            let why = format!(
                "it does not start with #cloud-config or #!, and has no MIME-Version header in its first {MIME_WINDOW_BYTES} bytes"
            );
            return Err(CloudInitError(format!(
                "invalid user data: cloud-init would ignore it, because {why}"
            )));
        }
        Ok(data)
    }

    /// Accepts text in any format: that of another program which reads seeds, or data that is stored already.
    pub fn parse_unchecked(text: &str) -> Result<Self, CloudInitError> {
        let invalid = |why: String| Err(CloudInitError(format!("invalid user data: {why}")));
        if text.len() > USER_DATA_BYTES_MAX {
            return invalid(format!("it has {} bytes, and the limit is {USER_DATA_BYTES_MAX}", text.len()));
        }
        if text.contains('\0') {
            return invalid("it is not text; decompress it first".to_owned());
        }
        if text == REDACTED {
            return invalid(format!("{REDACTED} is a placeholder; submit the data itself"));
        }
        Ok(UserData(text.into()))
    }

    /// Whether it has content that cloud-init ignores.
    pub fn is_ignored(&self) -> bool {
        let (bytes, start) = (self.0.as_bytes(), self.0.trim_start().to_ascii_lowercase());
        let mut window = bytes[..bytes.len().min(MIME_WINDOW_BYTES)].windows(MIME_HEADER.len());
        let is_mime = window.any(|part| part.eq_ignore_ascii_case(MIME_HEADER));
        !["", REDACTED].contains(&self.expose())
            && !is_mime
            && !HEADERS.iter().any(|header| start.starts_with(header))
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
        for text in [
            "",
            "#cloud-config\n",
            "\n#!/bin/sh\n",
            "From nobody Mon Jan  5 10:00:00 2026\nMIME-Version: 1.0\n",
        ] {
            assert_eq!(UserData::parse(text).unwrap().expose(), text);
        }
        for (text, expected) in [
            ("password: hunter2", "does not start with #cloud-config"),
            ("Content-Type: multipart/mixed; boundary=x\n", "no MIME-Version header"),
            (&format!("X: {}\nMIME-Version: 1.0\n", "x".repeat(4080)), "in its first 4096 bytes"),
            (REDACTED, "is a placeholder"),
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
