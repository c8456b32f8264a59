//! Runs several scripts in one sandbox, one after the other, where only their answers count.
//!
//! Assembling a sandbox costs several times as much as a short script, and most guards only read. A series therefore goes on
//! for as long as the sandbox is as it was at the start, and ends after the first script that may have changed it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use muster_core::rehearse::{Answer, Run};
use rustix::mount::mount_bind;

use crate::{
    baseline::{Baseline, below},
    failure::{ErrorContext, Failure},
    init::Sandbox,
    layer::Layer,
    paths::{INPUTS, ROOT, STATE, STDERR, STDOUT},
    prepare::without_links,
    protocol::{Report, Script},
    run::{mount_copy, mount_tmpfs, output, run_in_copy},
    watch::WatchReport,
};

/// A series starts no script after this time, because its reports arrive together.
pub(crate) const SERIES_TIME_MAX: Duration = Duration::from_secs(1);

/// The files through which the init process and the scripts exchange data.
struct SeriesFiles {
    /// The scripts' extra files, by their paths. Each is mounted into the sandbox, so filling it changes no overlay.
    inputs: BTreeMap<PathBuf, File>,
    stdout: File,
    stderr: File,
}

/// Runs the first of the scripts, and as many of the following ones as can share its sandbox. Returns their results in order.
///
/// # Errors
/// When the machine refuses something.
pub(crate) fn run_series(
    ground: &Baseline,
    scripts: &[&Script],
) -> Result<Vec<Result<Report, Failure>>, Failure> {
    mount_tmpfs()?;
    let files = SeriesFiles::mount(ground, scripts)?;
    run_in_copy(ground.rights, |sandbox| Ok(run_until_changed(sandbox, &files, scripts)))
}

fn run_until_changed(
    sandbox: &Sandbox,
    files: &SeriesFiles,
    scripts: &[&Script],
) -> Vec<Result<Report, Failure>> {
    let began = Instant::now();
    let mut results = Vec::new();
    for script in scripts {
        let result = run_one(sandbox, files, script);
        let is_reusable = result.as_ref().is_ok_and(|ended| ended.is_reusable);
        results.push(result.map(|ended| ended.report));
        if !is_reusable || began.elapsed() >= SERIES_TIME_MAX || sandbox.reset().is_err() {
            break;
        }
    }
    results
}

struct EndedScript {
    report: Report,
    /// Whether the next script may run in the same sandbox.
    is_reusable: bool,
}

fn run_one(sandbox: &Sandbox, files: &SeriesFiles, script: &Script) -> Result<EndedScript, Failure> {
    files.fill(script).doing("write the files of a script")?;
    let inodes_before = sandbox.free_inodes()?;
    let WatchReport { answer, reason, asked, writes, is_traceless } = sandbox.run(script, None)?;
    // The inodes also show writes that name no file of the machine, such as those through `/proc/self/root`.
    let is_unchanged = is_traceless && sandbox.free_inodes()? == inodes_before;
    // After a timeout, the worker decides whether the script is tried again.
    let is_reusable = is_unchanged && answer != Answer::TimeLimit;
    let run = Run {
        answer,
        asked: BTreeSet::new(),
        listed: BTreeSet::new(),
        changes: BTreeMap::new(),
        locked: BTreeSet::new(),
        outside: asked.outside,
        writes,
    };
    let stdout = output(&files.stdout).doing("read the script's output")?;
    let stderr = output(&files.stderr).doing("read the script's output")?;
    Ok(EndedScript { report: Report { run, reason, stdout, stderr }, is_reusable })
}

impl SeriesFiles {
    /// Mounts the copy of the machine, with an empty file at each path at which a script has an extra file.
    fn mount(ground: &Baseline, scripts: &[&Script]) -> Result<Self, Failure> {
        let extra_files = scripts.iter().flat_map(|script| &script.files);
        let modes = BTreeMap::from_iter(extra_files.map(|file| (&file.at, file.mode)));
        let layer = Layer::new(Path::new(STATE), &ground.parts);
        let mut mount_points = Vec::new();
        for at in modes.keys() {
            mount_points.push(add_mount_point(ground, &layer, at).doing("add a file to the sandbox")?);
        }
        mount_copy(ground, &layer)?;
        fs::create_dir_all(INPUTS).doing("create a directory on the tmpfs")?;
        let mut inputs = BTreeMap::new();
        for ((at, mode), mount_point) in modes.into_iter().zip(mount_points) {
            let source = Path::new(INPUTS).join(inputs.len().to_string());
            inputs.insert(at.clone(), create(&source, mode).doing("create an input file")?);
            mount_bind(&source, mount_point).doing("mount a file in the sandbox")?;
        }
        let stdout = create(Path::new(STDOUT), 0o600).doing("create an output file")?;
        let stderr = create(Path::new(STDERR), 0o600).doing("create an output file")?;
        Ok(SeriesFiles { inputs, stdout, stderr })
    }

    /// Writes a script's extra files, and empties those of the other scripts.
    fn fill(&self, script: &Script) -> io::Result<()> {
        for (at, input) in &self.inputs {
            input.set_len(0)?;
            if let Some(file) = script.files.iter().find(|file| file.at == *at) {
                input.write_all_at(&file.bytes, 0)?;
            }
        }
        Ok(())
    }
}

/// Puts an empty file into the layer, and returns the path that it will have in the mounted copy.
fn add_mount_point(ground: &Baseline, layer: &Layer<'_>, at: &Path) -> io::Result<PathBuf> {
    let at = without_links(at)?;
    let place = layer.make_place(&at, &|dir| ground.attributes(dir))?;
    File::create(place.ok_or_else(|| io::Error::other("one of its parents is not a directory"))?)?;
    Ok(below(ROOT, &at))
}

fn create(path: &Path, mode: u32) -> io::Result<File> {
    File::options().read(true).write(true).create_new(true).mode(mode).open(path)
}
