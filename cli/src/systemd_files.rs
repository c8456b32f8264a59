//! The files of `deploy/systemd`, built into the program because `cargo install` installs nothing else.

use std::path::Path;

use muster_host::{FileError, MODE_PUBLIC, error_chain, make_dir, write_atomic};

use crate::exit::Failure;

const UNITS: &str = "systemd/system";

/// The directory, name and content of each file.
const FILES: [(&str, &str, &str); 7] = [
    (UNITS, "muster-guests.service", include_str!("../../deploy/systemd/muster-guests.service")),
    (UNITS, "muster-hooksrv.service", include_str!("../../deploy/systemd/muster-hooksrv.service")),
    (UNITS, "muster-masterd.service", include_str!("../../deploy/systemd/muster-masterd.service")),
    (UNITS, "muster-noded.service", include_str!("../../deploy/systemd/muster-noded.service")),
    (UNITS, "muster-web.service", include_str!("../../deploy/systemd/muster-web.service")),
    ("sysusers.d", "muster.conf", include_str!("../../deploy/systemd/muster.sysusers")),
    ("tmpfiles.d", "muster.conf", include_str!("../../deploy/systemd/muster.tmpfiles")),
];

/// Writes all files below a directory such as `/etc`.
pub(crate) fn write(parent: &Path) -> Result<(), Failure> {
    let write = |(dir, name, text): (&str, &str, &str)| -> Result<(), FileError> {
        make_dir(&parent.join(dir), 0o755)?;
        write_atomic(&parent.join(dir).join(name), text.as_bytes(), MODE_PUBLIC)
    };
    FILES.into_iter().try_for_each(write).map_err(|error| Failure::Refused(error_chain(&error)))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn every_file_of_the_source_directory_is_written() {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path()).unwrap();
        let written = FILES.map(|(dir, name, _)| fs::read(folder.path().join(dir).join(name)).unwrap());
        for source in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/systemd")).unwrap() {
            let source = source.unwrap().path();
            assert!(written.contains(&fs::read(&source).unwrap()), "{source:?}");
        }
    }
}
