//! What others write is read without harm: what is written in earnest, and what a search found once (`tests/fuzz/run`).

use std::{
    fs, panic,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
};

use crate::TARGETS;

#[test]
fn what_others_write_is_no_danger() {
    // On any thread: a server outlives a handler that panics.
    static HAS_PANICKED: AtomicBool = AtomicBool::new(false);
    let usual = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        HAS_PANICKED.store(true, Ordering::Relaxed);
        usual(panic);
    }));
    for target in TARGETS {
        let kept = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target.name);
        let files = fs::read_dir(kept).into_iter().flatten().map(|file| file.unwrap().path());
        let files = files.map(|path| (path.display().to_string(), fs::read(path).unwrap()));
        let seeds = (target.seeds)().into_iter().map(|seed| (seed.escape_ascii().to_string(), seed));
        for (name, data) in seeds.chain(files) {
            let is_read = panic::catch_unwind(|| (target.read)(&data)).is_ok();
            assert!(is_read && !HAS_PANICKED.load(Ordering::Relaxed), "{} can't take {name}", target.name);
        }
    }
}
