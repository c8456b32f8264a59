//! Chains of generations against a model and against `qemu-img`, with interruptions and with damage.

use std::{
    cell::Cell,
    collections::BTreeMap,
    fs::{self, File},
    os::unix::fs::{FileExt, symlink},
    path::{Path, PathBuf},
    process::Command,
};

use muster_core::{
    calls::Output,
    model::{Export, backup::manifest},
    names::GenerationName,
    ops::examples,
};

use super::{
    CHUNK, CHUNK_LEN, Receiver,
    chain::Chain,
    changes::Source,
    directory::{Directory, IMAGE, MANIFEST, SUMS},
    generations,
    layer::{WINDOW, header},
    prune::prune,
    read_backup_disk,
    sums::CHECKSUM_BYTES,
};
use crate::{
    backup::BackupError,
    cancel::Cancel,
    disk_data::sparse::SparseFile,
    storage::{MIB, Task},
};

/// The byte that fills each chunk with data.
type Content = BTreeMap<u64, u8>;

pub(super) fn qemu_img(arguments: &[&str]) {
    let output = Command::new("qemu-img").args(arguments).output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{arguments:?}: {output:?}");
}

struct Series {
    root: tempfile::TempDir,
    size_mib: u64,
    /// That of the last generation.
    parent_mib: u64,
    count: u32,
    kept: Vec<(GenerationName, Content)>,
}

impl Series {
    fn new(size_mib: u64) -> Self {
        Series {
            root: tempfile::tempdir().unwrap(),
            size_mib,
            parent_mib: size_mib,
            count: 0,
            kept: Vec::new(),
        }
    }

    fn path(&self) -> PathBuf {
        self.root.path().join("backups")
    }

    fn file(&self, position: usize, extension: &str) -> PathBuf {
        self.path().join(self.kept[position].0.file(0, extension))
    }

    fn raw(&self, content: &Content) -> PathBuf {
        let path = self.root.path().join("disk");
        let file = File::create(&path).unwrap();
        file.set_len(self.size_mib * MIB).unwrap();
        content
            .iter()
            .for_each(|(chunk, byte)| file.write_all_at(&vec![*byte; CHUNK_LEN], chunk * CHUNK).unwrap());
        path
    }

    /// Backs up the last content with these changes. Returns the outputs of staging and publishing as one.
    fn back_up(&mut self, changes: impl IntoIterator<Item = (u64, u8)>) -> Output {
        let (cluster, cancel, size) = (examples::with_backups(), Cancel::default(), self.size_mib * MIB);
        let mut export: Export = cluster.exports.values().find(|it| it.generation.is_some()).unwrap().clone();
        self.count += 1;
        export.disks.truncate(1);
        (export.disks[0].size_mib, export.generation.as_mut().unwrap().number) = (self.size_mib, self.count);
        let (name, (parent, content)) =
            (export.generation_name().unwrap(), self.kept.last().cloned().unzip());
        let mut content = content.unwrap_or_default();
        content.extend(changes);
        content.retain(|_, byte| *byte != 0);

        let staged = generations::stage(&self.path(), &name, parent.as_ref(), &cancel).unwrap();
        let (open, baseline) = (|| Directory::own(&self.path()).unwrap(), tempfile::tempfile().unwrap());
        baseline.set_len(size / CHUNK * CHECKSUM_BYTES).unwrap();
        if let Some(parent) = parent.filter(|_| staged.continues_chain) {
            let chain = Chain::open(&open(), &parent, 0, self.parent_mib).unwrap();
            chain
                .checksums(&mut |offset, sum| baseline.write_all_at(sum, offset).map_err(BackupError::Read))
                .unwrap();
        }
        let (mut receiver, source) = (
            Receiver::new(open(), &name, 0, size, false).unwrap(),
            Source::Volume(SparseFile::new(File::open(self.raw(&content)).unwrap())),
        );
        source
            .changes(0..size, Some(&baseline), &mut |offset, data, _| receiver.piece(offset, data))
            .unwrap();
        receiver.finish().unwrap();
        let text = manifest::write(&export, &cluster.instances[&export.instance]);
        let stored_bytes = generations::publish(&open(), &name, &text, &cancel).unwrap().stored_bytes;
        self.kept.push((name, content));
        self.parent_mib = self.size_mib;
        Output { stored_bytes, ..staged }
    }

