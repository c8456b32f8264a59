//! Build script of the crates that have programs: sets `MUSTER_LONG_VERSION`, which `--version` prints.
//!
//! It is not the script of `host` itself, because every commit would then rebuild all crates. The commit comes from
//! `MUSTER_COMMIT`, for builds outside a repository, or else from the repository's files: `git` may not be installed.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

const COMMIT_DIGITS: usize = 7;

fn main() {
    println!("cargo::rerun-if-env-changed=MUSTER_COMMIT");
    let version = env::var("CARGO_PKG_VERSION").expect("Cargo sets it");
    let commit = env::var("MUSTER_COMMIT").ok().or_else(head).unwrap_or_default();
    match commit.get(..COMMIT_DIGITS).filter(|short| short.bytes().all(|digit| digit.is_ascii_hexdigit())) {
        Some(short) => println!("cargo::rustc-env=MUSTER_LONG_VERSION={version} ({short})"),
        None => println!("cargo::rustc-env=MUSTER_LONG_VERSION={version}"),
    }
}

/// Reads a file of the repository, and has Cargo watch it.
fn watched(path: &Path) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    println!("cargo::rerun-if-changed={}", path.display());
    Some(text.trim().to_owned())
}

/// Returns the commit that is checked out in the workspace.
fn head() -> Option<String> {
    let package = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR")?);
    let workspace = package.ancestors().find(|dir| dir.join("Cargo.lock").exists())?;
    // In a linked worktree `.git` is a file, and branches are in the main repository.
    let own = match fs::read_to_string(workspace.join(".git")) {
        Ok(link) => workspace.join(link.trim().strip_prefix("gitdir: ")?),
        Err(_) => workspace.join(".git"),
    };
    let common = own.join(fs::read_to_string(own.join("commondir")).unwrap_or_default().trim());
    let head = watched(&own.join("HEAD"))?;
    let Some(branch) = head.strip_prefix("ref: ") else { return Some(head) };
    watched(&common.join(branch)).or_else(|| {
        // The next commit creates the branch's own file.
        println!("cargo::rerun-if-changed={}", common.join("refs").display());
        let packed = watched(&common.join("packed-refs"))?;
        packed.lines().find_map(|line| Some(line.strip_suffix(branch)?.strip_suffix(' ')?.to_owned()))
    })
}
