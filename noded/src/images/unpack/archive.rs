//! Finds the one disk among the files of a tar archive. An OVA or a Vagrant box has metadata beside it.

use muster_host::tar::{Ending, Member, members};

use super::packing::Packing;
use crate::images::{
    bytes::{ReadAt, SECTOR_BYTES},
    error::Refusal,
    format::{HEAD_BYTES, has_disk_signature},
    raw,
};

/// From this length on, a binary file counts as a disk. The firmware variables of an OVA are smaller.
const DISK_BYTES_MIN: u64 = 1 << 20;
const NAMES_SHOWN_MAX: usize = 8;

/// The likelihood that a member is a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Metadata,
    /// Small and unrecognized: a disk only if the archive has nothing better.
    Possible,
    Disk,
}

fn rank(head: &[u8], length: u64) -> Rank {
    if has_disk_signature(head) {
        Rank::Disk
    } else if length == 0 || raw::is_text(head, length) {
        Rank::Metadata
    } else if raw::is_recognized(head) || length >= DISK_BYTES_MIN {
        Rank::Disk
    } else if Packing::of(head).is_some() || length.is_multiple_of(SECTOR_BYTES) {
        Rank::Possible
    } else {
        Rank::Metadata
    }
}

fn names(members: &[Member]) -> String {
    let mut names =
        Vec::from_iter(members.iter().take(NAMES_SHOWN_MAX).map(|member| format!("{:?}", member.name)));
    names.extend((members.len() > NAMES_SHOWN_MAX).then(|| "...".to_owned()));
    names.join(", ")
}

/// Returns the disk in a tar archive of `length` bytes.
///
/// # Errors
/// When the archive is damaged, has a link, has a file of more than `bytes_max` bytes, or has not exactly one disk.
pub fn find_disk(archive: &impl ReadAt, length: u64, bytes_max: u64) -> Result<Member, Refusal> {
    let mut members = members(archive, length, bytes_max, Ending::Marked)?;
    let ranks = members.iter().map(|member| Ok(rank(&member.head(archive, HEAD_BYTES)?, member.bytes)));
    let ranks = ranks.collect::<Result<Vec<Rank>, Refusal>>()?;
    let best = match ranks.iter().max().copied() {
        None => return Err(Refusal::Archive("contains no files".to_owned())),
        Some(Rank::Metadata) => {
            return Err(Refusal::Archive(format!("contains no disk, only {}", names(&members))));
        }
        Some(best @ (Rank::Possible | Rank::Disk)) => best,
    };
    let mut ranks = ranks.into_iter();
    members.retain(|_| ranks.next() == Some(best));
    match <[Member; 1]>::try_from(members) {
        Ok([disk]) => Ok(disk),
        Err(disks) => Err(Refusal::Archive(format!("contains several disks ({})", names(&disks)))),
    }
}
