//! The key and the credentials of a remote. They are stored with the cluster's keys, and jobs name them by a UUID.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Backend, Location};

/// The secrets of a remote. An empty one is unset.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secrets {
    /// restic's password.
    pub key: String,
    pub access_key_id: String,
    pub secret_access_key: String,
    pub region: String,
    /// The PEM certificates that replace the system's for an S3 server.
    pub ca: String,
    pub ssh_key: String,
    pub known_hosts: String,
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<secrets>")
    }
}

impl Secrets {
    /// The limit of each value.
    pub const BYTES_MAX: u16 = 16 * 1024;

    fn values(&mut self) -> [&mut String; 7] {
        let Secrets { key, access_key_id, secret_access_key, region, ca, ssh_key, known_hosts } = self;
        [key, access_key_id, secret_access_key, region, ca, ssh_key, known_hosts]
    }

    /// Parses S3 credentials: shell assignments, or one profile of an AWS credentials file.
    ///
    /// # Errors
    /// Names the line, and never quotes it.
    pub fn parse_credentials(text: &str) -> Result<Self, String> {
        let mut secrets = Secrets::default();
        let lines = text.lines().map(str::trim).zip(1..);
        for (line, number) in lines.filter(|(line, _)| !line.is_empty() && !line.starts_with(['#', '['])) {
            let (name, value) =
                line.strip_prefix("export ").unwrap_or(line).split_once('=').unwrap_or_default();
            let field = match name.trim().to_ascii_uppercase().as_str() {
                "AWS_ACCESS_KEY_ID" => &mut secrets.access_key_id,
                "AWS_SECRET_ACCESS_KEY" => &mut secrets.secret_access_key,
                "AWS_DEFAULT_REGION" | "REGION" => &mut secrets.region,
                _ => {
                    return Err(format!(
                        "line {number} does not set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY or AWS_DEFAULT_REGION"
                    ));
                }
            };
            if !field.is_empty() {
                return Err(format!("line {number} repeats a setting: keep only one profile"));
            }
            *field = unquoted(value.trim())
                .ok_or_else(|| format!("line {number} has an unclosed quote, or text after its value"))?
                .to_owned();
        }
        if secrets.access_key_id.is_empty() || secrets.secret_access_key.is_empty() {
            return Err("it must set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".to_owned());
        }
        Ok(secrets)
    }

    /// Replaces the values that `change` sets.
    ///
    /// # Errors
    /// If one cannot be passed to restic.
    pub fn changed(mut self, mut change: Secrets) -> Result<Self, &'static str> {
        for (old, new) in self.values().into_iter().zip(change.values()).filter(|(_, new)| !new.is_empty()) {
            if new.len() > Self::BYTES_MAX.into() || new.contains('\0') {
                return Err("a key or credential must be text of at most 16 KiB");
            }
            std::mem::swap(old, new);
        }
        Ok(self)
    }

    /// Names the flags that a location needs in addition. Without S3 credentials, restic would use those of the host.
    pub fn missing(&self, location: &Location) -> Option<&'static str> {
        match location.backend() {
            _ if self.key.is_empty() => Some("--key-file"),
            Backend::S3 if self.access_key_id.is_empty() || self.secret_access_key.is_empty() => {
                Some("--credentials-file")
            }
            Backend::Sftp(_) if self.ssh_key.is_empty() || self.known_hosts.is_empty() => {
                Some("--ssh-key-file and --known-hosts-file")
            }
            Backend::S3 | Backend::Sftp(_) | Backend::Directory => None,
        }
    }

    /// Removes the secrets from a message.
    pub fn redact(&self, message: &str) -> String {
        let set = [&self.key, &self.secret_access_key].into_iter().filter(|it| !it.is_empty());
        set.fold(message.to_owned(), |text, secret| text.replace(secret, "<secret>"))
    }
}

/// Returns the value of an assignment without its quotes and without a comment after it. Nothing is expanded.
fn unquoted(text: &str) -> Option<&str> {
    let (value, rest) = match text.chars().next() {
        Some(quote @ ('"' | '\'')) => text[1..].split_once(quote)?,
        _ => text.split_at(text.find(char::is_whitespace).unwrap_or(text.len())),
    };
    let is_comment = rest.starts_with(char::is_whitespace) && rest.trim_start().starts_with(['#', ';']);
    (rest.is_empty() || is_comment).then_some(value)
}
