//! Runs programs with a cleared environment, no file descriptors except their output, and limits at which they are killed
//! with all their descendants. Programs that outlive the daemon (guests) are started in the same way, but not waited for.

use std::{
    ffi::{CString, OsStr},
    fs::File,
    future::Future,
    io::{self, Read, Seek},
    os::{
        fd::{OwnedFd, RawFd},
        unix::ffi::OsStrExt,
    },
    path::{Path, PathBuf},
    time::Duration,
};

use rustix::{
    fs::{MemfdFlags, memfd_create},
    process::Pid,
};
use tokio::{
    task::spawn_blocking,
    time::{MissedTickBehavior, interval, sleep},
};

use crate::{
    processes::{self, SurvivedKill, end_script_session, end_session},
    spawn::{Exit, Process, Program, file_number, spawn},
    unexecutable,
};

/// Where programs are looked for, and what they get as `PATH`.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// How often the length of a program's output is looked at.
const OUTPUT_POLL: Duration = Duration::from_millis(200);

/// A program that is to be started.
#[derive(Debug, Clone, Copy)]
pub struct Command<'a> {
    /// Its file; a bare name is looked for in the usual directories.
    pub program: &'a Path,
    /// What follows its name.
    pub arguments: &'a [String],
    /// Its environment, to which `PATH` is added.
    pub env: &'a [(String, String)],
    /// Where it starts.
    pub directory: &'a Path,
    /// Gets its standard output and standard error.
    pub log: &'a File,
}

/// Open files for a program that is to be started.
#[derive(Debug, Default)]
pub struct OpenFiles(Vec<OwnedFd>);

impl OpenFiles {
    /// Adds a file; gives the number that it will have in the program.
    pub fn add(&mut self, file: impl Into<OwnedFd>) -> RawFd {
        self.0.push(file.into());
        file_number(self.0.len() - 1)
    }
}

/// Starts a program that needs nothing but its arguments and some open files. Blocks until it is executed.
///
/// # Errors
/// When it is not found or can't be executed.
pub fn spawn_detached(
    program: &str,
    arguments: &[String],
    files: &OpenFiles,
    log: &File,
) -> io::Result<Process> {
    let program = Path::new(program);
    Command { program, arguments, env: &[], directory: Path::new("/"), log }.spawn_with(files)
}

/// The file of a program; a bare name is looked for in the usual directories.
///
/// # Errors
/// When none of them has it.
pub fn find_program(program: &Path) -> io::Result<PathBuf> {
    if program.components().count() > 1 {
        return Ok(program.to_owned());
    }
    let mut places = PATH.split(':').map(|folder| Path::new(folder).join(program));
    let missing =
        || io::Error::new(io::ErrorKind::NotFound, format!("it is not installed (searched {PATH})"));
    places.find(|place| place.is_file()).ok_or_else(missing)
}

impl Command<'_> {
    /// Starts it. Blocks until it is executed.
    ///
    /// # Errors
    /// When it is not found, or can't be executed: then why, in words.
    pub fn spawn(&self) -> io::Result<Process> {
        self.spawn_with(&OpenFiles::default())
    }

    fn spawn_with(&self, files: &OpenFiles) -> io::Result<Process> {
        self.spawn_to(self.log, files)
    }

    /// Starts it with open files, and with its standard output apart from the log. Blocks until it is executed.
    ///
    /// # Errors
    /// As for [`Command::spawn`].
    pub fn spawn_to(&self, stdout: &File, files: &OpenFiles) -> io::Result<Process> {
        self.spawn_between(None, stdout, files)
    }

    /// Starts it with a file as its standard input. Blocks until it is executed.
    ///
    /// # Errors
    /// As for [`Command::spawn`].
    pub fn spawn_reading(&self, stdin: &File) -> io::Result<Process> {
        self.spawn_between(Some(stdin), self.log, &OpenFiles::default())
    }

    /// Starts it with the given standard input and output. Blocks until it is executed.
    ///
    /// # Errors
    /// As for [`Command::spawn`].
    pub fn spawn_between(
        &self,
        stdin: Option<&File>,
        stdout: &File,
        files: &OpenFiles,
    ) -> io::Result<Process> {
        let file = find_program(self.program)?;
        let mut env = vec![c_string(OsStr::new(&format!("PATH={PATH}")))?];
        for (name, value) in self.env {
            env.push(c_string(OsStr::new(&format!("{name}={value}")))?);
        }
        let arguments = self.arguments.iter().map(|argument| c_string(OsStr::new(argument)));
        let arguments = arguments.collect::<io::Result<Vec<CString>>>()?;
        let (path, directory) = (c_string(file.as_os_str())?, c_string(self.directory.as_os_str())?);
        let program = Program {
            path: &path,
            arguments: &arguments,
            env: &env,
            directory: &directory,
            stdin,
            stdout,
            stderr: self.log,
            files: &files.0,
        };
        spawn(&program).map_err(|error| io::Error::new(error.kind(), unexecutable::reason(&file, &error)))
    }
}

