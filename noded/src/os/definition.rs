//! Reads and validates the directory of an OS definition.

use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use muster_host::{CONFIG_BYTES_MAX, UserFile, UserFileError};
use serde::Deserialize;

use crate::hypervisor::Boot;

/// The file of the simple form.
const TOML: &str = "os.toml";
/// The file that lists the versions of the interface that a definition's scripts follow.
const VERSIONS: &str = "ganeti_api_version";
/// The versions that are served, the newest first. Newer ones add to older ones.
const VERSIONS_SERVED: [u32; 4] = [20, 15, 10, 5];
/// What every definition of this form has.
const SCRIPTS: [&str; 4] = ["create", "import", "export", "rename"];

/// A validated OS definition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Definition {
    /// Executables do the work.
    Scripts(Scripts),
    /// `os.toml` tells it all.
    Image(Image),
}

/// An OS definition that consists of scripts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Scripts {
    pub(super) folder: PathBuf,
    /// Of those that both sides know the newest.
    pub(super) version: u32,
}

/// The image and kernel that `os.toml` names, as absolute paths.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Image {
    /// Becomes the content of the first disk.
    pub(super) image: Option<PathBuf>,
    pub(super) boot: Option<Boot>,
}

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
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OsToml {
    image: Option<PathBuf>,
    kernel: Option<PathBuf>,
    initrd: Option<PathBuf>,
    append: Option<String>,
}

/// `image` where there is an `os.toml`, `scripts` otherwise.
pub(super) fn kind(folder: &Path) -> &'static str {
    if folder.join(TOML).exists() { "image" } else { "scripts" }
}

/// Reads a definition; what can't be used is a problem.
pub(super) fn read(folder: &Path) -> Result<Definition, Problem> {
    match UserFile::read(&folder.join(TOML), CONFIG_BYTES_MAX) {
        Err(error) if error.is_missing() => read_scripts(folder).map(Definition::Scripts),
        file => read_image(folder, &file?).map(Definition::Image),
    }
}

fn read_image(folder: &Path, file: &UserFile) -> Result<Image, Problem> {
    let OsToml { image, kernel, initrd, append } = file.toml()?;
    let find = |what: &'static str, named: Option<PathBuf>| match named {
        Some(named) => {
            // One from the root stays as it is.
            let path = folder.join(named);
            match fs::File::open(&path).and_then(|file| file.metadata()) {
                Ok(metadata) if metadata.is_dir() => {
                    Err(Problem::Named { what, path, source: io::ErrorKind::IsADirectory.into() })
                }
                Ok(_) => Ok(Some(path)),
                Err(source) => Err(Problem::Named { what, path, source }),
            }
        }
        None => Ok(None),
    };
    if image.is_none() && kernel.is_none() {
        return Err(Problem::Nothing);
    }
    if kernel.is_none() && (initrd.is_some() || append.is_some()) {
        return Err(Problem::NoKernel);
    }
    let (image, initrd) = (find("image", image)?, find("initrd", initrd)?);
    let boot = find("kernel", kernel)?;
    let boot = boot.map(|kernel| Boot { kernel, initrd, append: append.unwrap_or_default() });
    Ok(Image { image, boot })
}

fn read_scripts(folder: &Path) -> Result<Scripts, Problem> {
    let version = version(&UserFile::read(&folder.join(VERSIONS), CONFIG_BYTES_MAX)?)?;
    for name in SCRIPTS {
        let metadata = fs::metadata(folder.join(name)).map_err(|source| Problem::Script { name, source })?;
        if !metadata.is_file() || metadata.permissions().mode() & 0o111 == 0 {
            return Err(Problem::NotExecutable(name));
        }
    }
    Ok(Scripts { folder: folder.to_owned(), version })
}

/// The newest version that both sides know.
fn version(file: &UserFile) -> Result<u32, Problem> {
    let mut listed = BTreeSet::new();
    for line in file.lines() {
        for word in line.content()?.split_whitespace() {
            listed.insert(word.parse().map_err(|_| line.error(format!("`{word:.40}` is not a number")))?);
        }
    }
    let shown = || listed.iter().map(u32::to_string).collect::<Vec<_>>().join(", ");
    let common = VERSIONS_SERVED.into_iter().find(|version| listed.contains(version));
    common.ok_or_else(|| Problem::OtherVersions(shown()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(text: &str) -> Result<u32, Problem> {
        super::version(&UserFile::decode(Path::new(VERSIONS), text.into()).unwrap())
    }

    #[test]
    fn the_newest_common_version_counts() {
        assert_eq!(version("5\n").unwrap(), 5);
        assert_eq!(version("10\n20\n15\n").unwrap(), 20);
        assert_eq!(version("30\n15\n").unwrap(), 15);
        assert!(matches!(version("30\n2\n"), Err(Problem::OtherVersions(shown)) if shown == "2, 30"));
        assert!(matches!(version(""), Err(Problem::OtherVersions(_))));
        assert_eq!(version("\u{feff}20 \r\n# older\r\n15\r\n").unwrap(), 20);
        let error = version("15\n20a").unwrap_err().to_string();
        assert_eq!(error, "ganeti_api_version, line 2: `20a` is not a number");
    }
}
