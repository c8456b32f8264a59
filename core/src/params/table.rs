//! The rows of a parameter table, and the macro that turns them into a typed struct.

use std::collections::BTreeMap;

use super::{Overrides, ParamError, ParamValue, ValueKind, shown};

/// The moment at which a change of a parameter takes effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Applies {
    /// At the guest's next start; until then the change is pending.
    AtStart,
    /// Like [`Applies::AtStart`], but a modification of the instance also changes its running guest where it can.
    Live,
    AtMigration,
    Immediately,
}

/// The extent to which a parameter of Ganeti is implemented.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Support {
    Honoured(Applies),
    /// Stored, without effect.
    Ignored,
    /// Accepted only with its default value.
    Fixed,
    /// Refused with any value.
    Refused,
}

/// A row of a parameter table.
#[derive(Debug, Clone, Copy)]
pub struct ParamDef {
    pub name: &'static str,
    /// The description of an honoured parameter, or the reason why another one is not honoured.
    pub doc: &'static str,
    /// The built-in value, in canonical form.
    pub default: &'static str,
    pub kind: ValueKind,
    pub support: Support,
    /// Whether only the cluster can set it.
    pub is_cluster_only: bool,
    /// Whether a caller that is confined to a project may set it.
    pub is_for_teams: bool,
    accepted: fn() -> String,
    canonical: fn(&str) -> Option<String>,
}

impl ParamDef {
    pub(super) const fn new<T: ParamValue>(
        name: &'static str,
        default: &'static str,
        support: Support,
        doc: &'static str,
    ) -> Self {
        ParamDef {
            name,
            doc: doc.trim_ascii(),
            default,
            kind: T::KIND,
            support,
            is_cluster_only: false,
            is_for_teams: false,
            accepted: T::accepted,
            canonical: |text| T::parse(text).map(|value| value.show()),
        }
    }

    pub(super) const fn cluster_only(self) -> Self {
        ParamDef { is_cluster_only: true, ..self }
    }

    pub(super) const fn for_teams(self) -> Self {
        ParamDef { is_for_teams: true, ..self }
    }

    /// Describes the accepted values.
    pub fn accepted(&self) -> String {
        (self.accepted)()
    }

    /// Validates a value and returns its canonical text.
    fn check(&self, kind: &str, value: &str) -> Result<String, ParamError> {
        let canonical = (self.canonical)(value);
        let unsupported = |accepted: String| {
            let (name, why) = (self.name, self.doc);
            ParamError(format!("unsupported {kind} parameter {name}={}: {why}{accepted}", shown(value)))
        };
        match self.support {
            Support::Honoured(_) | Support::Ignored => {
                canonical.ok_or_else(|| ParamError::value(kind, self.name, value, &self.accepted()))
            }
            Support::Fixed => canonical.filter(|value| value == self.default).ok_or_else(|| {
                let default = if self.default.is_empty() { "an empty value" } else { self.default };
                unsupported(format!("; only {default} is accepted"))
            }),
            Support::Refused => Err(unsupported(String::new())),
        }
    }
}

/// A family of parameters whose values can be validated and stored.
pub trait ParamSet {
    /// The family's name in messages, such as `hypervisor`.
    const KIND: &'static str;
    /// Whether values must stay out of errors and debug output.
    const IS_PRIVATE: bool = false;

    /// Returns the row of a parameter; an open family has none.
    fn def(name: &str) -> Option<&'static ParamDef>;

    /// Validates a name, and returns the parameters that it sets: itself, or those that it is short for.
    fn expand(name: &str) -> Result<Vec<String>, ParamError>;

    /// Validates the value of a parameter that [`ParamSet::expand`] has returned, and returns its canonical text.
    fn canonical(name: &str, value: &str) -> Result<String, ParamError>;
}

