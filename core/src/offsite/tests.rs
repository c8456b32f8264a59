//! Tests of locations, credentials and the choice of snapshots.

use serde_json::json;
use uuid::Uuid;

use super::*;
use crate::{retention::Retention, time_zone::DAY_MS};

const OURS: Uuid = Uuid::from_u128(1);

fn label(cluster: u128, owner: u32, generation: u32) -> Label {
    let ids = [cluster, (owner * 10 + generation).into(), owner.into()].map(Uuid::from_u128);
    Label {
        generation,
        created_ms: u64::from(generation) * DAY_MS,
        ..Label::new(ids[0], ids[1], ids[2], "web1")
    }
}

/// Lists snapshots whose IDs repeat one digit. A record names its data by a short ID.
fn catalog(snapshots: &[(&str, Option<&str>, Label)]) -> Catalog {
    let listed = snapshots.iter().map(|(id, data, label)| {
        let kind = data.map_or(Kind::Data, |it| Kind::Record(it.repeat(8).try_into().unwrap()));
        json!({ "id": id.repeat(64), "tags": Vec::from_iter(label.tags(&kind).split(',')) })
    });
    let others = [json!({ "id": "e".repeat(64) }), json!({ "id": "f".repeat(64), "tags": ["muster=2"] })];
    Catalog::parse(&json!(Vec::from_iter(listed.chain(others))).to_string()).unwrap()
}

fn digits<'a>(ids: impl IntoIterator<Item = &'a SnapshotId>) -> String {
    ids.into_iter().map(|id| &id.as_str()[..1]).collect()
}

fn example() -> Catalog {
    catalog(&[
        ("0", None, label(1, 7, 1)),
        ("1", Some("0"), label(1, 7, 1)),
        // A checkpoint, and the rest of its upload.
        ("2", None, label(1, 7, 2)),
        ("3", None, label(1, 7, 2)),
        ("4", Some("3"), label(1, 7, 2)),
        // A checkpoint, and a record whose data is gone.
        ("6", None, label(1, 7, 3)),
        ("7", Some("5"), label(1, 7, 3)),
        // Another cluster.
        ("8", None, label(2, 8, 4)),
        ("9", None, label(2, 8, 4)),
        ("a", Some("9"), label(2, 8, 4)),
        ("b", None, label(2, 8, 5)),
        ("c", Some("b"), label(2, 8, 5)),
    ])
}

#[test]
fn a_backup_needs_its_record_and_the_data_that_it_names() {
    let catalog = example();
    assert_eq!(digits(catalog.backups.iter().filter_map(|it| it.data.as_ref())), "039b");
    assert_eq!(
        (digits(catalog.broken.iter().map(|it| &it.0)), catalog.list(&Selection::default(), 0).unknown),
        ("7".to_owned(), 1)
    );
    assert_eq!([2, 9].map(|number| digits(catalog.parent(&label(1, 7, number)))), ["3", "6"]);
}

#[test]
fn pruning_spares_other_clusters_the_newest_backup_and_an_unfinished_upload() {
    let catalog = example();
    let expired = catalog.expired(OURS, Retention::default(), &[]);
    assert_eq!(catalog.snapshots(|it| expired.contains(&it.id)).map(digits), ["1", "0"]);
    assert_eq!([9, 99].map(|day| digits(catalog.abandoned(OURS, day * DAY_MS))), ["2", "26"]);
}

#[test]
fn a_snapshot_file_that_the_list_lacks_is_unread() {
    let files = ["1", "5", "a", "d", "e", "f"].map(|id| SnapshotId::try_from(id.repeat(64)).unwrap());
    assert_eq!(digits(example().unread(&files.into())), "5d");
}

#[test]
fn a_location_has_no_password_option_or_command() {
    for (text, backend) in [
        ("/mnt/usb disk", Backend::Directory),
        ("s3:https://[2001:db8::1]:9000/bucket/a", Backend::S3),
        ("s3:s3.example.org/bucket", Backend::S3),
        ("sftp:u@example.org:/srv/a", Backend::Sftp("u@example.org")),
        ("sftp://u@example.org:23//srv/a", Backend::Sftp("u@example.org:23")),
    ] {
        assert_eq!(Location::parse(text).unwrap().backend(), backend);
    }
    let bad = "|/|a/b|rclone:a:b|s3://bucket|s3:https://h|s3:https://u:p@h/b|sftp://u:p@h//a|sftp:-oX@h:/a|sftp:u@h x:/a";
    bad.split('|').for_each(|text| assert_eq!(Location::parse(text), None, "{text}"));
}

#[test]
fn credentials_are_read_in_both_notations_and_never_quoted() {
    let expected =
        Secrets { access_key_id: "A".into(), secret_access_key: "b/=".into(), ..Secrets::default() };
    let profile = "[default]\r\naws_access_key_id = A\r\naws_secret_access_key = b/=\r\n";
    for text in [profile, "# S3\nexport AWS_ACCESS_KEY_ID=\"A\"\n\nAWS_SECRET_ACCESS_KEY='b/='"] {
        assert_eq!(Secrets::parse_credentials(text).unwrap(), expected);
    }
    for text in ["", "b/=", &profile.repeat(2)] {
        assert!(!Secrets::parse_credentials(text).unwrap_err().contains("b/"));
    }
}

#[test]
fn a_credential_arrives_exactly_or_is_refused() {
    let read = |value: &str| {
        let text = format!("AWS_ACCESS_KEY_ID=A\nAWS_SECRET_ACCESS_KEY={value}");
        Secrets::parse_credentials(&text).map(|it| it.secret_access_key)
    };
    for (text, value) in [
        ("\"b\" # since May", "b"),
        ("b\t# x", "b"),
        ("b#c", "b#c"),
        ("'b # c'", "b # c"),
        ("\"b'\"", "b'"),
        ("b$c", "b$c"),
    ] {
        assert_eq!(read(text).as_deref(), Ok(value));
    }
    for text in ["\"b", "'b'c", "b c", "\"b\"#c"] {
        assert!(read(text).unwrap_err().starts_with("line 2 "), "{text}");
    }
}
