//! One run of a script: a process that assembles a sandbox, runs the script in it and collects the changes.

use std::{
    fs::{self, File},
    io::{self, PipeReader, PipeWriter, Read, Seek, SeekFrom, Write, pipe},
    path::{Path, PathBuf},
};

use muster_core::rehearse::{Change, Run, State};
use muster_host::Fork;
use rustix::{
    mount::{MountFlags, mount, mount_bind_recursive, mount_remount},
    process::{Pid, WaitId, WaitIdOptions, waitid},
    thread::UnshareFlags,
};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    baseline::{Baseline, Privileges, below, mount_overlay},
    changes::{Before, Comparison},
    contents::{ContentNumbers, Contents},
    failure::{ErrorContext, Failure},
    init::{Sandbox, WRITTEN_MIB_MAX},
    layer::{Layer, set_attributes},
    machine::Attributes,
    paths::{DEV, ROOT, RUN, STATE, STDERR, STDOUT, SYS, UPPER, WORK},
    protocol::{Output, Report, Script},
    system::{fork_into, unshare},
    watch::WatchReport,
};

/// Most files of a run, each of which takes a kilobyte of memory even when it is empty.
const WRITTEN_FILES_MAX: u64 = 200_000;
/// Of each output that comes back, at each end (hook rule X4).
const OUTPUT_BYTES_MAX: u64 = 32 * 1024;

/// Runs a script over a state of the machine; the run's contents have numbers of their own.
///
/// # Errors
/// When the machine refuses something, or the script goes beyond a limit.
pub(crate) fn run(
    ground: &Baseline,
    known: &Contents,
    script: &Script,
    state: &State,
    write_max: Option<u32>,
) -> Result<(Report, ContentNumbers), Failure> {
    mount_tmpfs()?;
    let layer = Layer::new(Path::new(STATE), &ground.parts);
    layer.write(state, known, &|dir| ground.attributes(dir)).doing("apply the changes of earlier scripts")?;
    mount_copy(ground, &layer)?;

    let watched = run_in_copy(ground.rights, |sandbox| sandbox.run(script, write_max))?;
    let mut contents = known.for_run();
    let before = Before { ground, state, layer };
    let mut comparison =
        Comparison { before, contents: &mut contents, asked: &watched.asked, changes: Default::default() };
    for (index, part) in ground.parts.iter().enumerate() {
        comparison.directory(&Path::new(UPPER).join(index.to_string()), &part.at)?;
    }
    let changes = comparison.changes;
    let WatchReport { answer, reason, mut asked, writes, is_traceless: _ } = watched;
    // Only where it really got longer nothing was asked of it.
    let is_append = |path: &&PathBuf| matches!(changes.get(*path), Some(Change::Append(_)));
    asked.paths.extend(asked.appended.iter().filter(|path| !is_append(path)).cloned());
    let run = Run {
        answer,
        asked: asked.paths,
        listed: asked.listed,
        changes,
        locked: asked.locked,
        outside: asked.outside,
        writes,
    };
    let output =
        |path: &str| File::open(path).and_then(|file| output(&file)).doing("read the script's output");
    Ok((Report { run, reason, stdout: output(STDOUT)?, stderr: output(STDERR)? }, contents.numbers))
}

/// Gives this process a mount namespace, and the tmpfs that takes all writes of its sandbox.
pub(crate) fn mount_tmpfs() -> Result<(), Failure> {
    unshare(UnshareFlags::NEWNS).doing("create a mount namespace")?;
    let size = format!("size={WRITTEN_MIB_MAX}m,nr_inodes={WRITTEN_FILES_MAX},mode=0700");
    let size = std::ffi::CString::new(size).map_err(io::Error::other).doing("mount a tmpfs")?;
    mount("tmpfs", RUN, "tmpfs", MountFlags::empty(), &*size).doing("mount a tmpfs")
}

