//! Runs `qemu-img` on an image, with an explicit format and with open files instead of paths.
//!
//! It never gets a disk. It writes to a temporary file, so a failure or a crash leaves nothing behind.

use std::{
    fs::File,
    io::{self, Seek},
    os::unix::fs::PermissionsExt,
};

use muster_host::OpenFiles;

use super::{
    error::{ImageFileError, Refusal},
    sandbox::{Invocation, Runner, Tool, first_message},
};
use crate::progress::{Progress, ProgressFn};

pub(super) const QEMU_IMG: Tool =
    Tool { name: "qemu-img", package: "qemu-utils", needed_by: "qcow2, VMDK, VHDX and VDI images" };

/// The exit status of `check` for unused clusters, which are harmless.
const ONLY_LEAKS: u8 = 3;

/// A runner of `qemu-img` for one image, whose header has been checked for references to other files.
pub(super) struct QemuImg<'a> {
    runner: &'a Runner<'a>,
    image: File,
    format: &'static str,
}

/// The destination of a conversion.
struct Target<'a> {
    options: &'a [&'a str],
    name: String,
    files: OpenFiles,
    bytes_max: u64,
}

impl<'a> Target<'a> {
    fn file(file: &File, options: &'a [&'a str], bytes_max: u64) -> Result<Self, ImageFileError> {
        let mut files = OpenFiles::default();
        Ok(Target { options, name: QEMU_IMG.lend(file, &mut files)?, files, bytes_max })
    }
}

impl<'a> QemuImg<'a> {
    pub(super) fn new(
        runner: &'a Runner<'a>,
        image: &File,
        format: &'static str,
    ) -> Result<Self, ImageFileError> {
        let mut image = image.try_clone().map_err(Refusal::Read)?;
        let is_private = image.metadata().map_err(Refusal::Read)?.permissions().mode() & 0o004 == 0;
        if is_private && runner.sandbox.users.are_others() {
            image.rewind().map_err(Refusal::Read)?;
            image = runner.sandbox.scratch_file(0o644, |copy| io::copy(&mut image, copy).map(drop))?;
        }
        Ok(QemuImg { runner, image, format })
    }

    /// Checks the consistency of the metadata.
    pub(super) fn check(&self) -> Result<(), ImageFileError> {
        let invocation = self.invocation("check", &["-q"], OpenFiles::default())?;
        match self.runner.run(invocation, &|_| ())? {
            (0 | ONLY_LEAKS, _) => Ok(()),
            (_, output) => {
                Err(Refusal::Corrupt(format!("qemu-img check: {}", first_message(&output))).into())
            }
        }
    }

    /// Reads all data, which is the only way to find damaged compressed clusters.
    pub(super) fn read_all(&self, virtual_bytes: u64) -> Result<(), ImageFileError> {
        let options = &["-n", "--target-is-zero", "--target-image-opts"];
        let name = format!("driver=null-co,size={virtual_bytes}");
        self.convert(Target { options, name, files: OpenFiles::default(), bytes_max: 0 }, &|_| ())
    }

    /// Converts the image to a sparse raw file without a name.
    pub(super) fn to_raw(&self, virtual_bytes: u64, tell: ProgressFn<'_>) -> Result<File, ImageFileError> {
        let raw = self.runner.sandbox.scratch_file(0o666, |file| file.set_len(virtual_bytes))?;
        let options = &["-n", "--target-is-zero", "-p", "-O", "raw"];
        self.convert(Target::file(&raw, options, virtual_bytes)?, tell).map(|()| raw)
    }

    /// Converts the image to qcow2 in a file that other users can write. The kernel enforces `bytes_max`.
    pub(super) fn write_qcow2(&self, file: &File, bytes_max: u64) -> Result<(), ImageFileError> {
        self.convert(Target::file(file, &["-O", "qcow2"], bytes_max)?, &|_| ())
    }

    fn convert(&self, target: Target<'_>, tell: ProgressFn<'_>) -> Result<(), ImageFileError> {
        let mut invocation = self.invocation("convert", target.options, target.files)?;
        invocation.arguments.push(target.name);
        invocation.file_bytes_max = target.bytes_max;
        let report = |output: &str| {
            let percent = last_percent(output);
            tell(Progress { text: "converting the image".to_owned(), percent, copy: None });
        };
        let (status, output) = self.runner.run(invocation, &report)?;
        Err(match first_message(&output) {
            _ if status == 0 => return Ok(()),
            message if message.contains("No space left") => {
                ImageFileError::Full(self.runner.sandbox.directory.clone())
            }
            message if message.contains("error while reading") || message.contains("Could not open") => {
                Refusal::Corrupt(message).into()
            }
            message if message.contains("File too large") => {
                Refusal::OverLimit { what: "the converted image", bytes_max: target.bytes_max }.into()
            }
            message => {
                ImageFileError::Program { program: "qemu-img convert", outcome: format!("failed: {message}") }
            }
        })
    }

    fn invocation(
        &self,
        verb: &str,
        options: &[&str],
        mut files: OpenFiles,
    ) -> Result<Invocation, ImageFileError> {
        let mut arguments =
            Vec::from_iter([verb, "-f", self.format].iter().chain(options).map(ToString::to_string));
        arguments.push(QEMU_IMG.lend(&self.image, &mut files)?);
        Ok(Invocation { tool: &QEMU_IMG, arguments, files, file_bytes_max: 0 })
    }
}

/// Parses the last progress line, such as `(12.50/100%)`.
fn last_percent(output: &str) -> Option<u32> {
    let number = output.rsplit_once("/100%)")?.0.rsplit_once('(')?.1;
    number.split('.').next()?.parse().ok().filter(|percent| *percent <= 100)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_and_messages_are_separated() {
        let output = "    (0.00/100%)\r    (12.50/100%)\rqemu-img: error while reading\n\n";
        assert_eq!(last_percent(output), Some(12));
        assert_eq!(first_message(output), "qemu-img: error while reading");
        assert_eq!(last_percent(""), None);
    }
}
