//! The reasons why an OS definition is invalid.

use std::{io, path::PathBuf};

use muster_host::UserFileError;

use crate::{guest_users::GuestUserError, images::ImageFileError};

/// The reason why an OS definition is invalid.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum Problem {
    /// A file can't be read, or a line of it is wrong.
    #[error(transparent)]
    File(#[from] UserFileError),
    /// `os.toml` names nothing.
    #[error("os.toml names neither an image nor a kernel")]
    Nothing,
    /// There is an `initrd` or `append` without a kernel.
    #[error("os.toml sets initrd or append but no kernel")]
    NoKernel,
    /// A file that `os.toml` names can't be read.
    #[error("could not read {what} {}", .path.display())]
    Named {
        /// `image`, `kernel` or `initrd`.
        what: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The image would be refused.
    #[error("cannot use image {}", .path.display())]
    Image {
        path: PathBuf,
        #[source]
        source: Box<ImageFileError>,
    },
    /// Guests cannot read the kernel or the initial RAM disk.
    #[error(transparent)]
    Guest(#[from] GuestUserError),
    /// The only script that installs needs Ganeti's helper virtual machine.
    #[error("it has only create_untrusted, which is not supported: it needs a create script")]
    OnlyUntrusted,
    /// All versions are unknown here.
    #[error("its scripts implement OS API versions {0}, but only 5, 10, 15 and 20 are supported")]
    OtherVersions(String),
    /// A script can't be found.
    #[error("could not inspect script {name}")]
    Script {
        name: &'static str,
        #[source]
        source: io::Error,
    },
    /// A script can't be executed.
    #[error("script {0} is not executable")]
    NotExecutable(&'static str),
    /// A script has no usable interpreter.
    #[error("script {name} cannot be executed: {why}")]
    Interpreter { name: &'static str, why: String },
}