/// Mounts the copy: an overlay for each part of the machine, and what the kernel makes up.
pub(crate) fn mount_copy(ground: &Baseline, state: &Layer<'_>) -> Result<(), Failure> {
    fs::create_dir_all(ROOT).doing("create a directory on the tmpfs")?;
    for (index, part) in ground.parts.iter().enumerate() {
        let (upper, work) =
            (Path::new(UPPER).join(index.to_string()), Path::new(WORK).join(index.to_string()));
        let mut layers = ground.layers(index);
        let mut attributes = ground.attributes(&part.at).unwrap_or(part.attributes);
        let state = state.part(index);
        if let Ok(metadata) = fs::metadata(&state) {
            attributes = Attributes::of(&metadata);
            layers.insert(0, state);
        }
        fs::create_dir_all(&upper)
            .and_then(|()| fs::create_dir_all(&work))
            .and_then(|()| set_attributes(&upper, attributes))
            .doing("create a directory on the tmpfs")?;
        let layers: Vec<&Path> = layers.iter().map(PathBuf::as_path).collect();
        let at = below(ROOT, &part.at);
        part.unless_gone(mount_overlay(ground.rights, &layers, Some((&upper, &work)), &at))?;
        if part.is_read_only {
            mount_remount(&at, MountFlags::BIND | MountFlags::RDONLY, c"")
                .doing("make a file system read-only")?;
        }
    }
    let place = |path| below(ROOT, Path::new(path));
    mount_bind_recursive(DEV, place("/dev")).doing("mount /dev in the sandbox")?;
    let flags = MountFlags::NOSUID | MountFlags::NODEV;
    mount("tmpfs", place("/dev/shm"), "tmpfs", flags, c"size=64m,mode=1777").doing("mount a tmpfs")?;
    mount_bind_recursive(SYS, place("/sys")).doing("mount /sys in the sandbox")
}

/// Calls a function in the init process of new namespaces. When this comes back, none of their processes is left.
pub(crate) fn run_in_copy<T: Serialize + DeserializeOwned>(
    rights: Privileges,
    inside: impl FnOnce(&Sandbox) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let mut namespaces = UnshareFlags::NEWNS
        | UnshareFlags::NEWPID
        | UnshareFlags::NEWNET
        | UnshareFlags::NEWIPC
        | UnshareFlags::NEWUTS;
    if rights == Privileges::Root {
        // All users are in it, but root can't set the clock or load modules.
        namespaces |= UnshareFlags::NEWUSER;
    }
    let pipes = || Ok::<_, io::Error>((pipe()?, pipe()?));
    let ((go, begin), (answer, tell)) = pipes().doing("create a pipe")?;
    match fork_into(namespaces)
        .doing("create the sandbox's namespaces (user.max_user_namespaces may forbid it)")?
    {
        Fork::Child => {
            drop((begin, answer));
            send_result(&Sandbox::enter(go).and_then(|sandbox| inside(&sandbox)), tell);
            std::process::exit(0)
        }
        Fork::Parent(pid) => {
            drop((go, tell));
            receive_result(rights, pid, begin, answer)
        }
    }
}

fn send_result<T: Serialize>(result: &Result<T, Failure>, mut tell: PipeWriter) {
    // Without an answer the parent says that this process was killed.
    if let Ok(bytes) = postcard::to_vec(result) {
        let _nobody_listens = tell.write_all(&bytes);
    }
}

fn receive_result<T: DeserializeOwned>(
    rights: Privileges,
    pid: Pid,
    mut begin: PipeWriter,
    mut answer: PipeReader,
) -> Result<T, Failure> {
    if rights == Privileges::Root {
        for map in ["uid_map", "gid_map"] {
            fs::write(format!("/proc/{}/{map}", pid.as_raw_pid()), "0 0 4294967295\n")
                .doing("write the id maps of a user namespace")?;
        }
    }
    begin.write_all(&[0]).doing("start a run")?;
    let mut bytes = Vec::new();
    answer.read_to_end(&mut bytes).doing("read the result of a run")?;
    // It is the first process of its namespace: all others have ended when it has.
    waitid(WaitId::Pid(pid), WaitIdOptions::EXITED).doing("wait for a run to finish")?;
    postcard::from_bytes(&bytes).unwrap_or(Err(Failure::Killed))
}

/// The first and the last part of a file.
pub(crate) fn output(mut file: &File) -> io::Result<Output> {
    file.rewind()?;
    let total_bytes = file.metadata()?.len();
    let (mut head, mut tail) = (Vec::new(), Vec::new());
    file.take(OUTPUT_BYTES_MAX).read_to_end(&mut head)?;
    file.seek(SeekFrom::Start(total_bytes.saturating_sub(OUTPUT_BYTES_MAX).max(OUTPUT_BYTES_MAX)))?;
    file.take(OUTPUT_BYTES_MAX).read_to_end(&mut tail)?;
    Ok(Output { head, tail, total_bytes })
}
