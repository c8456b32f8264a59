//! Reads the files of Ganeti's OS interface: the scripts, and the lists of versions, variants and parameters.
//!
//! Releases before 0.2.0 needed only `create` to install, and ignored `verify` and both lists. A defect in the others is
//! therefore a warning, so that those definitions stay valid.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use muster_core::{
    names::OsName,
    params::{OsParams, ParamSet},
};
use muster_host::{
    CONFIG_BYTES_MAX, Line, UserFile, UserFileError, check_interpreter, env_program, error_chain,
    find_program,
};

use super::problem::Problem;

/// The file that lists the versions of the interface that a definition's scripts follow.
pub(super) const VERSIONS: &str = "ganeti_api_version";
/// The versions that are served, the newest first. Newer ones add to older ones.
const VERSIONS_SERVED: [u32; 4] = [20, 15, 10, 5];
/// The file that lists a definition's variants, and the first version that has it.
const VARIANTS: (&str, u32) = ("variants.list", 15);
/// The file that lists a definition's parameters, and the first version that has it.
const PARAMETERS: (&str, u32) = ("parameters.list", 20);
/// The script that checks parameters, and the first version that has it.
pub(super) const VERIFY: (&str, u32) = ("verify", 20);
/// The required scripts.
const SCRIPTS: [&str; 4] = ["create", "import", "export", "rename"];

/// An OS definition that consists of scripts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Scripts {
    pub(super) folder: PathBuf,
    /// The newest version that both sides know.
    pub(super) version: u32,
    pub(super) declared: Declared,
    /// The first entry of `variants.list`, even if `-o` cannot name it.
    pub(super) default_variant: Option<String>,
    /// Whether it has a `verify` that can be run.
    pub(super) verifies: bool,
}

/// The contents of the lists that come with a definition's scripts, without the names that users cannot specify.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Declared {
    pub(crate) api_versions: Vec<u32>,
    /// In the order of the file.
    pub(crate) variants: Vec<String>,
    /// Descriptions by lower-case name.
    pub(crate) parameters: BTreeMap<String, String>,
}

/// Reads a definition with scripts, and adds a warning for each part of it that cannot be used.
pub(super) fn read(folder: &Path, warnings: &mut Vec<String>) -> Result<Scripts, Problem> {
    let api_versions = api_versions(&UserFile::read(&folder.join(VERSIONS), CONFIG_BYTES_MAX)?)?;
    let version = version(&api_versions)?;
    if !folder.join("create").exists() && folder.join("create_untrusted").exists() {
        return Err(Problem::OnlyUntrusted);
    }
    SCRIPTS.into_iter().try_for_each(|name| check_executable(folder, name))?;
    let mut optional = |consequence: &str, checked: Result<(), Problem>| {
        checked.map_err(|problem| warnings.push(format!("{consequence}: {}", error_chain(&problem)))).is_ok()
    };
    optional("its instances cannot be renamed", check_runnable(folder, "rename"));
    let has = |(name, since): (&str, u32)| version >= since && folder.join(name).exists();
    let verifies =
        has(VERIFY) && optional("its parameters are not verified", check_runnable(folder, VERIFY.0));
    let list = |name: &str| UserFile::read(&folder.join(name), CONFIG_BYTES_MAX);
    let mut declared = Declared { api_versions, ..Declared::default() };
    if has(VARIANTS) {
        let read = list(VARIANTS.0).and_then(|file| variants(&file));
        optional("it has no variants", read.map(|names| declared.variants = names).map_err(Problem::from));
    }
    if has(PARAMETERS) {
        let read = list(PARAMETERS.0).map(|file| declared.parameters = parameters(&file));
        optional("it takes no parameters", read.map_err(Problem::from));
    }
    let default_variant = declared.variants.first().cloned();
    drop_unusable_names(&mut declared, warnings);
    Ok(Scripts { folder: folder.to_owned(), version, declared, default_variant, verifies })
}

fn check_executable(folder: &Path, name: &'static str) -> Result<(), Problem> {
    let metadata = fs::metadata(folder.join(name)).map_err(|source| Problem::Script { name, source })?;
    if !metadata.is_file() || metadata.permissions().mode() & 0o111 == 0 {
        return Err(Problem::NotExecutable(name));
    }
    Ok(())
}

/// Checks that a script is executable and that its interpreter is installed.
pub(super) fn check_runnable(folder: &Path, name: &'static str) -> Result<(), Problem> {
    check_executable(folder, name)?;
    let path = folder.join(name);
    check_interpreter(&path).map_err(|why| Problem::Interpreter { name, why })?;
    let Some(program) = env_program(&path) else { return Ok(()) };
    let missing = |error| Problem::Interpreter { name, why: format!("interpreter {program:?}: {error}") };
    find_program(Path::new(&program)).map(drop).map_err(missing)
}

/// Removes the variants that `-o` cannot express and the parameters that `-O` cannot.
fn drop_unusable_names(declared: &mut Declared, warnings: &mut Vec<String>) {
    let mut report = |kind: &str, option: &str, names: Vec<String>| {
        if let Some(first) = names.first() {
            let more = if names.len() > 1 { format!(" and {} more", names.len() - 1) } else { String::new() };
            warnings.push(format!("{option} cannot express the name of its {kind} `{first:.64}`{more}"));
        }
    };
    let variants = declared.variants.extract_if(.., |name| OsName::parse(&format!("os+{name}")).is_err());
    report("variant", "-o", variants.collect());
    let parameters = declared.parameters.keys().filter(|name| OsParams::expand(name).is_err());
    report("parameter", "-O", parameters.cloned().collect());
    declared.parameters.retain(|name, _| OsParams::expand(name).is_ok());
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
        read(folder.path(), &mut Vec::new()).map(|scripts| scripts.declared)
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
