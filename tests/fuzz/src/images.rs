//! The header and the tables of a disk image.

use muster_core::os_image::ImageFormat;
use muster_noded::images::{Origin, check_tables, identify};

pub(crate) fn read(data: &[u8]) {
    let length = u64::try_from(data.len()).expect("inputs are small");
    let (upload, definition) =
        (identify(&data, length, Origin::Upload), identify(&data, length, Origin::Definition));
    if let Ok(header) = upload {
        if header.format != ImageFormat::Iso {
            assert_eq!(definition.ok(), Some(header), "an accepted disk can be installed");
        }
        assert!(header.virtual_bytes > 0);
        if header.format == ImageFormat::Qcow2 {
            assert_eq!(data[8..16], [0; 8], "it has no backing file");
        }
    }
    if check_tables(&data, length).is_ok() {
        let longer = [data, &[0; 512]].concat();
        assert!(
            check_tables(&longer.as_slice(), length + 512).is_ok(),
            "only missing bytes make a file truncated"
        );
    }
}

/// Returns a qcow2 file with clusters of 512 bytes: header, L1 table, refcount table, L2 table and data.
fn qcow2(features: u64, l2_entry: u64) -> Vec<u8> {
    let mut file = vec![0; 5 * 512];
    let fields = [
        (0, 0x5146_49fb_0000_0003),
        (16, 9),
        (24, 4096),
        (32, 1),
        (40, 512),
        (48, 1024),
        (56, 1 << 32),
        (72, features),
        (96, 4 << 32 | 104),
        (512, 1536),
        (1536, l2_entry),
    ];
    for (offset, value) in fields {
        file[offset..offset + 8].copy_from_slice(&u64::to_be_bytes(value));
    }
    assert!(check_tables(&file.as_slice(), 5 * 512).is_ok(), "a seed is valid");
    file
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut raw = vec![0; 2048];
    // One partition of three sectors, and the boot signature.
    (raw[450], raw[454], raw[458], raw[510], raw[511]) = (0x83, 1, 3, 0x55, 0xaa);
    let foreign = [&b"\xfd7zXZ\0"[..], b"KDMV", b"<!DOCTYPE html>"].map(<[u8]>::to_vec);
    // A compressed cluster that ends with the file: a stored deflate block, or a zstd frame.
    let unpadded = |features, data: &[u8]| [&qcow2(features, 1 << 62 | 2048)[..2048], data].concat();
    let (deflate, zstd) =
        (unpadded(0, b"\x01\x01\0\xfe\xffa"), unpadded(1 << 3, b"\x28\xb5\x2f\xfd\x20\x09\x4b\0\0a"));
    let mut iso = vec![0; 17 * 2048];
    iso[0x8000..0x8006].copy_from_slice(b"\x01CD001");
    (iso[0x8050], iso[0x8081]) = (17, 8);
    [raw, iso, deflate, zstd, qcow2(0, 2048), qcow2(0, 1 << 62 | 2048), qcow2(1 << 4, 2048)]
        .into_iter()
        .chain(foreign)
        .collect()
}
