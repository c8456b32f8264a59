//! Table-driven conversion of messages whose fields have the same names as those of a `core` type. One line in a table
//! generates both directions.
//!
//! Each field is parsed once. An error names the field, its value and what was expected.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use muster_core::{
    access::{Ability, Subject},
    certificates::ClientRole,
    devices::DeviceRef,
    disk_template::DiskTemplate,
    firewall::{GroupNames, Rule},
    groups::AllocPolicy,
    model::backup::{TimeOfDay, TimeZone},
    names::{
        ClientName, ClusterName, GenerationName, GroupName, InstanceName, NetworkName, NodeName, OsName,
        ProjectName, RemoteName, ScheduleName, SecurityGroupName, SnapshotName, TokenName, UserName,
    },
    networks::{MacPrefix, Subnet, Subnet6},
    node_access::FilePath,
    offsite::{Location, SnapshotId},
    ops::{Change, EvacuationScope, FactorRule, Hotplug, IpChange, RebootKind, RollAction},
    storage::{PoolKind, PoolName},
    tags::{Tag, TagObject, Tags},
};
use uuid::Uuid;

use super::{WireError, fields};
use crate::v1;

/// The most that a list in a request holds: as many nodes as a cluster has.
const ITEMS_MAX: usize = 4096;

/// A field: its form in a message, and how it is read and written.
pub(super) trait Field: Sized {
    type Wire;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError>;
    fn write(self) -> Self::Wire;
}

pub(super) trait Message: Sized {
    type Wire;
    fn read(wire: Self::Wire) -> Result<Self, WireError>;
    fn write(self) -> Self::Wire;
}

/// Fields that are the same on both sides.
macro_rules! plain {
    ($($type:ty),+) => {$(
        impl Field for $type {
            type Wire = $type;
            fn read(_field: &'static str, wire: $type) -> Result<Self, WireError> {
                Ok(wire)
            }
            fn write(self) -> $type {
                self
            }
        }
    )+};
}

plain!(bool, u32, u64, String);

