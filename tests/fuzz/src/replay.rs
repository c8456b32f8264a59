//! What others write is read without harm: what is written in earnest, and what a search found once (`tests/fuzz/run`).

use std::fs;
use std::panic::catch_unwind;
use std::path::Path;

use muster_fuzz::TARGETS;

#[test]
fn what_others_write_is_no_danger() {
    for target in TARGETS {
        let kept = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus").join(target.name);
        let files = fs::read_dir(kept).into_iter().flatten().map(|file| file.unwrap().path());
        let files = files.map(|path| (path.display().to_string(), fs::read(path).unwrap()));
        let seeds = (target.seeds)().into_iter().map(|seed| (seed.escape_ascii().to_string(), seed));
        for (name, data) in seeds.chain(files) {
            assert!(catch_unwind(|| (target.read)(&data)).is_ok(), "{} can't take {name}", target.name);
        }
    }
}