fn c_string(text: &OsStr) -> io::Result<CString> {
    CString::new(text.as_bytes()).map_err(io::Error::other)
}

/// The policy for processes that a program leaves in its session when it exits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leftovers {
    /// They run on.
    Stay,
    /// They are ended.
    End,
}

/// The resource limits of a program. Beyond that it is ended.
#[derive(Debug, Clone, Copy)]
pub struct Limits<'a> {
    /// How long it may run.
    pub time: Option<Duration>,
    /// The files that it writes to.
    pub output: &'a [&'a File],
    /// How long these may get, together.
    pub output_bytes_max: u64,
    /// What may stay.
    pub leftovers: Leftovers,
}

impl Limits<'_> {
    fn is_too_much(&self) -> io::Result<bool> {
        let mut bytes = 0_u64;
        for file in self.output {
            bytes = bytes.saturating_add(file.metadata()?.len());
        }
        Ok(bytes > self.output_bytes_max)
    }
}

/// The way in which a program terminated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// By itself.
    Exit(Exit),
    /// Its time was over.
    TimedOut,
    /// It wrote too much.
    TooMuchOutput,
    /// Nobody wanted it any more.
    Cancelled,
}

impl Process {
    /// Waits for the program's end, or brings it about: when a limit is passed, and when `cancelled` comes. All of its session
    /// is ended then: TERM, a grace of 2 s, KILL. Says how it ended, and what outlives even KILL.
    ///
    /// # Errors
    /// When the program can't be watched; it is ended then as well.
    pub async fn finish(
        &mut self,
        limits: &Limits<'_>,
        cancelled: impl Future<Output = ()>,
    ) -> io::Result<(End, Option<SurvivedKill>)> {
        self.finish_by(end_session, limits, cancelled).await
    }

    /// Works as [`Process::finish`], for a script that needs time to clean up: its children are ended first, and the grace
    /// is 8 s.
    ///
    /// # Errors
    /// When the script can't be watched; it is ended then as well.
    pub async fn finish_script(
        &mut self,
        limits: &Limits<'_>,
        cancelled: impl Future<Output = ()>,
    ) -> io::Result<(End, Option<SurvivedKill>)> {
        self.finish_by(end_script_session, limits, cancelled).await
    }

    async fn finish_by(
        &mut self,
        end: fn(Pid) -> Result<(), SurvivedKill>,
        limits: &Limits<'_>,
        cancelled: impl Future<Output = ()>,
    ) -> io::Result<(End, Option<SurvivedKill>)> {
        let leader = self.pid();
        let reached = self.until_limit(limits, cancelled).await;
        let mut still_there = None;
        if !matches!(reached, Ok(None)) || limits.leftovers == Leftovers::End {
            still_there = spawn_blocking(move || end(leader).err()).await?;
        }
        match reached? {
            Some(limit) => {
                // What outlives KILL is reaped in the background.
                self.reap()?;
                Ok((limit, still_there))
            }
            None => Ok((End::Exit(self.exit()?), still_there)),
        }
    }

    /// The limit that is reached first; `None` where the program ends before. Its own end wins over a limit passed at the same
    /// moment.
    async fn until_limit(
        &self,
        limits: &Limits<'_>,
        cancelled: impl Future<Output = ()>,
    ) -> io::Result<Option<End>> {
        let exited = self.exited();
        let time = async {
            match limits.time {
                Some(time) => sleep(time).await,
                None => std::future::pending().await,
            }
        };
        tokio::pin!(exited, cancelled, time);
        let mut poll = interval(OUTPUT_POLL);
        poll.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                exited = &mut exited => {
                    exited?;
                    return Ok(limits.is_too_much()?.then_some(End::TooMuchOutput));
                }
                () = &mut cancelled => return Ok(Some(End::Cancelled)),
                () = &mut time => return Ok(Some(End::TimedOut)),
                _ = poll.tick() => if limits.is_too_much()? {
                    return Ok(Some(End::TooMuchOutput));
                }
            }
        }
    }
}