/// A family of parameters with a table, and the struct of their resolved values.
pub trait Params: Clone + Default {
    /// The family's name in messages, such as `hypervisor`.
    const NAME: &'static str;
    /// The honoured parameters, which are the struct's fields.
    const TABLE: &'static [ParamDef];
    /// Ganeti's other parameters.
    const OTHERS: &'static [ParamDef];
    /// Short forms, each with the parameters that it sets.
    const ALIASES: &'static [(&'static str, &'static [&'static str])];

    /// Sets a field from a validated value. Parameters that are not honoured have no field.
    fn set(&mut self, name: &str, value: &str);

    /// Returns the canonical text of each field, in the order of [`Params::TABLE`].
    fn values(&self) -> Vec<String>;

    /// Derives the values that depend on others, after all layers have been applied.
    fn complete(&mut self);

    /// Iterates over the rows with their values.
    fn entries(&self) -> impl Iterator<Item = (&'static ParamDef, String)> {
        Self::TABLE.iter().zip(self.values())
    }

    /// Returns the values that differ from the built-in ones: the stored and transmitted form.
    fn to_map(&self) -> BTreeMap<String, String> {
        let changed = self.entries().filter(|(def, value)| def.default != value);
        changed.map(|(def, value)| (def.name.to_owned(), value)).collect()
    }

    /// Reads that form. An unknown name is an error, because a newer program may depend on it.
    fn from_map(map: &BTreeMap<String, String>) -> Result<Self, ParamError> {
        Ok(super::resolve(&[&Overrides::from_pairs(map)?]))
    }
}

impl<T: Params> ParamSet for T {
    const KIND: &'static str = T::NAME;

    fn def(name: &str) -> Option<&'static ParamDef> {
        T::TABLE.iter().chain(T::OTHERS).find(|def| def.name == name)
    }

    fn expand(name: &str) -> Result<Vec<String>, ParamError> {
        if let Some((_, names)) = T::ALIASES.iter().find(|(alias, _)| *alias == name) {
            return Ok(names.iter().map(|name| (*name).to_owned()).collect());
        }
        T::def(name).map(|_| vec![name.to_owned()]).ok_or_else(|| unknown::<T>(name))
    }

    fn canonical(name: &str, value: &str) -> Result<String, ParamError> {
        T::def(name).ok_or_else(|| unknown::<T>(name))?.check(T::NAME, value)
    }
}

fn unknown<T: Params>(name: &str) -> ParamError {
    let known = T::TABLE.iter().map(|def| def.name).chain(T::ALIASES.iter().map(|(alias, _)| *alias));
    ParamError::unknown(T::NAME, name, &known.collect::<Vec<_>>())
}

/// Declares a table of parameters and the struct of their values. A row is `name: Type = "default", Applies`, optionally
/// followed by `, cluster_only` or `, for_teams`.
macro_rules! params {
    (
        $(#[$doc:meta])*
        $name:ident, kind: $kind:literal, others: $others:expr, aliases: $aliases:expr, complete: $complete:expr;
        $($(#[doc = $row_doc:literal])+ $field:ident: $type:ty = $default:literal, $applies:ident $(, $flag:ident)?;)+
    ) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct $name {
            $($(#[doc = $row_doc])+ pub $field: $type,)+
        }

        impl Default for $name {
            fn default() -> Self {
                $name {
                    $($field: $crate::params::ParamValue::parse($default).expect("defaults are valid"),)+
                }
            }
        }

        impl $crate::params::Params for $name {
            const NAME: &'static str = $kind;
            const TABLE: &'static [$crate::params::ParamDef] = &[$(
                $crate::params::ParamDef::new::<$type>(
                    stringify!($field),
                    $default,
                    $crate::params::Support::Honoured($crate::params::Applies::$applies),
                    concat!($($row_doc),+),
                )$(.$flag())?
            ),+];
            const OTHERS: &'static [$crate::params::ParamDef] = $others;
            const ALIASES: &'static [(&'static str, &'static [&'static str])] = $aliases;

            fn set(&mut self, name: &str, value: &str) {
                $(if name == stringify!($field) && let Some(value) = $crate::params::ParamValue::parse(value) {
                    self.$field = value;
                })+
            }

            fn values(&self) -> Vec<String> {
                vec![$($crate::params::ParamValue::show(&self.$field)),+]
            }

            fn complete(&mut self) {
                let complete: fn(&mut Self) = $complete;
                complete(self);
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serde::Serialize::serialize(&$crate::params::Params::to_map(self), serializer)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let map = serde::Deserialize::deserialize(deserializer)?;
                $crate::params::Params::from_map(&map).map_err(serde::de::Error::custom)
            }
        }
    };
}

pub(super) use params;