/// Fields that are text in a message: how each is read from it, and written.
macro_rules! texts {
    ($($type:ty: $read:expr, $write:expr;)+) => {$(
        impl Field for $type {
            type Wire = String;
            fn read(field: &'static str, wire: String) -> Result<Self, WireError> {
                let read: fn(&'static str, &str) -> Result<Self, WireError> = $read;
                read(field, &wire)
            }
            fn write(self) -> String {
                let write: fn(Self) -> String = $write;
                write(self)
            }
        }
    )+};
}

texts! {
    NodeName: fields::node, Into::into;
    InstanceName: fields::instance, Into::into;
    ClusterName: fields::cluster, Into::into;
    ClientName: fields::client, Into::into;
    GroupName: fields::group, Into::into;
    NetworkName: fields::network, Into::into;
    OsName: fields::os, Into::into;
    SecurityGroupName: |field, text| SecurityGroupName::parse(text).map_err(|source| WireError::Name { field, source }), Into::into;
    Rule: |field, text| text.parse().map_err(|source| WireError::Rule { field, source }), Into::into;
    SnapshotName: |field, text| SnapshotName::parse(text).map_err(|source| WireError::Name { field, source }), Into::into;
    ScheduleName: |field, text| ScheduleName::parse(text).map_err(|source| WireError::Name { field, source }), Into::into;
    ProjectName: |field, text| ProjectName::parse(text).map_err(|source| WireError::Name { field, source }), Into::into;
    UserName: |field, text| UserName::parse(text).map_err(|source| WireError::Name { field, source }), Into::into;
    TokenName: |field, text| TokenName::parse(text).map_err(|source| WireError::Name { field, source }), Into::into;
    Ability: |field, text| Ability::parse(text).ok_or_else(|| WireError::wrong(field, text, Ability::EXPECTED)), |it| it.as_str().to_owned();
    Subject: super::access::subject, |subject| subject.to_string();
    ClientRole: super::access::role, |role| role.as_str().to_owned();
    FactorRule: |field, text| FactorRule::parse(text).ok_or_else(|| WireError::wrong(field, text, FactorRule::EXPECTED)),
        |rule| rule.as_str().to_owned();
    GenerationName: |field, text| GenerationName::parse(text).map_err(|source| WireError::Name { field, source }), Into::into;
    FilePath: |field, text| text.parse().map_err(|source| WireError::Allowed { field, source }), Into::into;
    TimeOfDay: |field, text| TimeOfDay::parse(text).ok_or_else(|| WireError::wrong(field, text, TimeOfDay::EXPECTED)), Into::into;
    TimeZone: |field, text| TimeZone::parse(text).ok_or_else(|| WireError::wrong(field, text, TimeZone::EXPECTED)), Into::into;
    RemoteName: |field, text| RemoteName::parse(text).map_err(|source| WireError::Name { field, source }), Into::into;
    // An invalid one may contain a password.
    Location: |field, text| Location::parse(text).map_err(|why| WireError::wrong(field, "...", why)), Into::into;
    SnapshotId: |field, text| text.to_owned().try_into().map_err(|right| WireError::wrong(field, text, right)),
        |id| id.as_str().to_owned();
    PoolName: |field, text| fields::params(field, PoolName::parse(text)), |name| name.to_string();
    PoolKind: |field, text| fields::params(field, PoolKind::parse(text)), Into::into;
    DeviceRef: fields::device, Into::into;
    Uuid: fields::uuid, |uuid| uuid.to_string();
    DiskTemplate: |field, text| fields::disk_template(field, fields::present(field, text)?),
        |template| template.as_str().to_owned();
    IpAddr: fields::ip, |ip| ip.to_string();
    Ipv4Addr: ipv4, |ip| ip.to_string();
    Ipv6Addr: ipv6, |ip| ip.to_string();
    Subnet: |field, text| range(field, Subnet::parse(fields::present(field, text)?)), Into::into;
    Subnet6: |field, text| range(field, Subnet6::parse(fields::present(field, text)?)), Into::into;
    MacPrefix: |field, text| range(field, MacPrefix::parse(fields::present(field, text)?)), Into::into;
    Tag: |field, text| Tag::parse(text).map_err(|source| WireError::Tag { field, source }), Into::into;
    AllocPolicy: |field, text| word(field, text, AllocPolicy::parse, "expected preferred, last_resort or unallocable"),
        |policy| policy.as_str().to_owned();
    RebootKind: |field, text| word(field, text, RebootKind::parse, "expected soft, hard or full"),
        |kind| kind.as_str().to_owned();
    Hotplug: |field, text| word(field, text, Hotplug::parse, "expected if-possible, required, never or an empty value"),
        |mode| mode.as_str().to_owned();
    EvacuationScope: |field, text| word(field, text, EvacuationScope::parse, "expected all, primaries or secondaries"),
        |which| which.as_str().to_owned();
    RollAction: |field, text| word(field, text, RollAction::parse, "expected start, resume, skip or abort"),
        |action| action.as_str().to_owned();
    IpChange: ip_change, |change| match change {
        IpChange::Set(ip) => ip.to_string(),
        IpChange::Clear => "none".to_owned(),
        IpChange::Pool => "pool".to_owned(),
    };
}

/// One of a few words; none is the first of them.
fn word<T: Default>(
    field: &'static str,
    text: &str,
    parse: impl Fn(&str) -> Option<T>,
    right: &'static str,
) -> Result<T, WireError> {
    if text.is_empty() {
        return Ok(T::default());
    }
    parse(&text.to_ascii_lowercase()).ok_or_else(|| WireError::wrong(field, text, right))
}

fn range<T>(
    field: &'static str,
    parsed: Result<T, muster_core::networks::RangeError>,
) -> Result<T, WireError> {
    parsed.map_err(|source| WireError::Range { field, source })
}

fn ipv4(field: &'static str, text: &str) -> Result<Ipv4Addr, WireError> {
    match fields::ip(field, text)? {
        IpAddr::V4(ip) => Ok(ip),
        IpAddr::V6(_) => Err(WireError::wrong(field, text, "expected an IPv4 address")),
    }
}

fn ipv6(field: &'static str, text: &str) -> Result<Ipv6Addr, WireError> {
    match fields::ip(field, text)? {
        IpAddr::V6(ip) => Ok(ip),
        IpAddr::V4(_) => Err(WireError::wrong(field, text, "expected an IPv6 address")),
    }
}

fn ip_change(field: &'static str, text: &str) -> Result<IpChange, WireError> {
    match text.to_ascii_lowercase().as_str() {
        "none" => Ok(IpChange::Clear),
        "pool" => Ok(IpChange::Pool),
        _ => fields::ip(field, text).map(IpChange::Set),
    }
}

/// A new value, or `none`.
impl<T: Field<Wire = String>> Field for Change<T> {
    type Wire = String;
    fn read(field: &'static str, wire: String) -> Result<Self, WireError> {
        if muster_core::names::is_none(&wire) {
            Ok(Change::Clear)
        } else {
            T::read(field, wire).map(Change::Set)
        }
    }
    fn write(self) -> String {
        match self {
            Change::Set(value) => value.write(),
            Change::Clear => "none".to_owned(),
        }
    }
}

impl<T: Field> Field for Option<T> {
    type Wire = Option<T::Wire>;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        wire.map(|wire| T::read(field, wire)).transpose()
    }
    fn write(self) -> Self::Wire {
        self.map(T::write)
    }
}