    fn read(&self, name: &GenerationName) -> Result<Content, String> {
        let mut content = Content::new();
        read_backup_disk(&self.path(), name, self.size_mib, &mut |offset, data| {
            content.extend(data.first().map(|byte| (offset / CHUNK, *byte)))
        })?;
        Ok(content)
    }

    fn check(&self) {
        self.kept
            .iter()
            .for_each(|(name, content)| assert_eq!(self.read(name).as_ref(), Ok(content), "{name}"));
    }

    fn compare_with_qemu(&self) {
        for (position, (_, content)) in self.kept.iter().enumerate() {
            qemu_img(&[
                "compare",
                "-F",
                "raw",
                self.file(position, IMAGE).to_str().unwrap(),
                self.raw(content).to_str().unwrap(),
            ]);
        }
    }

    /// Checks that nothing but the kept generations is there, and that their refcounts are right.
    fn check_tidy(&self) {
        assert_eq!(fs::read_dir(self.path()).unwrap().count(), 4 * self.kept.len() + 1);
        (0..self.kept.len())
            .for_each(|position| qemu_img(&["check", self.file(position, IMAGE).to_str().unwrap()]));
    }

    /// Prunes until the `steps` are used up, and returns whether that was enough.
    fn prune(&self, names: &[GenerationName], steps: u64) -> bool {
        let left = Cell::new(steps);
        let proceed = || left.get().checked_sub(1).map(|rest| left.set(rest)).ok_or(BackupError::Cancelled);
        match prune(&self.path(), names, &proceed) {
            Err(BackupError::Cancelled) => false,
            pruned => pruned.map(|()| true).unwrap(),
        }
    }

    fn verify(&self) -> Result<(), String> {
        let names = Vec::from_iter(self.kept.iter().map(|(name, _)| name.clone()));
        generations::verify(
            &Directory::own(&self.path()).unwrap(),
            &names,
            Task::new(&drop, &Cancel::default()),
        )
        .map_err(|it| it.to_string())
    }
}

#[test]
fn pruning_that_is_interrupted_at_any_step_damages_no_kept_generation() {
    for steps in 0.. {
        let mut series = Series::new(513);
        for changes in
            [[(0, 1), (1, 1)], [(1, 0), (WINDOW, 2)], [(0, 3), (5, 3)], [(1, 4), (5, 0)], [(0, 5), (6, 5)]]
        {
            series.back_up(changes);
        }
        let pruned = [4, 2, 0].map(|position| series.kept.remove(position).0);
        let is_done = series.prune(&pruned, steps);
        series.check();
        series.compare_with_qemu();
        assert!(series.prune(&pruned, u64::MAX));
        series.check();
        series.check_tidy();
        if is_done {
            return assert!(steps > 20, "only {steps} steps");
        }
    }
}

#[test]
fn a_chain_whose_disk_has_grown_is_pruned_at_any_step_without_damage() {
    // The larger disk needs a second cluster for its L1 table.
    for (steps, grown_mib) in (0..24).flat_map(|steps| [(steps, 1025), (steps, (4 << 20) + 1)]) {
        let mut series = Series::new(2);
        series.back_up([(0, 1), (1, 1)]);
        series.back_up([(2, 2)]);
        series.size_mib = grown_mib;
        let output = series.back_up([(1, 0), (grown_mib * MIB / CHUNK - 1, 3)]);
        assert!(output.continues_chain && output.warnings.is_empty(), "{output:?}");
        let pruned = [0, 0].map(|position| series.kept.remove(position).0);
        series.prune(&pruned, steps);
        series.check();
        assert!(series.prune(&pruned, u64::MAX));
        series.check();
        series.check_tidy();
    }
}

#[test]
fn random_backups_and_unfinished_prunings_match_the_model() {
    for seed in 1..=4_u64 {
        let (mut state, mut series, mut pending) = (seed, Series::new(1025), Vec::new());
        let mut below = |bound: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % bound
        };
        for _ in 0..20 {
            let output = series.back_up(
                (0..below(6)).map(|_| (below(3) * WINDOW + below(4), u8::try_from(below(4)).unwrap())),
            );
            assert_eq!(output.warnings, [""; 0], "seed {seed}");
            if series.kept.len() > 3 {
                pending.push(series.kept.remove(usize::try_from(below(4)).unwrap()).0);
                series.prune(&pending[pending.len() - 1..], below(16));
            }
            series.check();
        }
        series.prune(&pending, u64::MAX);
        series.compare_with_qemu();
        series.check_tidy();
        series.prune(&Vec::from_iter(series.kept.iter().map(|(name, _)| name.clone())), u64::MAX);
        assert!(!series.path().exists(), "seed {seed}");
    }
}

