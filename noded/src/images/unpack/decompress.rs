//! Decompresses a file with xz, gzip or zstd. The daemon reads the program's output, and ends it at the size limit.

use muster_host::OpenFiles;

use super::packing::{Compression, check_head};
use crate::{
    disk_data::image::bytes_u64,
    images::{
        error::{ImageFileError, Refusal},
        format::HEAD_BYTES,
        partial::PartialFile,
        sandbox::{Invocation, Ran, Runner, Tool, first_message},
        zstd,
    },
};

const XZ: Tool = Tool { name: "xz", package: "xz-utils", needed_by: "xz files" };
const GZIP: Tool = Tool { name: "gzip", package: "gzip", needed_by: "gzip files" };
const ZSTD: Tool = Tool { name: "zstd", package: "zstd", needed_by: "zstd files" };

fn invocation(tool: &'static Tool, arguments: &[&str], files: OpenFiles) -> Invocation {
    Invocation {
        tool,
        arguments: arguments.iter().map(ToString::to_string).collect(),
        files,
        file_bytes_max: 0,
    }
}

/// Judges the end of a decompressor. A warning is a failure too: gzip only warns about a member whose
/// header is damaged, and drops it.
fn succeeded(tool: &Tool, (status, output): Ran) -> Result<(), ImageFileError> {
    let message = first_message(&output);
    match status {
        0 => Ok(()),
        _ if message.to_lowercase().contains("memory") => Err(ImageFileError::Program {
            program: tool.name,
            outcome: format!("needs too much memory: {message}"),
        }),
        _ => Err(Refusal::Undecodable { program: tool.name, message }.into()),
    }
}

/// Returns the length of the content as far as the file states it, which takes no decompression.
fn declared_bytes(
    runner: &Runner<'_>,
    kind: Compression,
    from: &PartialFile<'_>,
) -> Result<u64, ImageFileError> {
    match kind {
        Compression::Xz => {
            let mut files = OpenFiles::default();
            let path = XZ.lend(from.file(), &mut files)?;
            let (_, listing) = runner.run(invocation(&XZ, &["--robot", "--list", &path], files), &|_| ())?;
            // If this failed, decompression will fail with a better message.
            let totals = listing.lines().find_map(|line| line.strip_prefix("totals\t"));
            Ok(totals.and_then(|totals| totals.split('\t').nth(3)?.parse().ok()).unwrap_or(0))
        }
        // Its trailer has only the lowest 32 bits, of the last member.
        Compression::Gzip => Ok(0),
        Compression::Zstd => Ok(zstd::content_bytes_min(from.file())),
    }
}

pub(super) fn decompress(
    runner: &Runner<'_>,
    kind: Compression,
    from: &PartialFile<'_>,
    to: &mut PartialFile<'_>,
    bytes_max: u64,
) -> Result<(), ImageFileError> {
    let over_limit = || Err(Refusal::OverLimit { what: "the decompressed file", bytes_max }.into());
    if declared_bytes(runner, kind, from)? > bytes_max {
        return over_limit();
    }
    let (tool, arguments): (_, &[&str]) = match kind {
        // Each thread would take its own memory.
        Compression::Xz => (&XZ, &["-dc", "--threads=1"]),
        Compression::Gzip => (&GZIP, &["-dc"]),
        // The largest window that fits into the memory limit.
        Compression::Zstd => (&ZSTD, &["-dcq", "--long=30"]),
    };
    let ran = runner.filter(invocation(tool, arguments, OpenFiles::default()), from.file(), |piece| {
        let before = to.length();
        if before + bytes_u64(piece.len()) > bytes_max {
            return over_limit();
        }
        to.room()?;
        to.write_at(before, piece)?;
        if before < HEAD_BYTES && HEAD_BYTES <= to.length() {
            check_head(&to.head()?, bytes_max)?;
        }
        Ok(())
    })?;
    succeeded(tool, ran)
}
