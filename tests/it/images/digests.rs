//! The verification of a file as the vendor ships it, against a digest or a sums file.

use super::files::{Files, stored};
use crate::harness::cluster::Cluster;

#[test]
fn a_digest_is_that_of_the_file_before_unpacking() {
    let (cluster, files) = (Cluster::up(1), Files::new());
    let (packed, before) = (files.make("disk.xz", "xz <disk.raw"), cluster.snapshot());
    let add = |flags: String| cluster.gnt(&format!("os add debian {packed} {flags}"));
    let (right, inner) = (files.sha512("disk.xz"), files.sha512("disk.raw"));
    let wrong = format!("wrong SHA-512 digest: expected {inner}, but the file has {right}");
    add(format!("--sha512 {inner}")).exits(1).says(&[&packed, &wrong]);
    add(format!("--sha512 {right} --sha256 {}", files.sha256("disk.raw")))
        .exits(1)
        .says(&["wrong SHA-256 digest"]);
    add(format!("--sha256 {right}")).exits(2).says(&["use --sha512"]);
    add("--sha512 abc".to_owned()).exits(2).says(&["128 hexadecimal digits"]);
    assert_eq!(cluster.snapshot(), before);

    add(format!("--sha512 {} --sha256 {}", right.to_uppercase(), files.sha256("disk.xz"))).exits(0);
    cluster.ok("os info debian").says(&["raw", &files.sha256("disk.raw")]);
    // Runs of zeros are not transferred, but count.
    cluster.ok(&format!("os add plain {} --sha512 {inner}", files.path("disk.raw")));
}

#[test]
fn a_sums_file_is_searched_for_the_name_of_the_file() {
    let (cluster, files) = (Cluster::up(1), Files::new());
    let packed = files.make("disk.gz", "gzip <disk.raw");
    let add = |sums: &str| cluster.gnt(&format!("os add debian {packed} --dry-run --sums {sums}"));
    let signed = "printf -- '-----BEGIN PGP SIGNED MESSAGE-----\\nHash: SHA256\\n\\n'; sha256sum --tag disk.*; \
                  echo '-----BEGIN PGP SIGNATURE-----'";
    for line in ["sha512sum disk.*", "sha256sum -b disk.* | sed 's/$/\\r/'", "sha512sum --tag disk.*", signed]
    {
        add(&files.make("sums", line)).exits(0);
        let swapped = files.make("swapped", "sed '/disk.gz/d; s/disk.raw/disk.gz/' sums");
        add(&swapped).exits(1).says(&["wrong SHA-"]);
    }
    for (sums, expected) in [
        (files.make("other", "sha512sum disk.raw"), "no digest for \"disk.gz\", only for \"disk.raw\""),
        (files.make("md5", "md5sum disk.gz"), "it has no SHA-256 or SHA-512 digest"),
        (files.path("absent"), "No such file"),
        ("/dev/zero".to_owned(), "larger than the limit"),
    ] {
        add(&sums).exits(1).says(&[&format!("cannot use the sums file {sums}"), expected]);
    }
    assert!(stored(&cluster, 1).is_empty());
}
