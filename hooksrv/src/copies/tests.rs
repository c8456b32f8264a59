//! Copies between two nodes, with the test in the master's place.

use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
};

use muster_core::{hooks::HookOrigin, names::NodeName};

use super::HookCopies;

const GUARD: &str = "global-pre.d/10-guard";

struct Node {
    folder: tempfile::TempDir,
    copies: HookCopies,
}

fn open(folder: &Path) -> HookCopies {
    HookCopies::open(&folder.join("hooks"), &folder.join("node")).unwrap()
}

impl Node {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        Node { copies: open(folder.path()), folder }
    }

    fn hook(&self, path: &str) -> PathBuf {
        self.folder.path().join("hooks").join(path)
    }

    /// Writes a file into `hooks_dir`, which is executable if it has a `#!` line.
    fn write(&self, path: &str, text: &str) {
        let path = self.hook(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        let mode = if text.starts_with("#!") { 0o755 } else { 0o644 };
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
    }

    fn read_origin(&self) -> (HookOrigin, Vec<String>) {
        self.copies.read_origin(NodeName::parse("node1").unwrap()).unwrap()
    }

    /// Copies what another node has now, and returns the working tree.
    fn copy_from(&self, source: &Node) -> PathBuf {
        let (origin, _) = source.read_origin();
        self.copies.set_origins(vec![origin.clone()]).unwrap();
        let set = source.copies.get(origin.id).unwrap();
        for digest in self.copies.put(origin.id, set.clone()).unwrap() {
            let (mut offset, mut is_last) = (0, false);
            while !is_last {
                let (piece, last) = source.copies.get_piece(digest, offset).unwrap();
                self.copies.put_piece(&digest, offset, &piece, last).unwrap();
                offset += piece.len();
                is_last = last;
            }
        }
        assert!(self.copies.put(origin.id, set).unwrap().is_empty());
        self.copies.listed()[0].tree.clone()
    }

    /// Returns the contents of the files of a name that were set aside, sorted.
    fn kept(&self, name: &str) -> Vec<String> {
        let kept = fs::read_dir(self.folder.path().join("node/hook-copies-kept")).unwrap();
        let mut texts = Vec::from_iter(kept.filter_map(|dir| text(&dir.unwrap().path().join(name))));
        texts.sort();
        texts
    }
}

fn text(path: &Path) -> Option<String> {
    fs::read_to_string(path).ok()
}

/// Returns an origin with a guard and its list, and a candidate.
fn pair() -> (Node, Node) {
    let origin = Node::new();
    origin.write(GUARD, "#!/bin/sh\n");
    origin.write("list", "web*");
    (origin, Node::new())
}

#[test]
fn c1_a_copy_has_the_guards_and_data_files_but_no_logs() {
    let (origin, candidate) = pair();
    let large = "x".repeat(3 << 20);
    origin.write("lib/large", &large);
    for path in ["global-pre.d/common.sh", "logs/audit.log", ".git/HEAD"] {
        origin.write(path, "text");
    }
    origin.write("instance-add-post.d/10-local", "#!/bin/sh\n");
    symlink("list", origin.hook("link")).unwrap();
    fs::File::create(origin.hook("huge")).unwrap().set_len(1 << 40).unwrap();

    let tree = candidate.copy_from(&origin);
    assert_eq!(Vec::from_iter(candidate.copies.listed().iter().map(|copy| copy.script())), [GUARD]);
    assert!(text(&tree.join("lib/large")) == Some(large));
    assert_eq!(text(&tree.join("link")).as_deref(), Some("web*"));
    assert!(tree.join("global-pre.d/common.sh").exists() && tree.join("logs").is_dir());
    for path in ["logs/audit.log", ".git", "instance-add-post.d", "huge"] {
        assert!(!tree.join(path).exists(), "{path}");
    }
    let mode = |path: &str| fs::metadata(tree.join(path)).unwrap().permissions().mode() & 0o777;
    assert_eq!([mode(GUARD), mode("list")], [0o700, 0o600]);
    assert!(origin.read_origin().1[0].starts_with("huge: "));
    assert_eq!(open(candidate.folder.path()).listed(), candidate.copies.listed(), "after a restart");
}

#[test]
fn a_node_without_such_scripts_stores_nothing() {
    let node = Node::new();
    node.write("list", "web*");
    node.write("instance-add-post.d/10-local", "#!/bin/sh\n");
    assert!(node.read_origin().0.scripts.is_empty());
    node.copies.set_origins(Vec::new()).unwrap();
    assert!(!node.folder.path().join("node").exists());
}

