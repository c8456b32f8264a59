//! The detection of an image's packing, the headers of zstd, and the headers and tables of VMDK, VHDX and VDI.

use muster_noded::images::{DiskFormat, Packing, content_bytes_min};
use uuid::uuid;

/// The offset of the region table of VHDX. Inputs leave out what precedes it, because no parser of ours reads that.
const VHDX_REGIONS: usize = 192 * 1024;

pub(crate) fn read(data: &[u8]) {
    content_bytes_min(&data);
    if let Some(Packing::Disk(format)) = Packing::of(data)
        && is_accepted(format, data)
        && format == DiskFormat::Vmdk
    {
        assert_ne!(data[12..20], [0; 8], "QEMU does not open the extents of the descriptor");
    }
}

fn is_accepted(format: DiskFormat, data: &[u8]) -> bool {
    let padded;
    let file = if format == DiskFormat::Vhdx {
        padded = [&vec![0; VHDX_REGIONS][..], data, &vec![0; 128 * 1024]].concat();
        &padded
    } else {
        data
    };
    format.check(&file, u64::try_from(file.len()).expect("inputs are small")).is_ok()
}

fn file(format: DiskFormat, length: usize, numbers: &[(usize, u32)], parts: &[(usize, &[u8])]) -> Vec<u8> {
    let mut file = vec![0; length];
    for (offset, number) in numbers {
        file[*offset..][..4].copy_from_slice(&number.to_le_bytes());
    }
    for (offset, part) in parts {
        file[*offset..][..part.len()].copy_from_slice(part);
    }
    assert!(is_accepted(format, &file), "the seed of {format:?} is valid");
    file
}

/// Returns sectors with a header, a descriptor, a directory, a table and a grain.
fn vmdk(compression: u32) -> Vec<u8> {
    let numbers =
        [(12, 1), (20, 1), (28, 1), (36, 1), (44, 512), (56, 2), (77, compression), (1024, 3), (1536, 7)];
    let descriptor = b"parentCID=ffffffff\ncreateType=\"monolithicSparse\"\nRW 1 SPARSE \"a\"\n";
    file(DiskFormat::Vmdk, 4096, &numbers, &[(0, b"KDMV"), (512, descriptor)])
}

fn vdi() -> Vec<u8> {
    let numbers = [
        (64, 0xbeda_107f),
        (68, 0x1_0001),
        (76, 1),
        (340, 512),
        (344, 1024),
        (368, 512),
        (376, 512),
        (384, 1),
    ];
    file(DiskFormat::Vdi, 1536, &numbers, &[])
}

/// Returns two regions, and three items of metadata at offset 128.
fn vhdx() -> Vec<u8> {
    let ids = [
        (16, uuid!("2dc27766-f623-4200-9d64-115e9bfd4a08")),
        (48, uuid!("8b7ca206-4790-4b9a-b8fe-575f050f886e")),
        (160, uuid!("caa16737-fa36-4d43-b3b6-33f0aa44e76b")),
        (192, uuid!("2fa54224-cd1b-4876-b211-5dbed83bf4b8")),
        (224, uuid!("8141bf1d-a96f-4709-ba47-f233a8faab5f")),
    ]
    .map(|(offset, id)| (offset, id.to_bytes_le()));
    let mut parts = Vec::from_iter(ids.iter().map(|(offset, id)| (*offset, &id[..])));
    parts.push((0, b"vhdxfile"));
    let tables = [(8, 2), (32, 0x3_0120), (64, 0x3_0080), (138, 3), (176, 128), (208, 136), (240, 144)];
    let values = [(256, 1 << 20), (264, 512), (272, 512), (288, 6)];
    file(DiskFormat::Vhdx, 296, &[&tables[..], &values].concat(), &parts)
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let zstd = b"\x50\x2a\x4d\x18\x01\0\0\0a\x28\xb5\x2f\xfd\x20\x09\x4b\0\0a".to_vec();
    vec![vmdk(0), vmdk(1), vdi(), vhdx(), zstd, b"\xfd7zXZ\0".to_vec(), b"\x1f\x8b\x08".to_vec()]
}
