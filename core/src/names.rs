//! Validated names and sizes. They are parsed once, on input, and never checked again.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The longest name in bytes.
pub const NAME_BYTES_MAX: usize = 253;

/// An invalid name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{what} {text:?} is not valid: {why}")]
pub struct NameError {
    what: &'static str,
    text: String,
    why: &'static str,
}

/// Longest part of a refused text that an error repeats, in characters.
const ERROR_TEXT_CHARS_MAX: usize = 80;

impl NameError {
    /// What is wrong, without the text itself.
    pub fn why(&self) -> &'static str {
        self.why
    }
}

fn check(what: &'static str, text: &str, name: &str) -> Result<(), NameError> {
    let why = if name.is_empty() {
        "it is empty"
    } else if name.len() > NAME_BYTES_MAX {
        "it is longer than 253 characters"
    } else if !name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b)) {
        "only letters, digits, hyphens, underscores and dots are allowed"
    } else if name.split('.').any(str::is_empty) {
        "it starts or ends with a dot, or has two dots in a row"
    } else if name.starts_with('-') {
        "it starts with a hyphen"
    } else {
        return Ok(());
    };
    Err(NameError { what, text: text.chars().take(ERROR_TEXT_CHARS_MAX).collect(), why })
}

/// Normalises a host name as DNS compares it: lower case, without a trailing dot.
fn host_name(what: &'static str, text: &str) -> Result<String, NameError> {
    let name = text.strip_suffix('.').filter(|name| !name.is_empty()).unwrap_or(text);
    check(what, text, name)?;
    Ok(name.to_ascii_lowercase())
}

/// Checks a name that keeps its case.
fn label(what: &'static str, text: &str) -> Result<String, NameError> {
    check(what, text, text)?;
    Ok(text.to_owned())
}

/// Checks a label that is no keyword of the NIC parameter `security_groups`.
fn security_group_name(what: &'static str, text: &str) -> Result<String, NameError> {
    if is_none(text) || text.eq_ignore_ascii_case("default") {
        return Err(NameError { what, text: text.to_owned(), why: "it is a reserved word" });
    }
    label(what, text)
}

/// Checks `NAME` or `NAME+VARIANT`.
fn os_name(what: &'static str, text: &str) -> Result<String, NameError> {
    text.splitn(2, '+').try_for_each(|part| check(what, text, part))?;
    Ok(text.to_owned())
}

/// The name under which the built-in allocator stands in for Ganeti's.
pub const BUILT_IN_ALLOCATOR: &str = "hail";

/// Checks an allocator's name. Ganeti writes `.` for the default one.
fn allocator_name(what: &'static str, text: &str) -> Result<String, NameError> {
    label(what, if text == "." { BUILT_IN_ALLOCATOR } else { text })
}

/// Whether a text can be the name of a caller or of a caller's group.
pub(crate) fn is_subject_name(name: &str) -> bool {
    /// OpenID Connect allows a subject of this length.
    const BYTES_MAX: usize = 255;
    (1..=BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control) && name.trim() == name
}

/// Whether a value is the keyword `none`, in any case.
pub fn is_none(text: &str) -> bool {
    text.eq_ignore_ascii_case("none")
}