#[test]
fn c4_the_hosts_own_data_file_wins_at_the_next_run() {
    let (origin, candidate) = pair();
    let list = candidate.copy_from(&origin).join("list");
    candidate.write("list", "db*");
    candidate.copies.hold();
    assert_eq!(text(&list).as_deref(), Some("db*"));
    assert!(candidate.copies.check(None).warnings[0].ends_with("own list, which differs from that of node1"));
    fs::remove_file(candidate.hook("list")).unwrap();
    candidate.copies.hold();
    assert_eq!(text(&list).as_deref(), Some("web*"));
    assert!(candidate.copies.check(None).warnings.is_empty());
}

#[test]
fn c5_what_scripts_write_is_set_aside_and_a_run_keeps_its_tree() {
    let (origin, candidate) = pair();
    let tree = candidate.copy_from(&origin);
    fs::write(tree.join("list"), "changed here").unwrap();
    fs::write(tree.join("audit.log"), "a line").unwrap();
    origin.write("other", "new");
    candidate.copy_from(&origin);
    assert_eq!(text(&tree.join("list")).as_deref(), Some("changed here"), "the origin's list is the same");
    origin.write("list", "mail*");
    candidate.copy_from(&origin);
    assert_eq!(text(&tree.join("list")).as_deref(), Some("mail*"));
    assert_eq!(candidate.kept("list"), ["changed here"]);

    let run = candidate.copies.hold();
    candidate.copies.set_origins(Vec::new()).unwrap();
    assert!(
        candidate.copies.listed().is_empty() && tree.join(GUARD).exists() && candidate.copies.has_files()
    );
    drop(run);
    // A process that another test is just starting may share the lock for a moment.
    let remove = || {
        candidate.copies.set_origins(Vec::new()).unwrap();
        if candidate.copies.has_files() { Err(()) } else { Ok(()) }
    };
    muster_host::take_lock(remove, |()| true).unwrap();
    assert!(!tree.exists());
    assert_eq!(candidate.kept("audit.log"), ["a line"]);
    assert!(candidate.kept("other").is_empty(), "what the origin gave is deleted");
}

#[test]
fn c7_a_recorded_script_without_its_copy_cannot_run() {
    let (origin, candidate) = pair();
    candidate.copies.set_origins(vec![origin.read_origin().0]).unwrap();
    assert!(candidate.copies.hold().scripts[0].failure.is_some());
    assert!(candidate.copies.check(None).errors[0].contains("cannot run here"));
    candidate.copy_from(&origin);
    assert_eq!(candidate.copies.hold().scripts[0].failure, None);

    // The older version still runs, but not the script that it lacks.
    origin.write("global-pre.d/20-new", "#!/bin/sh\n");
    candidate.copies.set_origins(vec![origin.read_origin().0]).unwrap();
    let listed = candidate.copies.listed();
    assert_eq!(Vec::from_iter(listed.iter().map(|copy| copy.failure.is_some())), [false, true]);
    assert!(candidate.copies.check(None).warnings[0].ends_with("is outdated"));
}

#[test]
fn c8_a_check_names_what_the_candidate_lacks() {
    let (origin, candidate) = pair();
    origin.write("tool", "#!/bin/sh\n");
    let (tool, list) = (origin.hook("tool"), origin.hook("list"));
    origin.write(GUARD, &format!("#!/bin/sh\n{} <{}\n", tool.display(), list.display()));
    origin.write("global-pre.d/20-odd", "#!/usr/bin/env no-such-program\n");
    origin.write("global-pre.d/30-off", "#!/bin/sh\n");
    candidate.write("global-pre.d/30-off.disabled", "");
    candidate.copy_from(&origin);
    fs::remove_dir_all(origin.hook("")).unwrap();
    let found = candidate.copies.check(None);
    let error = "the copy of global-pre.d/20-odd from node1 cannot run here: interpreter \"no-such-program\" not found";
    assert_eq!(found.errors, [error]);
    let lacking = format!("names {}, {}, which this host lacks", list.display(), tool.display());
    assert!(found.warnings[0].ends_with("is hidden by 30-off.disabled here"), "{found:?}");
    assert!(found.warnings[1].ends_with(&lacking), "{found:?}");
}
