//! Notification targets and their settings.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use http::HeaderMap;
use lettre::message::{Mailbox, Mailboxes};
use muster_core::{
    access::Rights,
    certificates::ClientRole,
    duration::parse_ms,
    model::Cluster,
    names::{NodeName, ProjectName},
    text::visible_line,
};
use muster_outbound::Trust;
use openidconnect::url::Url;
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{format::Format, headers};

const VALUE_BYTES_MAX: usize = 2_000;
const CA_BYTES_MAX: usize = 64 * 1024;
const HEADERS_BYTES_MAX: usize = 8 * 1024;
const SECRET_BYTES_MIN: usize = 16;
const SECRETS: [&str; 2] = ["secret", "password"];
/// The settings whose values are keywords, in any case.
const KEYWORDS: [&str; 3] = ["severity", "tls", "format"];
/// A shorter part of a URL or a header is no token, and is more likely a word of the receiver's reason.
const TOKEN_BYTES_MIN: usize = 8;
const REDACTED: &str = "<redacted>";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    /// The built-in target: the hook directories of the master's node.
    #[default]
    Hooks,
    Mail,
    Webhook,
    Heartbeat,
}

impl Kind {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Kind::Hooks => "hooks",
            Kind::Mail => "mail",
            Kind::Webhook => "webhook",
            Kind::Heartbeat => "heartbeat",
        }
    }

    /// Returns the required settings and the optional ones.
    fn settings(self) -> [&'static [&'static str]; 2] {
        match self {
            Kind::Hooks => [&[], &[]],
            Kind::Mail => [
                &["server", "from", "to"],
                &["tls", "user", "password", "helo", "ca", "severity", "projects", "repeat"],
            ],
            Kind::Webhook => {
                [&["url"], &["format", "secret", "headers", "ca", "severity", "projects", "repeat"]]
            }
            Kind::Heartbeat => [&["url"], &["interval", "headers", "ca"]],
        }
    }
}

/// A stored target. It lacks `Debug`, to keep its secrets out of logs.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Target {
    pub(super) uuid: Uuid,
    pub(super) kind: Kind,
    settings: BTreeMap<String, String>,
    /// Empty for the whole cluster. A removed project stays, so that the target never widens.
    projects: BTreeSet<Uuid>,
    /// The number of problem events before it was added.
    pub(super) first_position: u64,
}

impl Target {
    pub fn new(kind: &str, first_position: u64) -> Result<Self, String> {
        let found = [Kind::Mail, Kind::Webhook, Kind::Heartbeat]
            .into_iter()
            .find(|it| it.as_str().eq_ignore_ascii_case(kind));
        let kind = found.ok_or_else(|| invalid("kind", kind, "expected mail, webhook or heartbeat"))?;
        Ok(Target { uuid: Uuid::new_v4(), kind, first_position, ..Target::default() })
    }