/// What a program says within a limit, whatever its exit status.
///
/// # Errors
/// When it can't be executed, or does not end in time.
pub async fn output_of(program: &Path, arguments: &[String], limit: Duration) -> io::Result<String> {
    /// Nobody asks a program for more.
    const BYTES_MAX: u64 = 1024 * 1024;
    let mut log = File::from(memfd_create("output", MemfdFlags::CLOEXEC)?);
    let (program, arguments, writer) = (program.to_owned(), arguments.to_vec(), log.try_clone()?);
    let started = spawn_blocking(move || {
        Command {
            program: &program,
            arguments: &arguments,
            env: &[],
            directory: Path::new("/"),
            log: &writer,
        }
        .spawn()
    });
    let mut process = started.await??;
    let limits =
        Limits { time: Some(limit), output: &[&log], output_bytes_max: BYTES_MAX, leftovers: Leftovers::End };
    match process.finish(&limits, std::future::pending()).await?.0 {
        End::Exit(_) => {}
        End::TimedOut | End::TooMuchOutput | End::Cancelled => return Err(io::ErrorKind::TimedOut.into()),
    }
    log.rewind()?;
    let mut said = Vec::new();
    log.read_to_end(&mut said)?;
    Ok(String::from_utf8_lossy(&said).into_owned())
}

/// Ends every session that writes to a file in the directory: what programs of an earlier daemon are known by. Blocks.
///
/// # Errors
/// When some process outlives KILL.
pub fn end_writers(directory: &Path) -> Result<(), SurvivedKill> {
    processes::end_remains(None, Some(directory))
}

/// Works as [`end_writers`], with the time to clean up that [`Process::finish_script`] gives.
///
/// # Errors
/// When some process outlives KILL.
pub fn end_writing_scripts(directory: &Path) -> Result<(), SurvivedKill> {
    processes::writers(directory).into_iter().filter_map(Pid::from_raw).try_for_each(end_script_session)
}

#[cfg(test)]
mod tests {
    use std::{fs, io::Write, os::unix::fs::FileExt};

    use super::*;

