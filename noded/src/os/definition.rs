//! Reads and validates the directory of an OS definition.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use muster_host::{CONFIG_BYTES_MAX, Line, UserFile, UserFileError};
use serde::Deserialize;

use crate::hypervisor::Boot;

/// The file of the simple form.
const TOML: &str = "os.toml";
/// The file that lists the versions of the interface that a definition's scripts follow.
const VERSIONS: &str = "ganeti_api_version";
/// The versions that are served, the newest first. Newer ones add to older ones.
const VERSIONS_SERVED: [u32; 4] = [20, 15, 10, 5];
/// The file that lists a definition's variants, and the first version that has it.
const VARIANTS: (&str, u32) = ("variants.list", 15);
/// The file that lists a definition's parameters, and the first version that has it.
const PARAMETERS: (&str, u32) = ("parameters.list", 20);
/// The script that checks parameters, and the first version that has it.
pub(super) const VERIFY: (&str, u32) = ("verify", 20);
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
    pub(super) declared: Declared,
}

/// The contents of the lists that come with a definition's scripts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Declared {
    pub(crate) api_versions: Vec<u32>,
    /// In the order of the file: the first is the default.
    pub(crate) variants: Vec<String>,
    /// Descriptions by lower-case name.
    pub(crate) parameters: BTreeMap<String, String>,
}

impl Scripts {
    /// Whether the definition has a `verify` script. Ganeti requires one, but releases before 0.2.0 did not.
    pub(super) fn verifies(&self) -> bool {
        let (script, since) = VERIFY;
        self.version >= since && self.folder.join(script).exists()
    }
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
    let api_versions = api_versions(&UserFile::read(&folder.join(VERSIONS), CONFIG_BYTES_MAX)?)?;
    let version = version(&api_versions)?;
    for name in SCRIPTS {
        let metadata = fs::metadata(folder.join(name)).map_err(|source| Problem::Script { name, source })?;
        if !metadata.is_file() || metadata.permissions().mode() & 0o111 == 0 {
            return Err(Problem::NotExecutable(name));
        }
    }
    let list = |(name, since): (&str, u32)| {
        let read = (version >= since).then(|| UserFile::read(&folder.join(name), CONFIG_BYTES_MAX));
        read.filter(|read| !read.as_ref().is_err_and(UserFileError::is_missing)).transpose()
    };
    let variants = list(VARIANTS)?.as_ref().map(variants).transpose()?.unwrap_or_default();
    let parameters = list(PARAMETERS)?.as_ref().map(parameters).unwrap_or_default();
    Ok(Scripts {
        folder: folder.to_owned(),
        version,
        declared: Declared { api_versions, variants, parameters },
    })
}

/// Parses `variants.list`, which has one name on each line.
fn variants(file: &UserFile) -> Result<Vec<String>, UserFileError> {
    let mut seen = BTreeSet::new();
    let mut names = file.lines().map(Line::content).collect::<Result<Vec<_>, _>>()?;
    names.retain(|name| seen.insert(*name));
    Ok(names.into_iter().map(str::to_owned).collect())
}

/// Parses `parameters.list`, which has a name and its description on each line. A description is free text: it may
/// contain `#`, and its encoding cannot make the definition unusable.
fn parameters(file: &UserFile) -> BTreeMap<String, String> {
    let lines = file.text().lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let pairs = lines.map(|line| line.split_once(char::is_whitespace).unwrap_or((line, "")));
    pairs.map(|(name, description)| (name.to_ascii_lowercase(), description.trim().to_owned())).collect()
}

/// Parses `ganeti_api_version` into ascending order.
fn api_versions(file: &UserFile) -> Result<Vec<u32>, Problem> {
    let mut listed = BTreeSet::new();
    for line in file.lines() {
        for word in line.content()?.split_whitespace() {
            listed.insert(word.parse().map_err(|_| line.error(format!("`{word:.40}` is not a number")))?);
        }
    }
    Ok(listed.into_iter().collect())
}

/// Returns the newest version that both sides know.
fn version(listed: &[u32]) -> Result<u32, Problem> {
    let shown = || listed.iter().map(u32::to_string).collect::<Vec<_>>().join(", ");
    let common = VERSIONS_SERVED.into_iter().find(|version| listed.contains(version));
    common.ok_or_else(|| Problem::OtherVersions(shown()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(text: &str) -> Result<u32, Problem> {
        super::version(&api_versions(&UserFile::decode(Path::new(VERSIONS), text.into()).unwrap())?)
    }

    fn declared(versions: &str, lists: &[(&str, &[u8])]) -> Result<Declared, Problem> {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(VERSIONS), versions).unwrap();
        for script in SCRIPTS {
            std::os::unix::fs::symlink("/bin/sh", folder.path().join(script)).unwrap();
        }
        for (name, content) in lists {
            fs::write(folder.path().join(name), content).unwrap();
        }
        read_scripts(folder.path()).map(|scripts| scripts.declared)
    }

    #[test]
    fn lists_are_read_as_editors_save_them() {
        let lists: [(&str, &[u8]); 2] = [
            ("variants.list", b"\xef\xbb\xbftrixie # stable\r\n\r\n# old\r\n bookworm \r\ntrixie"),
            ("parameters.list", b"\xef\xbb\xbf# names\r\nFS\t Type of disk #0\r\n\r\ndhcp\r\nsite caf\xe9"),
        ];
        let all = declared("20\n15\n30\n", &lists).unwrap();
        assert_eq!(
            (all.api_versions, all.variants),
            (vec![15, 20, 30], vec!["trixie".into(), "bookworm".into()])
        );
        let parameters: Vec<String> =
            all.parameters.iter().map(|(name, text)| format!("{name}={text}")).collect();
        assert_eq!(parameters, ["dhcp=", "fs=Type of disk #0", "site=caf\u{fffd}"]);
        let older = declared("15", &lists).unwrap();
        assert_eq!((older.variants.len(), older.parameters.len()), (2, 0));
        assert_eq!(
            declared("10", &lists).unwrap(),
            Declared { api_versions: vec![10], ..Declared::default() }
        );
        assert_eq!(declared("20", &[]).unwrap(), Declared { api_versions: vec![20], ..Declared::default() });
        let error = declared("20", &[("variants.list", &vec![b'x'; 70_000])]).unwrap_err().to_string();
        assert!(error.contains("variants.list is larger than the limit"), "{error}");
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
