//! The sums files that vendors publish beside their images.

use muster_client::sums::digests_of;

pub(crate) fn read(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let Ok(digests) = digests_of(&text, "disk.raw") else { return };
    assert!((1..=2).contains(&digests.len()));
    for digest in digests {
        assert_eq!(digest.hex().len(), digest.algorithm().digits());
        assert!(text.to_ascii_lowercase().contains(digest.hex()), "a digest comes from the file");
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let (short, long) = ("ab".repeat(32), "CD".repeat(64));
    let signed = "-----BEGIN PGP SIGNED MESSAGE-----\nHash: SHA256\n";
    let texts = [
        format!("{long}  disk.raw\n{long}  images/other\n"),
        format!("{short} *./disk.raw\r\n"),
        format!("{signed}\n- SHA256 (disk.raw) = {short}\n-----BEGIN PGP SIGNATURE-----\n"),
        long,
    ];
    texts.map(String::into_bytes).into()
}
