//! Parsers for single protobuf fields. Each field is parsed once, and an error names the field, its value and what was
//! expected.

use std::{net::IpAddr, str::FromStr};

use muster_core::{
    cloud_init::CloudInitError,
    devices::{DeviceRef, Mac},
    disk_template::DiskTemplate,
    firewall::RuleError,
    hypervisor::HypervisorKind,
    names::{ClientName, ClusterName, GroupName, InstanceName, NameError, NetworkName, NodeName, OsName},
    networks::RangeError,
    node_access::NodeAccessError,
    params::{NicParams, ParamChange, ParamError},
    tags::TagError,
};
use muster_host::error_chain;
use uuid::Uuid;

/// Longest part of a wrong value that an error repeats, in characters.
const VALUE_CHARS_MAX: usize = 80;

/// An invalid protobuf message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WireError {
    /// A field without which the message has no meaning.
    #[error("{field} is missing")]
    Missing { field: &'static str },
    /// A value that is not allowed.
    #[error("{field} is not valid: {value:?}: {right}")]
    Wrong {
        field: &'static str,
        /// The value, cut when it is long.
        value: String,
        right: &'static str,
    },
    /// A text that is no range of addresses and no beginning of them.
    #[error("{field} is not valid")]
    Range {
        field: &'static str,
        #[source]
        source: RangeError,
    },
    /// A text that is no rule or service of the firewall.
    #[error("{field} is not valid")]
    Rule {
        field: &'static str,
        #[source]
        source: RuleError,
    },
    /// A text that is no tag.
    #[error("{field} is not valid")]
    Tag {
        field: &'static str,
        #[source]
        source: TagError,
    },
    /// A text that is no name.
    #[error("{field} is not valid")]
    Name {
        field: &'static str,
        #[source]
        source: NameError,
    },
    /// A text that is no pattern of a command, or no path of a file.
    #[error("{field} is not valid")]
    Allowed {
        field: &'static str,
        #[source]
        source: NodeAccessError,
    },
    /// An invalid SSH key or invalid user data.
    #[error("{field} is not valid")]
    CloudInit {
        field: &'static str,
        #[source]
        source: CloudInitError,
    },
    /// An invalid parameter or device setting.
    #[error("{field} is not valid")]
    Params {
        field: &'static str,
        #[source]
        source: ParamError,
    },
    /// Invalid notes of an instance.
    #[error(transparent)]
    Notes(muster_core::notes::NotesError),
}

impl WireError {
    /// A wrong value; what is long is cut.
    pub(crate) fn wrong(field: &'static str, value: &str, right: &'static str) -> Self {
        WireError::Wrong { field, value: value.chars().take(VALUE_CHARS_MAX).collect(), right }
    }
}

/// Reads a hypervisor's name.
pub(crate) fn hypervisor(field: &'static str, text: &str) -> Result<HypervisorKind, WireError> {
    HypervisorKind::parse(&text.to_ascii_lowercase())
        .ok_or_else(|| WireError::wrong(field, text, "expected fake or qemu"))
}

/// Reads how disks are kept.
pub(crate) fn disk_template(field: &'static str, text: &str) -> Result<DiskTemplate, WireError> {
    let right = "expected diskless, file, mirror (also remote_raid1, drbd), sharedfile, plain, rbd or ext";
    DiskTemplate::parse(&text.to_ascii_lowercase()).ok_or_else(|| WireError::wrong(field, text, right))
}

/// Reads the short form of the NIC parameters `mode` and `link`.
pub(crate) fn nic(field: &'static str, text: &str) -> Result<ParamChange<NicParams>, WireError> {
    let right =
        "expected none, user or bridge:NAME, where NAME has at most 15 letters, digits, dots and hyphens";
    ParamChange::from_short_form(text).ok_or_else(|| WireError::wrong(field, text, right))
}

/// Reads a MAC address.
pub(crate) fn mac(field: &'static str, text: &str) -> Result<Mac, WireError> {
    Mac::parse(text).ok_or_else(|| WireError::wrong(field, text, "expected a unicast MAC address"))
}

/// Adds the field's name to an error in parameters.
pub(crate) fn params<T>(field: &'static str, parsed: Result<T, ParamError>) -> Result<T, WireError> {
    parsed.map_err(|source| WireError::Params { field, source })
}

/// Refuses a list with too many items.
pub(crate) fn count(
    field: &'static str,
    count: usize,
    max: usize,
    right: &'static str,
) -> Result<(), WireError> {
    if count > max { Err(WireError::wrong(field, &format!("{count} items"), right)) } else { Ok(()) }
}

impl From<WireError> for tonic::Status {
    fn from(error: WireError) -> Self {
        tonic::Status::invalid_argument(error_chain(&error))
    }
}

/// Patterns of commands or paths of files.
pub(crate) fn all_parsed<T: FromStr<Err = NodeAccessError>>(
    field: &'static str,
    texts: &[String],
) -> Result<Vec<T>, WireError> {
    count(field, texts.len(), 4096, "expected at most 4096")?;
    let parse = |text: &String| text.parse().map_err(|source| WireError::Allowed { field, source });
    texts.iter().map(parse).collect()
}