impl<T: Field> Field for Box<T> {
    type Wire = T::Wire;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        T::read(field, wire).map(Box::new)
    }
    fn write(self) -> Self::Wire {
        T::write(*self)
    }
}

/// Each item, if there are not too many.
fn items<T: Field, C: FromIterator<T>>(field: &'static str, wire: Vec<T::Wire>) -> Result<C, WireError> {
    fields::count(field, wire.len(), ITEMS_MAX, "expected at most 4096")?;
    wire.into_iter().map(|item| T::read(field, item)).collect()
}

impl<T: Field> Field for Vec<T> {
    type Wire = Vec<T::Wire>;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        items(field, wire)
    }
    fn write(self) -> Self::Wire {
        self.into_iter().map(T::write).collect()
    }
}

/// A list that replaces another one as a whole. Its message tells an empty list from an unset field.
pub(super) fn read_list<T: Field<Wire = String>>(
    field: &'static str,
    wire: Option<v1::TextList>,
) -> Result<Option<Vec<T>>, WireError> {
    wire.map(|list| items(field, list.items)).transpose()
}

pub(super) fn write_list<T: Field<Wire = String>>(list: Option<Vec<T>>) -> Option<v1::TextList> {
    list.map(|items| v1::TextList { items: items.write() })
}

impl Field for Tags {
    type Wire = Vec<String>;
    fn read(field: &'static str, wire: Vec<String>) -> Result<Self, WireError> {
        items::<Tag, _>(field, wire)
    }
    fn write(self) -> Vec<String> {
        self.to_texts()
    }
}

impl Field for GroupNames {
    type Wire = Vec<String>;
    fn read(field: &'static str, wire: Vec<String>) -> Result<Self, WireError> {
        items::<SecurityGroupName, _>(field, wire)
    }
    fn write(self) -> Vec<String> {
        self.0.into_iter().map(Into::into).collect()
    }
}

impl Field for TagObject {
    type Wire = Option<v1::TagObject>;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        tag_object(&wire.ok_or(WireError::Missing { field })?)
    }
    fn write(self) -> Self::Wire {
        Some((&self).into())
    }
}

/// Something that has tags.
///
/// # Errors
/// Names the field, its value and what would be right.
pub fn tag_object(wire: &v1::TagObject) -> Result<TagObject, WireError> {
    let field = "object.name";
    Ok(match wire.kind.as_str() {
        "cluster" if wire.name.is_empty() => TagObject::Cluster,
        "cluster" => {
            return Err(WireError::wrong(field, &wire.name, "the name must be empty for the cluster"));
        }
        "node" => TagObject::Node(fields::node(field, &wire.name)?),
        "instance" => TagObject::Instance(fields::instance(field, &wire.name)?),
        "group" => TagObject::Group(fields::group(field, &wire.name)?),
        "network" => TagObject::Network(fields::network(field, &wire.name)?),
        other => {
            let right = "expected cluster, node, instance, group or network";
            return Err(WireError::wrong("object.kind", other, right));
        }
    })
}

