//! Archives and their files, on a simulated clock.

use std::{fs, path::Path, sync::Mutex};

use muster_host::lock;
use sha2::{Digest, Sha256};

use super::{
    OBJECTS_MAX, Sample, Span,
    archive::Archive,
    files::{load, save},
    frame::{FILE_BYTES_MAX, Frame, FrameError, decode_row, encode_row},
};

const DAY_MS: u64 = 86_400_000;
const START_MS: u64 = 20_000 * DAY_MS;

fn sample(uuid: &str, value: u64, seconds: u64) -> Sample<'_> {
    Sample { uuid, values: [Some(value), None, None, None, None, None, None], interval_ms: seconds * 1000 }
}

fn series(archive: &Archive, now_ms: u64, span: Span) -> Vec<Option<u64>> {
    archive.points(now_ms, "a", span).into_iter().map(|values| values[0]).collect()
}

fn restarted(directory: &Path, archive: Archive) -> Archive {
    save(directory, &Mutex::new(archive)).unwrap();
    load(directory).unwrap()
}

/// Returns an archive with the values 0, 1 and 2 in three minutes, and the last time.
fn three_minutes() -> (Archive, u64) {
    let mut archive = Archive::new();
    (0..3).for_each(|minute| archive.add(START_MS + minute * 60_000, &[sample("a", minute, 60)]));
    (archive, START_MS + 120_000)
}

#[test]
fn stored_values_are_exact_to_a_thousandth() {
    let stored = |value| decode_row(&encode_row([0; 8], 1, [value; 7])).2[6];
    for value in [0, 1, 1000, 2047, 2049, 123_456_789, (1 << 40) - 1] {
        assert!(value - stored(Some(value)).unwrap() <= value / 1000, "{value}");
    }
    assert_eq!((stored(None), stored(Some(u64::MAX))), (None, Some(2047 << 30)));
}

#[test]
fn a_weighted_mean_continues_after_a_restart() {
    let (directory, mut archive) = (tempfile::tempdir().unwrap(), Archive::new());
    archive.add(START_MS, &[sample("a", 1000, 10), sample("b", 7, 10)]);
    let mut archive = restarted(directory.path(), archive);
    archive.add(START_MS + 30_000, &[sample("a", 0, 30)]);
    for span in Span::ALL {
        assert_eq!(archive.points(START_MS, "a", span).pop(), Some(sample("a", 250, 0).values));
    }
}

#[test]
fn a_month_is_kept_in_a_fixed_number_of_files() {
    let (directory, mut archive) = (tempfile::tempdir().unwrap(), Archive::new());
    let end_ms = START_MS + 70 * DAY_MS - 1;
    for now_ms in (START_MS..end_ms).step_by(7 * 60_000) {
        archive.add(now_ms, &[sample("a", (now_ms - START_MS) / DAY_MS, 60)]);
    }
    let archive = restarted(directory.path(), archive);
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 280);
    assert_eq!(
        series(&archive, end_ms, Span::MONTH),
        Vec::from_iter((39..70).flat_map(|day| [Some(day); 4]))
    );
    assert_eq!(series(&archive, end_ms + DAY_MS, Span::DAY), [None; 96]);
}

#[test]
fn a_frame_has_a_bounded_size() {
    let (directory, mut archive) = (tempfile::tempdir().unwrap(), Archive::new());
    let uuids = Vec::from_iter((0..=OBJECTS_MAX).map(|number| number.to_string()));
    archive.add(START_MS, &Vec::from_iter(uuids.iter().map(|uuid| sample(uuid, 5, 10))));
    let archive = restarted(directory.path(), archive);
    assert_eq!(fs::read(directory.path().join("hour-0")).unwrap().len(), FILE_BYTES_MAX);
    let newest = |index: usize| archive.points(START_MS, &uuids[index], Span::HOUR)[59][0];
    assert_eq!([0, 20_000, OBJECTS_MAX].map(newest), [Some(5), Some(5), None]);
}

#[test]
fn a_clock_that_jumps_and_returns_costs_one_point() {
    let (mut archive, now_ms) = three_minutes();
    archive.add(START_MS + 365 * DAY_MS, &[sample("a", 99, 60)]);
    archive.add(now_ms, &[sample("a", 4, 60)]);
    assert_eq!(series(&archive, now_ms, Span::HOUR)[57..], [None, Some(1), Some(3)]);
}

#[test]
fn a_damaged_file_costs_one_point_and_a_newer_one_is_refused() {
    let (directory, (archive, now_ms)) = (tempfile::tempdir().unwrap(), three_minutes());
    restarted(directory.path(), archive);
    let path = directory.path().join("hour-1");
    let content = fs::read(&path).unwrap();
    for index in 0..content.len() {
        let mut flipped = content.clone();
        flipped[index] ^= 2;
        for damaged in [&flipped, &content[..index]] {
            assert!(matches!(Frame::decode(damaged), Err(FrameError::Damaged)), "{index}");
        }
    }
    fs::write(&path, "").unwrap();
    assert_eq!(series(&load(directory.path()).unwrap(), now_ms, Span::HOUR)[57..], [Some(0), None, Some(2)]);
    fs::write(&path, [&Sha256::digest([2])[..], &[2]].concat()).unwrap();
    assert!(matches!(load(directory.path()), Err(FrameError::Newer(2))));
}

#[test]
fn a_frame_that_cannot_be_written_is_saved_later() {
    let (directory, archive) = (tempfile::tempdir().unwrap(), Mutex::new(three_minutes().0));
    let obstacle = directory.path().join("hour-1");
    fs::create_dir(&obstacle).unwrap();
    assert!(save(directory.path(), &archive).is_err());
    assert_eq!(lock(&archive).unsaved.len(), 1);
    fs::remove_dir(obstacle).unwrap();
    assert_eq!(save(directory.path(), &archive).unwrap(), 1);
}