/// The same as texts.
pub(crate) fn all_texts<T: Into<String>>(values: impl IntoIterator<Item = T>) -> Vec<String> {
    values.into_iter().map(Into::into).collect()
}

/// A text that must not be empty.
pub(crate) fn present<'a>(field: &'static str, text: &'a str) -> Result<&'a str, WireError> {
    if text.is_empty() { Err(WireError::Missing { field }) } else { Ok(text) }
}

/// A node's name.
///
/// # Errors
/// When it is missing or breaks the rules for names.
pub fn node(field: &'static str, text: &str) -> Result<NodeName, WireError> {
    NodeName::parse(present(field, text)?).map_err(|source| WireError::Name { field, source })
}

/// An instance's name.
///
/// # Errors
/// When it is missing or breaks the rules for names.
pub fn instance(field: &'static str, text: &str) -> Result<InstanceName, WireError> {
    InstanceName::parse(present(field, text)?).map_err(|source| WireError::Name { field, source })
}

/// A cluster's name.
///
/// # Errors
/// When it is missing or breaks the rules for names.
pub fn cluster(field: &'static str, text: &str) -> Result<ClusterName, WireError> {
    ClusterName::parse(present(field, text)?).map_err(|source| WireError::Name { field, source })
}

/// A client's name.
///
/// # Errors
/// When it is missing or breaks the rules for names.
pub fn client(field: &'static str, text: &str) -> Result<ClientName, WireError> {
    ClientName::parse(present(field, text)?).map_err(|source| WireError::Name { field, source })
}

/// The name of a group of nodes.
///
/// # Errors
/// When it is missing or breaks the rules for names.
pub fn group(field: &'static str, text: &str) -> Result<GroupName, WireError> {
    GroupName::parse(present(field, text)?).map_err(|source| WireError::Name { field, source })
}

/// A network's name. `none` is the word for no network.
///
/// # Errors
/// When it is missing or breaks the rules for names.
pub fn network(field: &'static str, text: &str) -> Result<NetworkName, WireError> {
    if muster_core::names::is_none(text) {
        return Err(WireError::wrong(field, text, "this word is reserved and means no network"));
    }
    NetworkName::parse(present(field, text)?).map_err(|source| WireError::Name { field, source })
}

/// The name of an OS definition.
///
/// # Errors
/// When it is missing or breaks the rules for names.
pub fn os(field: &'static str, text: &str) -> Result<OsName, WireError> {
    OsName::parse(present(field, text)?).map_err(|source| WireError::Name { field, source })
}

/// A uuid.
///
/// # Errors
/// When it is missing or no uuid.
pub fn uuid(field: &'static str, text: &str) -> Result<Uuid, WireError> {
    Uuid::try_parse(present(field, text)?).map_err(|_| WireError::wrong(field, text, "expected a UUID"))
}

/// An address.
///
/// # Errors
/// When it is missing or no address.
pub fn ip(field: &'static str, text: &str) -> Result<IpAddr, WireError> {
    let right = "expected an IPv4 or IPv6 address, for example 192.0.2.10";
    let ip: IpAddr = present(field, text)?.parse().map_err(|_| WireError::wrong(field, text, right))?;
    // ::ffff:192.0.2.1 is 192.0.2.1, and must not pass for another address.
    Ok(ip.to_canonical())
}

/// Reads a reference to a disk or a NIC.
///
/// # Errors
/// When it is missing, or is neither an index nor a name nor a UUID.
pub fn device(field: &'static str, text: &str) -> Result<DeviceRef, WireError> {
    let wrong = |_| WireError::wrong(field, text, "expected an index, -1, a name or a UUID");
    DeviceRef::parse(present(field, text)?).map_err(wrong)
}

/// A text for people and scripts: bounded, without NUL.
pub(crate) fn text(
    field: &'static str,
    text: String,
    bytes_max: usize,
    right: &'static str,
) -> Result<String, WireError> {
    if text.len() > bytes_max || text.contains('\0') {
        Err(WireError::wrong(field, &text, right))
    } else {
        Ok(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_field_value_and_what_is_right() {
        let check = |error: WireError, text: &str| {
            let status = tonic::Status::from(error);
            assert_eq!((status.code(), status.message()), (tonic::Code::InvalidArgument, text));
        };
        check(
            ip("ip", "1.2.3").unwrap_err(),
            "ip is not valid: \"1.2.3\": expected an IPv4 or IPv6 address, for example 192.0.2.10",
        );
        check(device("disk", "").unwrap_err(), "disk is missing");
        check(
            node("primary", "a\0b").unwrap_err(),
            "primary is not valid: node name \"a\\0b\" is not valid: only letters, digits, hyphens, underscores and dots are allowed",
        );
        let long = tonic::Status::from(uuid("disk_uuid", &"x".repeat(100_000)).unwrap_err());
        assert!(long.message().len() < 150, "{}", long.message());
    }
}