    /// Applies settings and checks the result. No error quotes a secret or a URL.
    pub fn with(
        mut self,
        cluster: &Cluster,
        changes: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, String> {
        let (kind, known) = (self.kind.as_str(), self.kind.settings().concat());
        for (name, value) in changes {
            if !known.contains(&&*name) {
                return Err(invalid("setting", &name, format!("a {kind} target has {}", known.join(", "))));
            }
            let (bytes_max, has_lines) = match name.as_str() {
                "ca" => (CA_BYTES_MAX, true),
                "headers" => (HEADERS_BYTES_MAX, true),
                _ => (VALUE_BYTES_MAX, false),
            };
            if value.len() > bytes_max {
                return Err(format!("{name} has {} bytes; the limit is {bytes_max}", value.len()));
            } else if !has_lines && value.contains(char::is_control) {
                return Err(format!("{name} contains a line break or another control character"));
            } else if name == "projects" {
                self.projects = projects(cluster, &value)?;
            } else if value.is_empty() {
                self.settings.remove(&name);
            } else if KEYWORDS.contains(&&*name) {
                self.settings.insert(name, value.to_ascii_lowercase());
            } else {
                self.settings.insert(name, value);
            }
        }
        if let Some(missing) = self.kind.settings()[0].iter().find(|name| self.get(name).is_none()) {
            return Err(format!("a {kind} target needs the setting {missing}"));
        }
        self.settings.iter().try_for_each(|(name, value)| self.check(name, value))?;
        Ok(self)
    }

    fn check(&self, name: &str, value: &str) -> Result<(), String> {
        let one_of = |all: &[&str]| {
            all.contains(&value)
                .then_some(())
                .ok_or_else(|| invalid(name, value, format!("expected {}", all.join(", "))))
        };
        match name {
            "url" => self.url().map(drop),
            "server" => self.server().map(drop),
            "from" | "to" => self.addresses().map(drop),
            "interval" => self.interval().map(drop),
            "repeat" => self.repeat().map(drop),
            "format" => self.format().map(drop),
            "headers" => self.headers().map(drop),
            "helo" => {
                NodeName::parse(value).map(drop).map_err(|_| invalid(name, value, "expected a host name"))
            }
            "ca" => self.trust().map(drop),
            "secret" => self.signing_key().map(drop),
            "severity" => one_of(&["warning", "error"]),
            "tls" => one_of(&["starttls", "implicit", "none"]),
            "user" | "password" if self.get("user").is_some() != self.get("password").is_some() => {
                Err("user and password must be set together".to_owned())
            }
            "password" if self.get("tls") == Some("none") => {
                Err("a password is not sent without TLS".to_owned())
            }
            _ => Ok(()),
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(String::as_str)
    }

    pub(super) fn url(&self) -> Result<Url, String> {
        let url =
            Url::parse(self.get("url").unwrap_or_default()).map_err(|why| format!("invalid url: {why}"))?;
        let is_http = ["http", "https"].contains(&url.scheme());
        is_http.then_some(url).ok_or_else(|| "invalid url: it must start with https:// or http://".to_owned())
    }

    /// Returns the key as Standard Webhooks defines it: base64 after `whsec_`, and otherwise the text itself.
    pub(super) fn signing_key(&self) -> Result<Option<Vec<u8>>, String> {
        let Some(secret) = self.get("secret") else { return Ok(None) };
        let key = match secret.strip_prefix("whsec_") {
            Some(encoded) => {
                BASE64_STANDARD.decode(encoded).map_err(|_| "the secret is not base64 after whsec_")?
            }
            None => secret.into(),
        };
        let bytes = key.len();
        (bytes >= SECRET_BYTES_MIN)
            .then_some(Some(key))
            .ok_or(format!("the secret has {bytes} bytes, and needs {SECRET_BYTES_MIN}"))
    }

    pub(super) fn server(&self) -> Result<(String, u16), String> {
        let text = self.get("server").unwrap_or_default();
        if text.contains('@') {
            return Err("invalid server: the user and the password are separate settings".to_owned());
        }
        let url = Url::parse(&format!("smtp://{text}"))
            .ok()
            .filter(|url| url.authority() == text && url.port() != Some(0));
        let usual = match self.get("tls") {
            Some("implicit") => 465,
            Some("none") => 25,
            Some(_) | None => 587,
        };
        url.and_then(|url| {
            Some((url.host_str()?.trim_matches(['[', ']']).to_owned(), url.port().unwrap_or(usual)))
        })
        .ok_or_else(|| invalid("server", text, "expected HOST or HOST:PORT"))
    }

    /// Returns the sender and the recipients.
    pub(super) fn addresses(&self) -> Result<(Mailbox, Mailboxes), String> {
        let [from, to] = ["from", "to"].map(|name| self.get(name).unwrap_or_default());
        let recipients = to.parse().ok().filter(|all: &Mailboxes| all.iter().next().is_some());
        Ok((
            from.parse().map_err(|_| invalid("from", from, "expected a mail address"))?,
            recipients.ok_or_else(|| invalid("to", to, "expected mail addresses, separated by commas"))?,
        ))
    }

    pub(super) fn interval(&self) -> Result<Duration, String> {
        let text = self.get("interval").unwrap_or("1m");
        let ms = parse_ms(text).ok().filter(|ms| (1_000..=86_400_000).contains(ms));
        ms.map(Duration::from_millis)
            .ok_or_else(|| invalid("interval", text, "expected a time from 1s to 24h"))
    }

    /// Returns the time between reminders of open errors, if the target gets any.
    pub(super) fn repeat(&self) -> Result<Option<Duration>, String> {
        let Some(text) = self.get("repeat") else { return Ok(None) };
        let ms = parse_ms(text).ok().filter(|ms| (10_000..=30 * 86_400_000).contains(ms));
        ms.map(|ms| Some(Duration::from_millis(ms)))
            .ok_or_else(|| invalid("repeat", text, "expected a time from 10s to 30d"))
    }

    pub(super) fn format(&self) -> Result<Format, String> {
        let text = self.get("format").unwrap_or("json");
        let found = Format::ALL.into_iter().find(|(name, _)| *name == text);
        found.map(|(_, format)| format).ok_or_else(|| {
            invalid("format", text, format!("expected {}", Format::ALL.map(|(name, _)| name).join(", ")))
        })
    }

    pub(super) fn headers(&self) -> Result<HeaderMap, String> {
        headers::parse(self.get("headers").unwrap_or_default())
    }

    /// Returns the trusted certificates: the target's own, or else the system's.
    pub(super) fn trust(&self) -> Result<Trust, String> {
        let Some(pem) = self.get("ca") else { return Ok(Trust::system()) };
        Trust::from_pem(pem).ok_or_else(|| "invalid ca: expected certificates in PEM format".to_owned())
    }

    /// Returns the rights of a user who sees what this target gets.
    pub(super) fn rights(&self) -> Rights {
        Rights {
            cluster: self.projects.is_empty().then_some(ClientRole::Reader),
            projects: self.projects.iter().map(|uuid| (*uuid, ClientRole::Reader)).collect(),
            ..Rights::default()
        }
    }

    /// Returns the settings without secrets. Many services put a token into their URL.
    pub fn shown(&self, cluster: &Cluster) -> BTreeMap<String, String> {
        let mut all = self.settings.clone();
        for (name, value) in &mut all {
            match name.as_str() {
                "url" => {
                    *value =
                        self.url().map(|url| url.origin().ascii_serialization()).unwrap_or_default() + "/..."
                }
                "ca" => "custom".clone_into(value),
                "headers" => {
                    let headers = self.headers().unwrap_or_default();
                    *value = Vec::from_iter(headers.keys().map(|it| it.as_str())).join(",");
                }
                name if SECRETS.contains(&name) => REDACTED.clone_into(value),
                _ => {}
            }
        }
        let names = self
            .projects
            .iter()
            .map(|uuid| cluster.project(*uuid).map_or("(removed)", |it| it.name.as_str()));
        all.extend(
            (!self.projects.is_empty()).then(|| ("projects".to_owned(), Vec::from_iter(names).join(","))),
        );
        all
    }

    /// Lists its URL and its headers' values, and those of their parts that may be secrets.
    fn tokens(&self) -> Vec<String> {
        let mut tokens = Vec::new();
        if let Ok(url) = self.url() {
            let user = format!("{}:{}", url.username(), url.password().unwrap_or_default());
            tokens
                .extend([url.to_string(), BASE64_STANDARD.encode(Vec::from_iter(percent_decode_str(&user)))]);
            for part in [url.path(), url.query().unwrap_or_default(), &user]
                .iter()
                .flat_map(|it| it.split(['/', '&', '=', ':']))
            {
                tokens.extend([part.to_owned(), percent_decode_str(part).decode_utf8_lossy().into_owned()]);
            }
        }
        for value in self.headers().unwrap_or_default().values().filter_map(|it| it.to_str().ok()) {
            tokens.extend([value].into_iter().chain(value.split(' ')).map(str::to_owned));
        }
        tokens.retain(|it| it.len() >= TOKEN_BYTES_MIN);
        tokens
    }

    /// Makes an error fit for logs and lists. A server can echo what it was sent.
    pub(super) fn scrubbed(&self, error: &str) -> String {
        let mut secrets = self.tokens();
        if let Some((user, password)) = self.get("user").zip(self.get("password")) {
            secrets.extend([&format!("\0{user}\0{password}"), password].map(|it| BASE64_STANDARD.encode(it)));
        }
        secrets.extend(SECRETS.iter().filter_map(|name| self.get(name)).map(str::to_owned));
        let text = secrets.iter().fold(error.to_owned(), |text, secret| text.replace(secret, REDACTED));
        format!("{:.300}", visible_line(&text))
    }
}

fn projects(cluster: &Cluster, names: &str) -> Result<BTreeSet<Uuid>, String> {
    let uuid = |name: &str| {
        let name = ProjectName::parse(name.trim()).map_err(|why| why.to_string())?;
        Ok(cluster.project_named(&name).map_err(|why| why.message)?.uuid)
    };
    names.split_terminator(',').map(uuid).collect()
}

fn invalid(name: &str, value: &str, why: impl std::fmt::Display) -> String {
    format!("invalid {name} '{:.80}': {why}", visible_line(value))
}
