//! The paths of a rehearsal, all on a tmpfs that only its processes see and that disappears with them.

/// A directory that every machine has, and over which the file system is mounted.
pub(crate) const TOP: &str = "/dev/shm";
/// The machine as it was at the beginning.
pub(crate) const GROUND: &str = "/dev/shm/ground";
/// What is laid over the machine for all runs, by part.
pub(crate) const BASE: &str = "/dev/shm/base";
/// What the parts of the machine are taken from that can't be used as they are.
pub(crate) const FRAME: &str = "/dev/shm/frame";
pub(crate) const CONTENTS: &str = "/dev/shm/contents";
pub(crate) const RESULTS: &str = "/dev/shm/results";
/// What a copy gets as `/dev` and `/sys`.
pub(crate) const DEV: &str = "/dev/shm/dev";
pub(crate) const SYS: &str = "/dev/shm/sys";

/// Each run mounts a file system of its own here, which only its processes see.
pub(crate) const RUN: &str = "/dev/shm/run";
/// What a run finds changed, writes, and needs for writing, by part.
pub(crate) const STATE: &str = "/dev/shm/run/state";
pub(crate) const UPPER: &str = "/dev/shm/run/upper";
pub(crate) const WORK: &str = "/dev/shm/run/work";
/// The copy of the machine.
pub(crate) const ROOT: &str = "/dev/shm/run/root";
/// The files that the scripts of a series are given.
pub(crate) const INPUTS: &str = "/dev/shm/run/inputs";
pub(crate) const STDOUT: &str = "/dev/shm/run/stdout";
pub(crate) const STDERR: &str = "/dev/shm/run/stderr";
