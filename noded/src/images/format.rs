//! Recognizes the format of an image. Raw has no signature, so the files that users mistake for images are listed here.

use muster_core::os_image::ImageFormat;

use super::{
    bytes::{ReadAt, little_endian},
    error::Refusal,
    qcow2,
};

/// The length of the start of a file that holds all signatures.
pub(super) const HEAD_BYTES: u64 = 64 * 1024;
const SECTOR_BYTES: u64 = 512;

const CONVERT: &str = "convert it with qemu-img convert -O qcow2 FILE NEW";
const EXTRACT: &str = "extract the disk image from it";

/// The offset and bytes of a signature, the kind of file, and advice.
const FOREIGN: [(usize, &[u8], &str, &str); 16] = [
    (0, b"\xfd7zXZ\0", "compressed with xz", "decompress it with unxz"),
    (0, b"\x1f\x8b\x08", "compressed with gzip", "decompress it with gunzip"),
    (0, b"\x28\xb5\x2f\xfd", "compressed with zstd", "decompress it with unzstd"),
    (4, b"1AY&SY", "compressed with bzip2", "decompress it with bunzip2"),
    (0, b"\x04\x22\x4d\x18", "compressed with lz4", "decompress it with unlz4"),
    (257, b"ustar", "a tar archive", EXTRACT),
    (0, b"PK\x03\x04", "a zip archive", EXTRACT),
    (0, b"7z\xbc\xaf\x27\x1c", "a 7z archive", EXTRACT),
    (0, b"KDMV", "a VMDK disk", CONVERT),
    (0, b"COWD", "a VMDK disk", CONVERT),
    (0, b"# Disk DescriptorFile", "a VMDK descriptor", CONVERT),
    (0, b"conectix", "a VHD disk", CONVERT),
    (0, b"vhdxfile", "a VHDX disk", CONVERT),
    (64, b"\x7f\x10\xda\xbe", "a VDI disk", CONVERT),
    (0, b"QED\0", "a QED disk", CONVERT),
    (0, b"QFI\xfb\0\0\0\x01", "a disk in version 1 of qcow", CONVERT),
];

/// The source of an image, which determines how strictly raw content is checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Upload,
    /// An `os.toml`. Release 0.1.0 copied these files unchecked, so any raw content that can boot is accepted.
    Definition,
}

/// The format of an image, and the size of the disk that it holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    pub format: ImageFormat,
    pub virtual_bytes: u64,
}

/// Identifies a file of `length` bytes by its first and last bytes.
///
/// # Errors
/// When it is neither raw nor self-contained qcow2.
pub fn identify(file: &impl ReadAt, length: u64, origin: Origin) -> Result<Header, Refusal> {
    let head = file.bytes_at(0, length.min(HEAD_BYTES))?;
    let header = identify_head(&head, length, origin)?;
    if origin == Origin::Upload && header.format == ImageFormat::Raw && length >= SECTOR_BYTES {
        // A fixed VHD is raw data with a footer.
        if file.bytes_at(length - SECTOR_BYTES, 8)? == b"conectix" {
            return Err(Refusal::Foreign {
                what: "a VHD disk",
                advice: "convert it with qemu-img convert -f vpc -O qcow2 FILE NEW",
            });
        }
        let needed = partitioned_sectors(&head).saturating_mul(SECTOR_BYTES);
        if needed > length {
            return Err(Refusal::Truncated { length, what: "its partition table", needed });
        }
    }
    Ok(header)
}

/// Does the part of [`identify`] that needs only the first [`HEAD_BYTES`].
pub(super) fn identify_head(head: &[u8], length: u64, origin: Origin) -> Result<Header, Refusal> {
    if head.is_empty() {
        return Err(Refusal::Empty);
    }
    let may_boot = origin == Origin::Definition && has_boot_signature(head);
    if let Some((what, advice)) = foreign(head).filter(|_| !may_boot) {
        return Err(Refusal::Foreign { what, advice });
    }
    if head.starts_with(qcow2::MAGIC) {
        let virtual_bytes = qcow2::Layout::parse(head)?.virtual_bytes;
        return Ok(Header { format: ImageFormat::Qcow2, virtual_bytes });
    }
    if origin == Origin::Upload && has(head, 0x8001, b"CD001") {
        let advice = "boot an instance from it with -H cdrom_image_path=FILE,boot_order=cdrom";
        return Err(Refusal::Foreign { what: "an ISO file", advice });
    }
    Ok(Header { format: ImageFormat::Raw, virtual_bytes: length })
}

fn has(head: &[u8], offset: usize, signature: &[u8]) -> bool {
    head.get(offset..).is_some_and(|rest| rest.starts_with(signature))
}

fn has_boot_signature(head: &[u8]) -> bool {
    has(head, 510, b"\x55\xaa")
}

fn foreign(head: &[u8]) -> Option<(&'static str, &'static str)> {
    let text = head.strip_prefix(b"\xef\xbb\xbf").unwrap_or(head).trim_ascii_start();
    let starts = |tag: &&str| text.get(..tag.len()).is_some_and(|it| it.eq_ignore_ascii_case(tag.as_bytes()));
    if ["<!doctype", "<html", "<head", "<body", "<!--", "<?xml"].iter().any(starts) {
        return Some(("a web page", "check that the URL points to the image itself"));
    }
    let found = FOREIGN.iter().find(|(offset, signature, ..)| has(head, *offset, signature));
    found.map(|(_, _, what, advice)| (*what, *advice))
}

/// Returns the number of sectors that a GPT or MBR covers, or 0 without a partition table.
fn partitioned_sectors(head: &[u8]) -> u64 {
    const PROTECTIVE: u8 = 0xee;
    if !has_boot_signature(head) {
        return 0;
    }
    let entries = || head[446..510].chunks_exact(16);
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
