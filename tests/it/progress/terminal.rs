//! Runs `gnt` on a pseudo-terminal and reads its progress bars.

use std::{
    fs::File,
    io::Read,
    process::{Child, Stdio},
    sync::{Arc, Mutex},
    thread::{self, JoinHandle},
};

use rustix::{
    pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt},
    termios::{Winsize, tcsetwinsize},
};

use crate::harness::{
    cluster::{Cluster, wait_until},
    guests::BOOT_LIMIT,
};

const COLUMNS: u16 = 90;

/// A command whose stdout and stderr are a terminal.
pub(super) struct OnTerminal {
    child: Child,
    output: Arc<Mutex<Vec<u8>>>,
    reader: JoinHandle<()>,
}

impl OnTerminal {
    pub(super) fn start(cluster: &Cluster, term: &str, line: &str) -> Self {
        let pty = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC).unwrap();
        grantpt(&pty).unwrap();
        unlockpt(&pty).unwrap();
        tcsetwinsize(&pty, Winsize { ws_row: 24, ws_col: COLUMNS, ws_xpixel: 0, ws_ypixel: 0 }).unwrap();
        let path = ptsname(&pty, Vec::new()).unwrap().into_string().unwrap();
        let terminal = File::options().write(true).open(path).unwrap();
        let mut command = cluster.gnt_command(&line.split_whitespace().collect::<Vec<_>>());
        command.env("TERM", term).stdin(Stdio::null()).stdout(terminal.try_clone().unwrap()).stderr(terminal);
        let output = Arc::new(Mutex::new(Vec::new()));
        let reader = thread::spawn({
            let (mut pty, output) = (File::from(pty), Arc::clone(&output));
            move || {
                let mut buffer = [0; 4096];
                // The read fails when the command has exited.
                while let Ok(length @ 1..) = pty.read(&mut buffer) {
                    output.lock().unwrap().extend(&buffer[..length]);
                }
            }
        });
        OnTerminal { child: command.spawn().unwrap(), output, reader }
    }

    fn output(&self) -> String {
        String::from_utf8_lossy(&self.output.lock().unwrap()).into_owned()
    }

    /// Waits until one frame has so many bars with a rate and a time left, and returns them.
    #[track_caller]
    pub(super) fn bars(&self, count: usize) -> Vec<String> {
        let is_complete = |line: &&str| ["] ", "% ", "B/s, ", " left"].iter().all(|part| line.contains(part));
        let find = || {
            let output = self.output();
            let bars = |frame: &str| frame.lines().filter(is_complete).map(without_controls).collect();
            output.split("\x1b[J").map(bars).find(|bars: &Vec<String>| bars.len() == count)
        };
        wait_until(BOOT_LIMIT, || self.reader.is_finished() || find().is_some());
        let bars = find().unwrap_or_else(|| panic!("no frame has {count} bars: {:?}", self.output()));
        assert!(bars.iter().all(|bar| bar.len() < COLUMNS.into()), "{bars:?}");
        bars
    }

    /// Waits for the exit code, and returns all output.
    #[track_caller]
    pub(super) fn exits(mut self, code: i32) -> String {
        if !wait_until(BOOT_LIMIT, || self.reader.is_finished()) {
            self.child.kill().unwrap();
        }
        assert_eq!(self.child.wait().unwrap().code(), Some(code), "{:?}", self.output());
        let (output, screen) = (self.output(), screen(&self.output()));
        assert!(!screen.contains("[#") && !screen.contains("[ "), "a bar is left on the screen: {output:?}");
        output
    }
}

fn without_controls(line: &str) -> String {
    let mut parts = line.split('\x1b');
    let first = parts.next();
    let rest = parts.filter_map(|part| Some(part.split_once(['A', 'J', 'K'])?.1));
    first.into_iter().chain(rest).collect::<String>().replace('\r', "")
}

/// Returns the lines that remain on the screen. Those that the cursor moves up over are always overwritten or erased.
fn screen(output: &str) -> String {
    let mut lines = Vec::new();
    for line in output.split('\n') {
        for up in line.split("\x1b[").skip(1).filter_map(|part| part.split_once('A')?.0.parse::<usize>().ok())
        {
            lines
                .truncate(lines.len().checked_sub(up).expect("the cursor stays within the command's output"));
        }
        lines.push(without_controls(line));
    }
    lines.join("\n")
}

/// Checks that output is fit for a log, and has percentages.
#[track_caller]
pub(super) fn assert_plain(output: &str) {
    let output = output.replace("\r\n", "\n");
    assert!(output.contains(" %") && !output.contains(|c: char| c.is_control() && c != '\n'), "{output:?}");
}
