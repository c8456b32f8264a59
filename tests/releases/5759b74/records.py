"""Writes records.txt: store records of 5759b74 that together have every field and variant that its tests produce.

A recorded cluster has few jobs in flight. The release's engine tests and simulator stop each operation in each phase, so
this script makes them print what they store. Run it from the repository's top directory; it takes ten minutes.
"""

import json
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

DUMP = """
fn dump(key: &str, value: &str) {
    use std::{collections::BTreeSet, io::Write, sync::Mutex};
    static SEEN: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let words: BTreeSet<&str> = value.split('"').filter(|word| !word.contains(char::is_numeric)).collect();
    let mut seen = SEEN.lock().unwrap();
    if seen.insert(Vec::from_iter(words).concat()) {
        let path = std::env::var("DUMP").unwrap();
        writeln!(std::fs::File::options().create(true).append(true).open(path).unwrap(), "{key} {value}").unwrap();
    }
}
"""
JOB = '&serde_json::json!({ "version": 1, "data": job }).to_string()'
# A file, the text before which a call is inserted, and the call.
PATCHES = [
    ("core/tests/it/drive.rs", "self.stored_jobs.insert(*id,", f'dump(&format!("job/{{id:020}}"), {JOB});'),
    ("tests/sim/src/disk.rs", "let frame = self.mutate(", "batch.puts.iter().for_each(|(k, v)| dump(k, v));"),
]
TAGS = {"operation", "phase", "call", "kind", "edit", "migration", "outcome", "event", "entry", "error", "state"}
# Free text, or the same for all operations.
OPAQUE = {"env", "global_env", "tags", "last_updated"}


def features(value: object, name: str) -> Iterator[str]:
    """Yields each field with its type, and each variant, named by the enclosing field and variant."""
    if isinstance(value, list):
        for item in value:
            yield from features(item, name)
    elif isinstance(value, dict):
        tags = sorted(f"{key}={item}" for key, item in value.items() if key in TAGS and isinstance(item, str))
        for key, item in value.items():
            field = key if key.replace("_", "").isalpha() else "*"
            yield f"{name}{tags}.{field}: {type(item).__name__}"
            if key not in OPAQUE:
                yield from features(item, field)


def dump(source: Path) -> list[str]:
    subprocess.run(f"git archive 5759b74 | tar -x -C {source}", shell=True, check=True)
    for name, anchor, call in PATCHES:
        file = source / name
        file.write_text(file.read_text().replace(anchor, call + anchor, 1) + DUMP)
    for command in ["test -p muster-core --test it", "run --bin sim -- --seeds 1000"]:
        subprocess.run(["env", f"DUMP={source}/dump", "cargo", *command.split()], cwd=source, check=True)
    return (source / "dump").read_text().splitlines()


def cover(lines: list[str]) -> list[str]:
    """Chooses lines until all features are covered, each time the one with the most new features per byte."""
    left = {}
    for line in sorted(lines):
        key, value = line.split(" ", 1)
        left[line] = set(features(json.loads(value), key.split("/")[0]))
    chosen = []
    while left:
        best = max(left, key=lambda line: len(left[line]) / len(line))
        chosen.append(best)
        covered = left[best]
        left = {line: new for line, found in left.items() if (new := found - covered)}
    return sorted(chosen)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        records = cover(dump(Path(directory)))
    Path(__file__).with_name("records.txt").write_text("\n".join(records) + "\n")
