//! The tests' directory and their Python environment, which `deploy/test.sh` makes in `tests/.cache/venv`.

use std::path::{Path, PathBuf};

pub(crate) fn tests_dir() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

pub(crate) fn python() -> PathBuf {
    let python = tests_dir().join(".cache/venv/bin/python");
    assert!(python.exists(), "{} is missing: deploy/test.sh makes it", python.display());
    python
}
