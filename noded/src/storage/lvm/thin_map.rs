//! Asks a thin pool which blocks of a volume are mapped. A block device has no other way to tell its holes.

use std::{fs::File, ops::Range, os::unix::fs::MetadataExt};

use rustix::fs::{major, minor};

use crate::storage::{StorageError, driver::Context, tool::Tool};

const SECTOR_BYTES: u64 = 512;
/// Compares a volume with itself in a snapshot of the pool's metadata. Unlike `thin_dump`, that joins adjacent blocks
/// wherever the pool stores them. The shell releases the snapshot also if this daemon dies.
const LIST: &str = r#"
dmsetup message -j "$1" -m "$2" 0 reserve_metadata_snap || exit
trap 'dmsetup message -j "$1" -m "$2" 0 release_metadata_snap' EXIT
trap exit TERM
thin_delta --metadata-snap --snap1 "$4" --snap2 "$4" "$3"
"#;

fn unexpected(what: &str) -> StorageError {
    StorageError::Refused(format!("unexpected {what}"))
}

/// Returns the arguments of a device's only target, if it is of this type.
fn target(context: &Context, command: &str, device: &str, kind: &str) -> Result<Vec<String>, StorageError> {
    let (major, minor) = device.split_once(':').ok_or_else(|| unexpected("device number"))?;
    let text = Tool::new(context, None, "dmsetup", &["dmsetup", command, "-j", major, "-m", minor]).run()?;
    let mut words = text.split_whitespace().skip(2);
    if text.trim().contains('\n') || words.next() != Some(kind) {
        return Err(unexpected(&format!("{command} of device {device}: {text}")));
    }
    Ok(words.map(str::to_owned).collect())
}

/// Lists the mapped ranges of an open thin volume, in bytes.
pub(super) fn data_ranges(context: &Context, device: &File) -> Result<Vec<Range<u64>>, StorageError> {
    // What is only in the page cache has no block yet.
    let found = device.sync_data().and_then(|()| device.metadata());
    let number = found.map_err(|error| StorageError::Refused(format!("cannot flush it: {error}")))?.rdev();
    let device = format!("{}:{}", major(number), minor(number));
    // A third argument is an external origin, which shows through the holes.
    let [pool, id] = &target(context, "table", &device, "thin")?[..] else {
        return Err(unexpected("external origin"));
    };
    let status = target(context, "status", &device, "thin")?;
    let sectors: u64 = status.first().and_then(|it| it.parse().ok()).ok_or_else(|| unexpected("status"))?;
    if sectors == 0 {
        return Ok(Vec::new());
    }
    let table = target(context, "table", pool, "thin-pool")?;
    let metadata = table.first().and_then(|it| std::fs::canonicalize(format!("/sys/dev/block/{it}")).ok());
    let metadata = metadata.and_then(|it| Some(format!("/dev/{}", it.file_name()?.to_str()?)));
    let (metadata, (major, minor)) =
        metadata.zip(pool.split_once(':')).ok_or_else(|| unexpected("metadata device"))?;
    // A pool has one such snapshot at a time.
    let lock = context.run.join("thin-metadata.lock");
    let words = ["flock", &lock.to_string_lossy(), "sh", "-c", LIST, "sh", major, minor, &metadata, id];
    let ranges = parse_thin_delta(&Tool::new(context, None, "thin_delta", &words).run()?);
    let is_complete =
        |all: &Vec<Range<u64>>| all.iter().map(|it| it.end - it.start).sum::<u64>() / SECTOR_BYTES >= sectors;
    ranges.filter(is_complete).ok_or_else(|| unexpected("output of thin_delta"))
}

/// Parses the output of `thin_delta` for a volume and itself into ascending byte ranges. Returns `None` unless all of it
/// is understood: a range that is overlooked would be lost in a copy.
pub fn parse_thin_delta(text: &str) -> Option<Vec<Range<u64>>> {
    let number = |line: &str, name: &str| {
        line.split_once(&format!(" {name}=\""))?.1.split_once('"')?.0.parse::<u64>().ok()
    };
    let lines = Vec::from_iter(text.lines().map(str::trim));
    let [head, diff, mapped @ .., "</diff>", "</superblock>"] = &lines[..] else { return None };
    let block =
        number(head, "data_block_size")?.checked_mul(SECTOR_BYTES).filter(|_| diff.starts_with("<diff "))?;
    let mut ranges: Vec<Range<u64>> = Vec::new();
    for line in mapped {
        let start = number(line, "begin")?.checked_mul(block).filter(|_| line.starts_with("<same "))?;
        let end = start.checked_add(number(line, "length")?.checked_mul(block)?)?;
        if start >= end || ranges.last().is_some_and(|last| last.end > start) {
            return None;
        }
        ranges.push(start..end);
    }
    Some(ranges)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OUTPUT: &str = r#"<superblock uuid="" time="0" transaction="1" data_block_size="128" nr_data_blocks="0">
  <diff left="1" right="1">
    <same begin="0" length="2"/>
    <same begin="16" length="1"/>
  </diff>
</superblock>
"#;

    #[test]
    fn a_listing_counts_only_if_it_is_whole() {
        assert_eq!(parse_thin_delta(OUTPUT), Some(vec![0..2 << 16, 16 << 16..17 << 16]));
        for (old, new) in [
            ("</superblock>", ""),
            ("<same begin=\"16", "<different begin=\"16"),
            ("\"16\"", "\"1\""),
            ("128", "x"),
        ] {
            assert_eq!(parse_thin_delta(&OUTPUT.replace(old, new)), None, "{old}");
        }
    }
}
