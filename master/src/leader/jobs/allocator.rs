//! Runs a site's allocator program, as Ganeti does: `PROGRAM INPUT_FILE`, with the response on its standard output.

use std::{
    fs::File,
    io::{self, Read, Seek, Write},
    path::{Path, PathBuf},
    time::Duration,
};

use muster_core::{
    names::{AllocatorName, NodeName},
    placement::iallocator::{Question, parse_response},
    text::visible,
};
use muster_host::{Command, End, Exit, Leftovers, Limits, OpenFiles, Process};
use rustix::fs::{MemfdFlags, memfd_create};
use tokio::task::spawn_blocking;

const TIME_LIMIT: Duration = Duration::from_secs(60);
const OUTPUT_BYTES_MAX: u64 = 1024 * 1024;
/// The most characters of its error output that a refusal repeats.
const ERROR_CHARS_MAX: usize = 1000;

/// Returns the path of an allocator program.
///
/// # Errors
/// If the directory has no such file.
pub(crate) fn find(directory: &Path, name: &AllocatorName) -> Result<PathBuf, String> {
    let path = directory.join(name.as_str());
    if path.is_file() {
        return Ok(path);
    }
    Err(format!(
        "there is no iallocator {name} in {} (allocator_dir in masterd.toml); hail is the built-in one",
        directory.display()
    ))
}

/// Runs an allocator until it ends or `unwanted` comes, and returns the nodes that it chose.
///
/// # Errors
/// A description of the failure, to follow the allocator's name.
pub(super) async fn ask(
    directory: &Path,
    name: &AllocatorName,
    question: Question,
    unwanted: impl Future<Output = ()>,
) -> Result<Vec<NodeName>, String> {
    let not_run = |error: io::Error| format!("could not be run: {error}");
    let program = find(directory, name).map_err(|why| format!("could not be run: {why}"))?;
    let started = spawn_blocking(move || start(&program, &question)).await;
    let (mut process, [stdout, stderr]) =
        started.map_err(io::Error::other).and_then(|it| it).map_err(not_run)?;
    let output = [&stdout, &stderr];
    let limits = Limits {
        time: Some(TIME_LIMIT),
        output: &output,
        output_bytes_max: OUTPUT_BYTES_MAX,
        leftovers: Leftovers::End,
    };
    let how = match process.finish(&limits, unwanted).await.map_err(not_run)?.0 {
        End::Exit(Exit::Code(0)) => return parse_response(&contents(stdout).map_err(not_run)?),
        End::Exit(Exit::Code(code)) => format!("failed with exit code {code}"),
        End::Exit(Exit::Signal(signal)) => format!("was killed by signal {signal}"),
        End::TimedOut => format!("did not finish within {} s and was killed", TIME_LIMIT.as_secs()),
        End::TooMuchOutput => format!("wrote more than {OUTPUT_BYTES_MAX} bytes and was killed"),
        End::Cancelled => "was killed because its job has ended".to_owned(),
    };
    let said: String =
        String::from_utf8_lossy(&contents(stderr).map_err(not_run)?).chars().take(ERROR_CHARS_MAX).collect();
    Err(if said.trim().is_empty() { how } else { format!("{how}: {}", visible(said.trim())) })
}

/// Starts the program. Its input is an anonymous file, so nothing is left behind if the master dies.
fn start(program: &Path, question: &Question) -> io::Result<(Process, [File; 2])> {
    let file = |name| memfd_create(name, MemfdFlags::CLOEXEC).map(File::from);
    let (mut input, stdout, stderr) = (file("input")?, file("stdout")?, file("stderr")?);
    input.write_all(question.to_json().as_bytes())?;
    input.rewind()?;
    let mut files = OpenFiles::default();
    let arguments = [format!("/dev/fd/{}", files.add(input))];
    let command =
        Command { program, arguments: &arguments, env: &[], directory: Path::new("/"), log: &stderr };
    Ok((command.spawn_to(&stdout, &files)?, [stdout, stderr]))
}

fn contents(mut file: File) -> io::Result<Vec<u8>> {
    file.rewind()?;
    let mut bytes = Vec::new();
    file.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}
