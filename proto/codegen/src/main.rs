//! Writes the Rust code, the descriptors and the schema of the protocol files to `proto/generated/`.
//!
//! They are committed, so that building Muster does not build a protobuf compiler. After a change of a `.proto` file, run
//! `cargo run -p muster-codegen`.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The files that the build script generates.
const FILES: [&str; 4] = ["muster.v1.rs", "muster.bin", "schema.rs", "made_up.rs"];

fn fresh(file: &str) -> PathBuf {
    Path::new(env!("OUT_DIR")).join(file)
}

fn committed(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../generated").join(file)
}

fn main() -> io::Result<()> {
    FILES.into_iter().try_for_each(|file| fs::write(committed(file), fs::read(fresh(file))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_code_matches_the_protocol_files() {
        for file in FILES {
            let is_fresh = fs::read(committed(file)).unwrap() == fs::read(fresh(file)).unwrap();
            assert!(is_fresh, "proto/generated/{file} is out of date: run `cargo run -p muster-codegen`");
        }
    }
}