    fn shell<'a>(
        arguments: &'a [String],
        env: &'a [(String, String)],
        place: &'a Path,
        log: &'a File,
    ) -> Command<'a> {
        Command { program: Path::new("sh"), arguments, env, directory: place, log }
    }

    fn script(text: &str) -> Vec<String> {
        vec!["-c".to_owned(), text.to_owned()]
    }

    #[tokio::test]
    async fn a_tool_gets_its_arguments_environment_and_place_and_nothing_else() {
        let folder = tempfile::tempdir().unwrap();
        let log = File::create(folder.path().join("log")).unwrap();
        let text = "echo $A; pwd; env | sort | cut -d= -f1; echo /proc/self/fd/*; exit 7";
        let (arguments, env) = (script(text), vec![("A".to_owned(), "b c".to_owned())]);
        let mut tool = shell(&arguments, &env, folder.path(), &log).spawn().unwrap();
        tool.exited().await.unwrap();
        assert_eq!(tool.exit().unwrap(), Exit::Code(7));
        let said = fs::read_to_string(folder.path().join("log")).unwrap();
        let lines: Vec<&str> = said.lines().collect();
        assert_eq!(lines[..2], ["b c", folder.path().to_str().unwrap()]);
        assert!(lines.contains(&"PATH") && !lines.contains(&"HOME"), "{said}");
        // The shell itself opens one more for the directory that it lists.
        assert!(!said.contains("/proc/self/fd/4"), "{said}");
    }

    #[tokio::test]
    async fn a_program_finds_its_files_under_their_numbers() {
        let log = tempfile::tempfile().unwrap();
        let mut files = OpenFiles::default();
        let numbers = ["one", "two"].map(|text| {
            let mut file = tempfile::tempfile().unwrap();
            file.write_all(text.as_bytes()).unwrap();
            file.rewind().unwrap();
            files.add(file)
        });
        assert_eq!(numbers, [3, 4]);
        let arguments = script("cat <&4; cat <&3; test ! -e /proc/self/fd/5");
        let mut tool = spawn_detached("sh", &arguments, &files, &log).unwrap();
        tool.exited().await.unwrap();
        assert_eq!(tool.exit().unwrap(), Exit::Code(0));
        let mut said = [0; 6];
        log.read_exact_at(&mut said, 0).unwrap();
        assert_eq!(&said, b"twoone");
    }

    #[tokio::test]
    async fn a_tool_ends_with_all_of_its_session() {
        let folder = tempfile::tempdir().unwrap();
        let log = File::create(folder.path().join("log")).unwrap();
        let arguments = script("sleep 1000 & echo $!; wait");
        let mut tool = shell(&arguments, &[], Path::new("/"), &log).spawn().unwrap();
        let ended = tokio::task::spawn_blocking({
            let folder = folder.path().to_owned();
            move || end_writers(&folder)
        });
        ended.await.unwrap().unwrap();
        tool.exited().await.unwrap();
        end_session(tool.pid()).unwrap();
        assert!(matches!(tool.exit().unwrap(), Exit::Signal(_)));
        assert!(processes::members(tool.pid()).is_empty());
    }

    #[tokio::test]
    async fn a_program_that_is_being_written_is_waited_for() {
        use std::{io::Read, process};

        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("script");
        fs::write(&path, "#!/bin/sh\nexit 7\n").unwrap();
        fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
        // Keeps it open for a while, and says when it has it.
        let mut writer = process::Command::new("sh")
            .args(["-c", "exec 3>>\"$0\"; echo open; exec sleep 0.3"])
            .arg(&path)
            .stdout(process::Stdio::piped())
            .spawn()
            .unwrap();
        writer.stdout.as_mut().unwrap().read_exact(&mut [0; 5]).unwrap();
        let log = tempfile::tempfile().unwrap();
        let tool = Command { program: &path, arguments: &[], env: &[], directory: Path::new("/"), log: &log };
        let mut tool = tool.spawn().unwrap();
        tool.exited().await.unwrap();
        assert_eq!(tool.exit().unwrap(), Exit::Code(7));
        writer.wait().unwrap();
    }

    #[tokio::test]
    async fn a_program_ends_at_its_limits_with_all_that_it_started() {
        let folder = tempfile::tempdir().unwrap();
        let log = File::options().append(true).create(true).open(folder.path().join("log")).unwrap();
        let check = async |text: &str, expected: End| {
            let arguments = script(text);
            let mut tool = shell(&arguments, &[], Path::new("/"), &log).spawn().unwrap();
            let limits = Limits {
                time: Some(Duration::from_millis(500)),
                output: &[&log],
                output_bytes_max: 1000,
                leftovers: Leftovers::End,
            };
            let (end, still_there) = tool.finish(&limits, std::future::pending()).await.unwrap();
            assert!(end == expected && still_there.is_none(), "{text}: {end:?}");
            assert!(processes::members(tool.pid()).is_empty(), "{text}");
        };
        check("sleep 1000 & exit 3", End::Exit(Exit::Code(3))).await;
        check("sleep 1000 & wait", End::TimedOut).await;
        check("exec cat /dev/zero", End::TooMuchOutput).await;
    }

    #[tokio::test]
    async fn what_a_program_says_is_read() {
        let talks = script("echo a; echo b >&2; exit 1");
        let said = output_of(Path::new("sh"), &talks, Duration::from_secs(30)).await;
        assert_eq!(said.unwrap(), "a\nb\n");
        let slow = output_of(Path::new("sleep"), &["1000".to_owned()], Duration::from_millis(50)).await;
        assert_eq!(slow.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[test]
    fn what_is_no_program_is_told() {
        let log = tempfile::tempfile().unwrap();
        let error = spawn_detached("no-such-program", &[], &OpenFiles::default(), &log).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("script");
        fs::write(&path, "#!/nonexistent/sh\n").unwrap();
        fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
        let error =
            Command { program: &path, arguments: &[], env: &[], directory: Path::new("/"), log: &log }
                .spawn();
        assert!(error.unwrap_err().to_string().contains("/nonexistent/sh"));
    }
}