macro_rules! name_type {
    ($(#[$doc:meta])* $name:ident, $what:literal, $normalize:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(try_from = "String")]
        pub struct $name(String);

        impl $name {
            /// Parses a name.
            ///
            /// # Errors
            /// When the text breaks the rules for names.
            pub fn parse(text: &str) -> Result<Self, NameError> {
                $normalize($what, text).map($name)
            }

            /// The name as text.
            pub fn as_str(&self) -> &str {
                &self.0
            }

            /// The known name that is meant: this one, or the only one that has a dot and more after it.
            pub fn meant<'a, V>(&self, known: &'a crate::shared_map::SharedMap<Self, V>) -> Option<&'a Self> {
                let mut longer = known.from(self).map(|(name, _)| name).take_while(|name| name.0.starts_with(&self.0)).peekable();
                if let Some(name) = longer.next_if(|name| *name == self) {
                    return Some(name);
                }
                let mut longer = longer.filter(|name| name.0.as_bytes()[self.0.len()] == b'.');
                let first = longer.next()?;
                longer.next().is_none().then_some(first)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl TryFrom<String> for $name {
            type Error = NameError;
            fn try_from(text: String) -> Result<Self, NameError> {
                Self::parse(&text)
            }
        }

        impl From<$name> for String {
            fn from(name: $name) -> String {
                name.0
            }
        }
    };
}

name_type!(
    /// A node's name: a label, never resolved by DNS.
    NodeName,
    "node name",
    host_name
);
name_type!(InstanceName, "instance name", host_name);
name_type!(ClusterName, "cluster name", host_name);
name_type!(
    /// The name of an OS definition, optionally with `+` and a variant; `none` makes empty disks.
    OsName,
    "OS name",
    os_name
);
name_type!(
    /// The name of a remote client's certificate.
    ClientName,
    "client name",
    label
);

name_type!(
    /// The file name of an allocator program, or [`BUILT_IN_ALLOCATOR`].
    AllocatorName,
    "allocator name",
    allocator_name
);

name_type!(
    /// The name of a group of nodes.
    GroupName,
    "group name",
    label
);
name_type!(
    /// The name of a network.
    NetworkName,
    "network name",
    label
);

name_type!(
    /// The name of a security group: `NAME` for one of the cluster, and `PROJECT.NAME` for one of a project.
    SecurityGroupName,
    "security group name",
    security_group_name
);

name_type!(SnapshotName, "snapshot name", label);
name_type!(ScheduleName, "schedule name", label);
name_type!(RemoteName, "remote name", label);
name_type!(ProjectName, "project name", label);
name_type!(UserName, "user name", label);
name_type!(TokenName, "token name", label);
name_type!(
    /// The common start of the file names of a backup generation.
    GenerationName,
    "generation name",
    label
);

impl OsName {
    /// Whether this is the name of no definition at all.
    pub fn is_none(&self) -> bool {
        self.0 == "none"
    }

    /// Returns the name of the definition, without the variant.
    pub fn base(&self) -> OsName {
        OsName(self.0.split_once('+').map_or(self.as_str(), |(base, _)| base).to_owned())
    }

    pub fn variant(&self) -> Option<&str> {
        self.0.split_once('+').map(|(_, variant)| variant)
    }
}

/// Most names that are offered for a short one.
const MEANT_MAX: usize = 5;

/// Says that a name is not known, with those that it may be short for or the nearest one.
pub fn unknown<'a>(what: &str, name: &str, known: impl Iterator<Item = &'a str>) -> String {
    let known: Vec<&str> = known.collect();
    let is_short_for = |known: &&&str| known.strip_prefix(name).is_some_and(|rest| rest.starts_with('.'));
    let longer: Vec<&str> = known.iter().filter(is_short_for).take(MEANT_MAX).copied().collect();
    if !longer.is_empty() {
        return format!("there is no {what} {name}; it may be short for {}", longer.join(" or "));
    }
    match nearest(name, known.into_iter()) {
        Some(near) => format!("there is no {what} {name}; did you mean {near}?"),
        None => format!("there is no {what} {name}"),
    }
}

/// The known name nearest to an unknown one, if any is near enough to be meant.
pub fn nearest<'a>(unknown: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let limit = (unknown.chars().count() / 3).max(2);
    let unknown = unknown.to_ascii_lowercase();
    let distances = known.map(|name| (strsim::levenshtein(&unknown, &name.to_ascii_lowercase()), name));
    distances.filter(|(d, _)| *d <= limit).min().map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_labels_with_dots_between() {
        for good in ["a", "web1", "web-1.example.org", "0"] {
            assert!(NodeName::parse(good).is_ok(), "{good}");
        }
        let long = "a".repeat(254);
        for bad in ["", ".", "-a", ".a", "a..", "a..b", "a b", "a\n", "a\0", "ä", long.as_str()] {
            assert!(NodeName::parse(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn host_names_are_normalized_and_other_names_keep_their_case() {
        assert_eq!(InstanceName::parse("DB_1.Example.org.").unwrap().as_str(), "db_1.example.org");
        assert_eq!(NodeName::parse("Node1.").unwrap().as_str(), "node1");
        assert_eq!(GroupName::parse("Rack_1").unwrap().as_str(), "Rack_1");
        assert_eq!(NetworkName::parse("officeNAT").unwrap().as_str(), "officeNAT");
        assert_eq!(OsName::parse("My_os").unwrap().as_str(), "My_os");
        assert!(OsName::parse("..").is_err() && GroupName::parse("a.").is_err());
        assert_eq!(nearest("OFFICENAT", ["officeNAT"].into_iter()), Some("officeNAT"));
    }

    #[test]
    fn nearest_names_what_was_meant() {
        let known = ["node1", "node2", "storage"];
        assert_eq!(nearest("nodee1", known.into_iter()), Some("node1"));
        assert_eq!(nearest("storag", known.into_iter()), Some("storage"));
        assert_eq!(nearest("completely-other", known.into_iter()), None);
        assert_eq!(
            unknown("node", "nodee1", known.into_iter()),
            "there is no node nodee1; did you mean node1?"
        );
        let longer = ["web1.example.org", "web2.a.org", "web2.b.org", "web22.a.org"];
        assert_eq!(
            unknown("instance", "web2", longer.into_iter()),
            "there is no instance web2; it may be short for web2.a.org or web2.b.org"
        );
    }
}