#[test]
fn an_increment_stores_little_more_than_its_chunks() {
    let mut series = Series::new(100 * 1024);
    series.back_up((0..300).map(|chunk| (chunk, 1)));
    // In the worst case, each chunk needs a table of its own.
    for (count, stride, byte) in [(0, 1, 1), (200, 1, 2), (200, WINDOW, 3)] {
        let stored = series.back_up((0..count).map(|index| (index * stride, byte))).stored_bytes.unwrap();
        println!("{} KiB changed, {stride} chunks apart: {} KiB stored", count * 64, stored / 1024);
        assert!(stored <= count * CHUNK * 11 / 10 + MIB, "{stored} bytes for {count} chunks");
    }
}

fn patch(path: &Path, offset: u64, bytes: &[u8]) {
    File::options().write(true).open(path).unwrap().write_all_at(bytes, offset).unwrap();
}

fn shorten(path: &Path) {
    File::options().write(true).open(path).unwrap().set_len(path.metadata().unwrap().len() - 1).unwrap();
}

fn replace_by_link(path: &Path) {
    let outside = path.parent().unwrap().with_file_name("outside");
    fs::rename(path, &outside).and_then(|()| symlink(&outside, path)).unwrap();
}

fn replace_by_fifo(path: &Path) {
    fs::remove_file(path).unwrap();
    assert!(Command::new("mkfifo").arg(path).status().unwrap().success());
}

#[test]
fn damage_and_references_to_other_files_are_found_and_start_a_new_chain() {
    type Damage = fn(&Path);
    let cases: [(&str, Damage, &str); 14] = [
        (IMAGE, |it| patch(it, 5 * CHUNK + 9, b"x"), "offset 196608 of the disk does not match"),
        (IMAGE, |it| patch(it, 3 * CHUNK, &[0; 8]), "lacks the data"),
        (IMAGE, |it| patch(it, 4 * CHUNK + 24, &[0x40]), "tables is invalid"),
        (IMAGE, shorten, "truncated"),
        (IMAGE, |it| fs::remove_file(it).unwrap(), "missing"),
        (IMAGE, replace_by_link, "it is a link"),
        (IMAGE, replace_by_fifo, "not a regular file"),
        (IMAGE, |it| patch(it, 0, &header(MIB, Some("../t-1.sda.qcow2"))), "may refer to no file"),
        (IMAGE, |it| patch(it, 0, &header(MIB, it.to_str())), "may refer to no file"),
        // The flag for an external data file.
        (IMAGE, |it| patch(it, 79, &[4]), "may refer to no file"),
        (IMAGE, |it| patch(it, 0, &header(MIB, it.file_name().unwrap().to_str())), "cycle"),
        (SUMS, |it| patch(it, 80, b"xx"), "its own checksum"),
        (SUMS, shorten, "truncated"),
        (SUMS, replace_by_link, "it is a link"),
    ];
    for (extension, damage, words) in cases {
        let mut series = Series::new(1);
        (1..=3).for_each(|byte| drop(series.back_up([(u64::from(byte) + 1, byte)])));
        series.verify().unwrap();
        damage(&series.file(1, extension));
        let (restore, verify) = (series.read(&series.kept[2].0).unwrap_err(), series.verify().unwrap_err());
        assert!(
            restore.contains(words)
                && verify.contains("generations: 2")
                && !verify.contains("generations: 1"),
            "{words}: {restore}; {verify}"
        );
        assert!(series.back_up([]).warnings[0].starts_with("making a full backup"), "{words}");
        let old = Vec::from_iter(series.kept.drain(..3).map(|(name, _)| name));
        series.prune(&old, u64::MAX);
        series.check();
    }
}

#[test]
fn an_edited_manifest_fails_the_verification() {
    let mut series = Series::new(1);
    series.back_up([]);
    let path = series.path().join(format!("{}.{MANIFEST}", series.kept[0].0));
    fs::write(&path, fs::read_to_string(&path).unwrap().replace("web1", "web2")).unwrap();
    assert!(series.verify().unwrap_err().contains("does not match the checksum"));
}
