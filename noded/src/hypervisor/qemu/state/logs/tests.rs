//! Tests of the rotation and the archive of guests' logs.

use std::{
    fs::File,
    os::unix::fs::{PermissionsExt, symlink},
    time::SystemTime,
};

use super::{live::LIVE_BYTES_MAX, *};

const GUEST: Uuid = Uuid::nil();
const MARKER: &str = "--- muster: guest started at 1970-01-02T00:00:00.000Z ---\n";

struct Bench {
    archive: LogArchive,
    files: GuestFiles,
    folder: tempfile::TempDir,
}

impl Bench {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let files = GuestFiles::of(folder.path(), folder.path(), GUEST);
        fs::create_dir(&files.folder).unwrap();
        Bench { archive: LogArchive::open(folder.path().join("logs")), files, folder }
    }

    fn run(&self, console: &str, qemu: &str) {
        File::create(&self.files.pid)
            .unwrap()
            .set_modified(UNIX_EPOCH + Duration::from_secs(86_400))
            .unwrap();
        fs::write(&self.files.console_log, console).unwrap();
        fs::write(&self.files.log, qemu).unwrap();
    }

    fn save(&self) {
        self.archive.save(GUEST, &self.files).unwrap();
    }

    fn read(&self) -> [String; 2] {
        let log = self.archive.read(GUEST, &self.files).unwrap();
        [log.console, log.hypervisor].map(|bytes| String::from_utf8(bytes).unwrap())
    }
}

fn flood() -> String {
    "x".repeat(LIVE_BYTES_MAX.try_into().unwrap()) + "end"
}

#[test]
fn runs_are_joined_with_markers() {
    let bench = Bench::new();
    bench.save();
    assert_eq!(bench.read(), ["", ""]);
    bench.run("login: ", "warning\n");
    bench.save();
    bench.save();
    bench.run("", "");
    bench.save();
    bench.run("third\n", "");
    let expected = [format!("{MARKER}login: \n{MARKER}{MARKER}third\n"), format!("{MARKER}warning\n")];
    assert_eq!(bench.read(), expected);
    bench.save();
    assert_eq!(bench.read(), expected);
    assert_eq!(fs::metadata(&bench.archive.folder).unwrap().permissions().mode() & 0o077, 0);
}

#[test]
fn rotation_keeps_the_end_of_both_logs() {
    let bench = Bench::new();
    bench.run("small", "small");
    rotate(&bench.files).unwrap();
    assert_eq!(fs::read(&bench.files.log).unwrap(), b"small");
    bench.run(&flood(), &flood());
    rotate(&bench.files).unwrap();
    for path in [&bench.files.console_log, &bench.files.log] {
        assert_eq!(fs::metadata(path).unwrap().len(), 0);
        fs::write(path, " and more").unwrap();
    }
    for log in bench.read() {
        assert!(log.starts_with(&format!("{MARKER}{CUT_MARKER}x")) && log.ends_with("xend and more"));
        assert_eq!(log.len(), MARKER.len() + CUT_MARKER.len() + 256 * 1024);
    }
}

#[test]
fn one_flood_spares_earlier_runs_and_many_stay_within_the_limit() {
    let bench = Bench::new();
    bench.run("first", "first");
    for floods in 0..4 {
        bench.save();
        bench.run(&flood(), &flood());
        for log in bench.read() {
            assert_eq!(log.contains("first"), floods == 0);
            assert_eq!(log.starts_with(CUT_MARKER), floods > 0);
            assert!(log.len() <= 512 * 1024 && log.ends_with("end"));
        }
    }
}

#[test]
fn links_are_not_followed() {
    let bench = Bench::new();
    let other = bench.folder.path().join("other");
    fs::write(&other, flood()).unwrap();
    bench.run("", "");
    fs::remove_file(&bench.files.console_log).unwrap();
    symlink(&other, &bench.files.console_log).unwrap();
    rotate(&bench.files).unwrap();
    bench.save();
    assert_eq!(bench.read(), [MARKER, ""]);
    assert!(fs::read_to_string(other).unwrap() == flood());
}

#[test]
fn old_and_surplus_logs_are_removed() {
    let bench = Bench::new();
    let add = |number: usize, age: Duration| {
        let folder = bench.archive.folder.join(Uuid::from_u128(number.try_into().unwrap()).to_string());
        fs::create_dir_all(&folder).unwrap();
        File::open(&folder).unwrap().set_modified(SystemTime::now() - age).unwrap();
        folder
    };
    let (expired, oldest) = (add(1, AGE_MAX * 2), add(2, AGE_MAX / 2));
    LogArchive::open(bench.archive.folder.clone());
    assert_eq!((expired.exists(), oldest.exists()), (false, true));
    for number in 1..INSTANCES_MAX {
        add(10 + number, AGE_MAX / 4);
    }
    bench.run("newest", "");
    bench.save();
    assert_eq!((oldest.exists(), names(&bench.archive.folder).unwrap().len()), (false, INSTANCES_MAX));
    assert!(bench.read()[0].ends_with("newest"));
}