impl From<&TagObject> for v1::TagObject {
    fn from(object: &TagObject) -> Self {
        v1::TagObject { kind: object.kind().to_owned(), name: object.name().to_owned() }
    }
}

/// Converts an enum whose variants are the messages of a `oneof`. Each row generates both directions.
///
/// | in a row | meaning |
/// |---|---|
/// | `Stop { .. }` | the message is nested in the enum's, and named like the variant |
/// | `Stop(MirrorsStop) { .. }` | the message is `v1::MirrorsStop` |
/// | `name` | a [`Field`] with the same name in the message |
/// | `instance = instance_uuid` | one with another name |
/// | `port as optional_port` | converted by that module's `read` and `write` |
/// | `disk = disk_uuid + volume as split_volume` | the same, from and to a pair of fields |
///
/// Variants of any other shape follow a `;`, as `Variant PATTERN => MESSAGE, wire => VALUE;`.
macro_rules! variants {
    (
        $name:ident, $oneof:ident: $module:ident::$wire:ident;
        $($variant:ident $(($message:ident))? {
            $($field:ident $(= $renamed:ident)? $(+ $second:ident)? $(as $codec:ident)?),+
        })+
        $(; $($other:ident $pattern:tt => $write:expr, $bound:ident => $read:expr;)+)?
    ) => {
        impl From<$name> for v1::$name {
            fn from(value: $name) -> Self {
                v1::$name { $oneof: Some(match value {
                    $($name::$variant { $($field),+ } => {
                        type Wire = variants!(@message $module $variant $($message)?);
                        $(let variants!(@values $field $($second)?) =
                            variants!(@function write $($codec)?)($field);)+
                        v1::$module::$wire::$variant(Wire { $($($renamed:)? $field, $($second,)?)+ })
                    })+
                    $($($name::$other $pattern => v1::$module::$wire::$other($write),)+)?
                }) }
            }
        }

        impl TryFrom<v1::$name> for $name {
            type Error = WireError;

            fn try_from(wire: v1::$name) -> Result<Self, WireError> {
                Ok(match wire.$oneof.ok_or(WireError::Missing { field: stringify!($oneof) })? {
                    $(v1::$module::$wire::$variant(wire) => {
                        type Wire = variants!(@message $module $variant $($message)?);
                        let Wire { $($($renamed:)? $field, $($second,)?)+ } = wire;
                        $name::$variant { $($field: variants!(@function read $($codec)?)(
                            variants!(@name $($renamed)? $field),
                            variants!(@values $field $($second)?),
                        )?),+ }
                    })+
                    $($(v1::$module::$wire::$other($bound) => $read,)+)?
                })
            }
        }
    };
    (@message $module:ident $variant:ident) => { v1::$module::$variant };
    (@message $module:ident $variant:ident $message:ident) => { v1::$message };
    (@function $function:ident) => { Field::$function };
    (@function $function:ident $codec:ident) => { $codec::$function };
    (@values $field:ident) => { $field };
    (@values $field:ident $second:ident) => { ($field, $second) };
    (@name $name:ident $($unused:ident)?) => { stringify!($name) };
}
pub(super) use variants;

/// Makes a struct a [`Field`] whose message has the same fields. Those after a `;` are not sent, and get their defaults.
macro_rules! structs {
    ($($name:ident = $wire:ident { $($field:ident $(as $codec:ident)?),+ $(; $local:ident)? })+) => {$(
        impl Field for $name {
            type Wire = Option<v1::$wire>;

            fn read(_field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
                let v1::$wire { $($field),+ } = wire.unwrap_or_default();
                Ok($name {
                    $($field: variants!(@function read $($codec)?)(stringify!($field), $field)?,)+
                    $($local: Default::default())?
                })
            }

            fn write(self) -> Self::Wire {
                Some(v1::$wire { $($field: variants!(@function write $($codec)?)(self.$field)),+ })
            }
        }
    )+};
}
pub(super) use structs;
