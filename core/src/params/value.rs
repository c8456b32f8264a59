//! Types of parameter values, each with its text form.

use crate::{
    amounts::{self, MEMORY_MIB_MAX},
    names::OsName,
    node_access::FilePath,
};

/// Longest free text in bytes: a kernel command line has room for twice as much.
const LINE_BYTES_MAX: usize = 1024;

/// The kind of a value, which selects its form field and its JSON type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueKind {
    /// `True` or `False`.
    Bool,
    Number,
    /// A number of MiB.
    Size,
    Choice(&'static [&'static str]),
    /// A file on a node, which must be below a directory that an admin has listed.
    Path,
    Text,
}

/// The type of a parameter.
pub trait ParamValue: Sized {
    const KIND: ValueKind;
    /// Describes the accepted values, to follow `expected`.
    fn accepted() -> String;
    fn parse(text: &str) -> Option<Self>;
    /// Returns the canonical text, which [`ParamValue::parse`] reads back.
    fn show(&self) -> String;
}

impl ParamValue for bool {
    const KIND: ValueKind = ValueKind::Bool;

    fn accepted() -> String {
        "true or false".to_owned()
    }

    fn parse(text: &str) -> Option<Self> {
        match text.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" => Some(true),
            "false" | "no" | "off" => Some(false),
            _ => None,
        }
    }

    /// Uses Python's spelling, as Ganeti's output and hook variables do.
    fn show(&self) -> String {
        if *self { "True" } else { "False" }.to_owned()
    }
}

/// The empty text is `None`.
impl<T: ParamValue> ParamValue for Option<T> {
    const KIND: ValueKind = T::KIND;

    fn accepted() -> String {
        format!("{}, or an empty value", T::accepted())
    }

    fn parse(text: &str) -> Option<Self> {
        if text.is_empty() { Some(None) } else { T::parse(text).map(Some) }
    }

    fn show(&self) -> String {
        self.as_ref().map(T::show).unwrap_or_default()
    }
}

/// A whole number within bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Count<const MIN: u32, const MAX: u32>(pub u32);

impl<const MIN: u32, const MAX: u32> ParamValue for Count<MIN, MAX> {
    const KIND: ValueKind = ValueKind::Number;

    fn accepted() -> String {
        format!("a whole number from {MIN} to {MAX}")
    }

    fn parse(text: &str) -> Option<Self> {
        amounts::whole(text).filter(|number| (MIN..=MAX).contains(number)).map(Count)
    }

    fn show(&self) -> String {
        self.0.to_string()
    }
}

/// An amount of memory in MiB.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Memory(pub u64);

impl ParamValue for Memory {
    const KIND: ValueKind = ValueKind::Size;

    fn accepted() -> String {
        "a size from 1M to 16T, such as 512M or 1.5G (without a unit: MiB)".to_owned()
    }

    fn parse(text: &str) -> Option<Self> {
        amounts::size(text).ok().filter(|mib| *mib <= MEMORY_MIB_MAX).map(Memory)
    }

    fn show(&self) -> String {
        self.0.to_string()
    }
}

/// One line of free text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line(pub String);

impl ParamValue for Line {
    const KIND: ValueKind = ValueKind::Text;

    fn accepted() -> String {
        format!("at most {LINE_BYTES_MAX} bytes of text without control characters")
    }

    fn parse(text: &str) -> Option<Self> {
        (text.len() <= LINE_BYTES_MAX && !text.contains(char::is_control)).then(|| Line(text.to_owned()))
    }

    fn show(&self) -> String {
        self.0.clone()
    }
}

/// The path of a file on a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostPath(pub FilePath);

impl ParamValue for HostPath {
    const KIND: ValueKind = ValueKind::Path;

    fn accepted() -> String {
        "an absolute path without . or .. components".to_owned()
    }

    fn parse(text: &str) -> Option<Self> {
        text.parse().ok().map(HostPath)
    }

    fn show(&self) -> String {
        self.0.to_string()
    }
}

/// The content of a CD-ROM drive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CdromImage {
    /// A file on the node.
    File(FilePath),
    /// An ISO image from `gnt-os add`.
    Uploaded(OsName),
}

impl ParamValue for CdromImage {
    const KIND: ValueKind = ValueKind::Path;

    fn accepted() -> String {
        format!("{}, or the name of an uploaded ISO image", HostPath::accepted())
    }

    fn parse(text: &str) -> Option<Self> {
        text.parse().ok().map(CdromImage::File).or_else(|| OsName::parse(text).ok().map(CdromImage::Uploaded))
    }

    fn show(&self) -> String {
        match self {
            CdromImage::File(path) => path.to_string(),
            CdromImage::Uploaded(name) => name.to_string(),
        }
    }
}

/// Joins words as in `a, b or c`.
pub(super) fn one_of(words: &[&str]) -> String {
    match words {
        [first @ .., last] if !first.is_empty() => format!("{} or {last}", first.join(", ")),
        _ => words.concat(),
    }
}

/// Declares an enum whose values are words.
macro_rules! choice {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $word:literal),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        pub enum $name {
            $($(#[$variant_doc])* #[serde(rename = $word)] $variant),+
        }

        impl $name {
            pub fn as_str(self) -> &'static str {
                match self { $($name::$variant => $word),+ }
            }
        }

        impl $crate::params::ParamValue for $name {
            const KIND: $crate::params::ValueKind = $crate::params::ValueKind::Choice(&[$($word),+]);

            fn accepted() -> String {
                $crate::params::value::one_of(&[$($word),+])
            }

            fn parse(text: &str) -> Option<Self> {
                [$($name::$variant),+].into_iter().find(|value| value.as_str().eq_ignore_ascii_case(text))
            }

            fn show(&self) -> String {
                self.as_str().to_owned()
            }
        }
    };
}

pub(super) use choice;
