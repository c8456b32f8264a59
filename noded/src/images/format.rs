//! Recognizes the format of an image. Raw has no signature, so the files that users mistake for images are listed here.

use std::io;

use muster_core::os_image::ImageFormat;

use super::{
    bytes::{ReadAt, SECTOR_BYTES, has, little_endian},
    error::Refusal,
    qcow2,
    raw::{self, has_boot_signature, partitioned_sectors},
};

/// The length of the start of a file that holds all signatures.
pub(super) const HEAD_BYTES: u64 = 72 * 1024;

const CONVERT: &str = "convert it with qemu-img convert -O qcow2 FILE NEW";
const EXTRACT: &str = "extract the disk image from it";

/// The offset and bytes of a signature, the kind of file, and advice. Those that an upload may have are unpacked
/// before they get here.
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
    (0, b"COWD", "a VMDK snapshot of ESX", CONVERT),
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
    if origin == Origin::Upload && header.format == ImageFormat::Raw {
        if length < SECTOR_BYTES {
            return Err(Refusal::TooShort(length));
        }
        if has_vhd_footer(file, length)? {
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
    if let Some(needed) = iso_bytes(&head).filter(|it| header.format == ImageFormat::Iso && *it > length) {
        return Err(Refusal::Truncated { length, what: "its ISO 9660 volume", needed });
    }
    Ok(header)
}

/// A fixed VHD is raw data with a footer.
fn has_vhd_footer(file: &impl ReadAt, length: u64) -> io::Result<bool> {
    Ok(length >= SECTOR_BYTES && file.bytes_at(length - SECTOR_BYTES, 8)? == b"conectix")
}

/// Says what a file is, if it has the signature of something other than a raw disk.
pub(crate) fn foreign_format(file: &impl ReadAt, length: u64) -> io::Result<Option<&'static str>> {
    let head = file.bytes_at(0, length.min(HEAD_BYTES))?;
    Ok(if let Some((what, _)) = foreign(&head) {
        Some(what)
    } else if head.starts_with(qcow2::MAGIC) {
        Some("a qcow2 image")
    } else if is_vmdk_descriptor(&head) {
        Some("a VMDK descriptor")
    } else {
        has_vhd_footer(file, length)?.then_some("a VHD disk")
    })
}

/// Reads the size of an ISO 9660 volume from its primary descriptor: the number of blocks times their size.
fn iso_bytes(head: &[u8]) -> Option<u64> {
    let primary = head.get(0x8000..)?.as_chunks::<2048>().0.iter().find(|it| it.starts_with(b"\x01CD001"))?;
    Some(little_endian(&primary[80..84]) * little_endian(&primary[128..130]))
}

/// Does the part of [`identify`] that needs only the first [`HEAD_BYTES`].
pub(super) fn identify_head(head: &[u8], length: u64, origin: Origin) -> Result<Header, Refusal> {
    if head.is_empty() {
        return Err(Refusal::Empty);
    }
    if origin == Origin::Upload && is_vmdk_descriptor(head) {
        return Err(Refusal::RefersTo("the extent files of a VMDK descriptor"));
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
        return Ok(Header { format: ImageFormat::Iso, virtual_bytes: length });
    }
    if origin == Origin::Upload && raw::is_text(head, length) {
        return Err(Refusal::Text(raw::first_line(head)));
    }
    Ok(Header { format: ImageFormat::Raw, virtual_bytes: length })
}

/// Returns whether a file is the text that lists the extents of a VMDK disk. Its first line is only a comment.
pub(super) fn is_vmdk_descriptor(head: &[u8]) -> bool {
    let text = head.split(|byte| *byte == 0).next().unwrap_or_default();
    text.split(|byte| *byte == b'\n').any(|line| line.starts_with(b"createType"))
}

/// Returns whether a file has the signature of a disk format, whether that is supported or not.
pub(super) fn has_disk_signature(head: &[u8]) -> bool {
    let is_foreign_disk = foreign(head).is_some_and(|(_, advice)| advice == CONVERT);
    is_foreign_disk || head.starts_with(qcow2::MAGIC) || is_vmdk_descriptor(head)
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
