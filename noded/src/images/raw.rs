//! Judges raw content, which has no signature of its own: by its partition table or file system, and whether it is text.

use super::bytes::{SECTOR_BYTES, has, little_endian};

/// The offsets and signatures of what can fill a disk without a partition table. FAT and NTFS have a boot signature.
const FILE_SYSTEMS: [(usize, &[u8]); 9] = [
    (1080, b"\x53\xef"),             // ext2, ext3 and ext4
    (0, b"XFSB"),                    // XFS
    (0x1_0040, b"_BHRfS_M"),         // Btrfs
    (1024, b"\x10\x20\xf5\xf2"),     // F2FS
    (1024, b"\xe2\xe1\xf5\xe0"),     // EROFS
    (0, b"hsqs"),                    // SquashFS
    (0x1_055c, b"\x19\x01\x54\x19"), // UFS2
    (0, b"LUKS\xba\xbe"),            // LUKS
    (512, b"LABELONE"),              // LVM
];
const SHOWN_CHARS_MAX: usize = 48;

pub(super) fn has_boot_signature(head: &[u8]) -> bool {
    has(head, 510, b"\x55\xaa")
}

/// Returns whether a disk starts with a boot sector, a partition table or a known file system.
pub(super) fn is_recognized(head: &[u8]) -> bool {
    has_boot_signature(head) || FILE_SYSTEMS.iter().any(|(offset, signature)| has(head, *offset, signature))
}

/// Returns whether a file starts with text in an 8-bit encoding. Whole sectors without a line end are a fill pattern.
pub(super) fn is_text(head: &[u8], length: u64) -> bool {
    let is_printable = |byte: &u8| !byte.is_ascii_control() || byte.is_ascii_whitespace() || *byte == 0x1b;
    head.iter().all(is_printable) && (head.contains(&b'\n') || !length.is_multiple_of(SECTOR_BYTES))
}

/// Returns the start of a text, for a message.
pub(super) fn first_line(head: &[u8]) -> String {
    let text = String::from_utf8_lossy(head.trim_ascii_start());
    text.lines().next().unwrap_or_default().chars().take(SHOWN_CHARS_MAX).collect()
}

/// Returns the reasons to doubt that raw content is a disk.
pub(super) fn warnings(head: &[u8], length: u64) -> Vec<String> {
    let mut warnings = Vec::new();
    if !is_recognized(head) {
        warnings.push(
            "its content has neither a partition table nor a known file system, so it may not be a disk"
                .to_owned(),
        );
    }
    if !length.is_multiple_of(SECTOR_BYTES) {
        warnings
            .push(format!("its {length} bytes are not a whole number of sectors, so it may be incomplete"));
    }
    warnings
}

/// Returns the number of sectors that a GPT or MBR covers, or 0 without a partition table.
pub(super) fn partitioned_sectors(head: &[u8]) -> u64 {
    const PROTECTIVE: u8 = 0xee;
    if !has_boot_signature(head) {
        return 0;
    }
    let entries = || head[446..510].as_chunks::<16>().0.iter();
    // The boot sector of a file system has the same signature, and code in the place of the table.
    if entries().any(|entry| entry[0] & 0x7f != 0) {
        return 0;
    }
    if entries().any(|entry| entry[4] == PROTECTIVE) {
        let backup_header = head.get(544..552).filter(|_| has(head, 512, b"EFI PART"));
        return backup_header.map_or(0, |sector| little_endian(sector).saturating_add(1));
    }
    let used = entries().filter(|entry| entry[4] != 0);
    used.map(|entry| little_endian(&entry[8..12]) + little_endian(&entry[12..16])).max().unwrap_or(0)
}
