//! Tar archives that hold a disk image.

use muster_noded::images::find_disk;

const BYTES_MAX: u64 = 1 << 40;

pub(crate) fn read(data: &[u8]) {
    check(data);
    // Hardly any mutation keeps the checksum of a header right.
    let mut mended = data.to_vec();
    mended
        .as_chunks_mut::<512>()
        .0
        .iter_mut()
        .filter(|block| block[257..].starts_with(b"ustar"))
        .for_each(|block| seal(block));
    check(&mended);
}

fn check(archive: &[u8]) {
    let length = u64::try_from(archive.len()).expect("inputs are small");
    let Ok(disk) = find_disk(&archive, length, BYTES_MAX) else { return };
    let mut covered = 0;
    for extent in disk.extents {
        assert!(extent.offset >= covered, "extents ascend");
        assert!(extent.stored_at + extent.bytes <= length, "data lies within the archive");
        covered = extent.offset + extent.bytes;
    }
    assert!(covered <= disk.bytes && disk.bytes <= BYTES_MAX);
}

fn seal(header: &mut [u8]) {
    header[148..156].fill(b' ');
    let sum: u32 = header.iter().copied().map(u32::from).sum();
    header[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
}

fn entry(kind: u8, fields: &[(usize, &str)], data: &[u8]) -> Vec<u8> {
    let (mut entry, size) = (vec![0; 512], format!("{:o}", data.len()));
    for (offset, text) in [(0, "disk.raw"), (124, size.as_str()), (257, "ustar")].iter().chain(fields) {
        entry[*offset..][..text.len()].copy_from_slice(text.as_bytes());
    }
    entry[156] = kind;
    seal(&mut entry);
    entry.extend(data);
    entry.resize(entry.len().next_multiple_of(512), 0);
    entry
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let disk = [1; 512];
    let mut mapped = b"1\n512\n512\n".to_vec();
    mapped.resize(512, 0);
    mapped.extend(disk);
    let archives = [
        vec![entry(b'L', &[], b"a long name"), entry(b'0', &[], b"text\n"), entry(b'0', &[], &disk)],
        vec![entry(b'S', &[(386, "1000"), (398, "1000"), (483, "4000")], &disk)],
        vec![
            entry(b'x', &[], b"22 GNU.sparse.major=1\n28 GNU.sparse.realsize=2048\n"),
            entry(b'0', &[], &mapped),
        ],
        vec![
            entry(b'x', &[], b"24 GNU.sparse.size=2048\n26 GNU.sparse.map=512,512\n"),
            entry(b'0', &[], &disk),
        ],
    ];
    let finish = |entries: Vec<Vec<u8>>| {
        let archive = [entries.concat(), vec![0; 512]].concat();
        let length = u64::try_from(archive.len()).expect("seeds are small");
        find_disk(&archive.as_slice(), length, BYTES_MAX).expect("a seed is valid");
        archive
    };
    archives.map(finish).into()
}
