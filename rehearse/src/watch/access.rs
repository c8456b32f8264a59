//! Records the paths that a script accesses: each name passed to a system call, with every directory and link on the way.

use std::{
    collections::{BTreeSet, VecDeque},
    ffi::{OsStr, OsString},
    fs::{self, File},
    io::{self, BufRead, BufReader, Read},
    os::unix::ffi::OsStrExt,
    path::{Component, Path, PathBuf},
};

use muster_core::rehearse::Outside;
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::outside::{KernelPath, kernel_path};

/// Most links on the way to a file, as in the kernel.
const LINKS_MAX: usize = 40;
/// Most interpreters that name each other.
const INTERPRETERS_MAX: usize = 4;
/// Length of a first line that the kernel looks at.
const FIRST_LINE_BYTES_MAX: u64 = 256;

/// The accesses of a script.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct AccessLog {
    pub(crate) paths: BTreeSet<PathBuf>,
    /// Files that were opened to add something at their end.
    pub(crate) appended: BTreeSet<PathBuf>,
    /// Files whose content was thrown away, and names that something else got.
    pub(crate) replaced: BTreeSet<PathBuf>,
    pub(crate) listed: BTreeSet<PathBuf>,
    pub(crate) locked: BTreeSet<PathBuf>,
    pub(crate) outside: BTreeSet<Outside>,
}

/// The options of a path lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Lookup {
    /// A link at the end stands for its target.
    pub(super) follows_last: bool,
    /// The file at the end is only appended to, which asks nothing of it.
    pub(super) appends: bool,
}

impl Lookup {
    pub(super) const TARGET: Lookup = Lookup { follows_last: true, appends: false };
}

impl AccessLog {
    /// Goes the way of a name from a directory, and says where it ends; `None` where the kernel makes up the file.
    ///
    /// `is_own` tells which process numbers are the script's.
    pub(super) fn name(
        &mut self,
        directory: &Path,
        name: &Path,
        lookup: Lookup,
        is_own: &dyn Fn(i32) -> bool,
    ) -> Option<PathBuf> {
        let mut place = directory.to_owned();
        let mut rest: VecDeque<OsString> = parts(name).collect();
        let mut links = 0;
        while let Some(part) = rest.pop_front() {
            // Such a name can't be told. One that is written shows among the changes.
            part.to_str()?;
            if part == ".." {
                place.pop();
                continue;
            }
            if part == "/" {
                place = PathBuf::from("/");
                continue;
            }
            place.push(&part);
            if let Some(found) = kernel_path(&place, &rest, is_own) {
                if let KernelPath::Outside(outside) = found {
                    self.outside.insert(outside);
                }
                return None;
            }
            let is_last = rest.is_empty();
            if !(is_last && lookup.appends) {
                self.ask(&place);
            }
            if is_last && !lookup.follows_last {
                break;
            }
            match fs::read_link(&place) {
                Ok(link) if links < LINKS_MAX => {
                    links += 1;
                    self.ask(&place);
                    place.pop();
                    for part in parts(&link).rev() {
                        rest.push_front(part);
                    }
                }
                Ok(_) | Err(_) => {}
            }
        }
        Some(place)
    }

    fn ask(&mut self, path: &Path) {
        if !self.paths.contains(path) {
            self.paths.insert(path.to_owned());
        }
    }

    /// Asks for the interpreters of a program that is about to be executed.
    pub(super) fn interpreters(&mut self, program: &Path, is_own: &dyn Fn(i32) -> bool) {
        let mut program = program.to_owned();
        for _ in 0..INTERPRETERS_MAX {
            let Ok(Some(interpreter)) = interpreter(&program) else { return };
            match self.name(Path::new("/"), &interpreter, Lookup::TARGET, is_own) {
                Some(found) => program = found,
                None => return,
            }
        }
    }

    /// How many paths are kept.
    pub(super) fn count(&self) -> usize {
        self.paths.len() + self.appended.len() + self.listed.len() + self.outside.len()
    }
}

/// The parts of a name; the first one is `/` where it begins there.
fn parts(name: &Path) -> impl DoubleEndedIterator<Item = OsString> {
    name.components().filter_map(|part| match part {
        Component::RootDir => Some("/".into()),
        Component::ParentDir => Some("..".into()),
        Component::Normal(part) => Some(part.to_owned()),
        Component::CurDir | Component::Prefix(_) => None,
    })
}

/// The program that a script's first line names.
fn interpreter(program: &Path) -> io::Result<Option<PathBuf>> {
    // A pipe would wait for a writer.
    if !fs::metadata(program)?.is_file() {
        return Err(Errno::ACCESS.into());
    }
    let mut line = Vec::new();
    BufReader::new(File::open(program)?.take(FIRST_LINE_BYTES_MAX)).read_until(b'\n', &mut line)?;
    let Some(rest) = line.strip_prefix(b"#!") else { return Ok(None) };
    let name = rest.trim_ascii().split(|byte| byte.is_ascii_whitespace()).next();
    Ok(name.map(|name| PathBuf::from(OsStr::from_bytes(name))))
}
