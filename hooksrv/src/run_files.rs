//! The temporary files that a run's scripts get, such as the operation file.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use muster_core::hooks::{Env, OPERATION_VARIABLE};
use muster_node::CallId;

/// The temporary files of a run, removed on drop.
#[derive(Debug, Default)]
pub(crate) struct RunFiles {
    files: Vec<PathBuf>,
    /// A second name of the operation file, and its inode. All pre and post runs of a job use the same name, because their
    /// environments must be equal (hook rules E4 and R8). Pruning removes one that a crash has left.
    link: Option<(PathBuf, u64)>,
}

impl RunFiles {
    /// Creates the files in the run's directory, and returns the variables that name them. Blocks.
    pub(crate) fn make(
        dir: &Path,
        call: &CallId,
        files: &BTreeMap<String, String>,
    ) -> io::Result<(RunFiles, Env)> {
        let (mut made, mut env) = (RunFiles::default(), Env::new());
        for (variable, content) in files {
            let mut path = dir.join(format!("file.{}", variable.to_ascii_lowercase()));
            let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
            made.files.push(path.clone());
            file.write_all(content.as_bytes())?;
            if let Some(job) = job_of(call).filter(|_| variable == OPERATION_VARIABLE) {
                let link = dir.with_file_name(format!("{job}.json"));
                replace_link(&path, &link)?;
                made.link = Some((link.clone(), file.metadata()?.ino()));
                path = link;
            }
            env = env.set(variable, path.display().to_string());
        }
        Ok((made, env))
    }
}

/// Returns the part of a pre or post call's ID that names the job.
fn job_of(call: &CallId) -> Option<&str> {
    let (job, step) = call.as_str().split_once('/')?;
    (step.starts_with("pre/") || step.starts_with("post/")).then_some(job)
}

/// An existing link is that of a run that was lost, or that the master has given up.
fn replace_link(file: &Path, link: &Path) -> io::Result<()> {
    match fs::hard_link(file, link) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            let _may_be_gone = fs::remove_file(link);
            fs::hard_link(file, link)
        }
        linked => linked,
    }
}

impl Drop for RunFiles {
    fn drop(&mut self) {
        let link =
            self.link.iter().filter(|(path, inode)| fs::metadata(path).is_ok_and(|it| it.ino() == *inode));
        for path in link.map(|(path, _)| path).chain(&self.files) {
            if let Err(error) = fs::remove_file(path) {
                tracing::warn!(
                    %error, path = %path.display(),
                    "cannot remove a file of a hook run; it will be removed with the run's output"
                );
            }
        }
    }
}
