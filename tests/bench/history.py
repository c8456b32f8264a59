"""Compares a cluster that has a year of a large site's jobs with a new one. See docs/reference/performance-ageing.md.

The jobs are copies of a real backup's. It needs 14 KiB in TMPDIR for each job on each of three master candidates.
"""

import argparse
import hashlib
import json
import os
import re
import sqlite3
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

# A week of nightly backups and uploads of 500 guests.
LISTED = 7000
FIRST_JOB = 1000
MASTERS = {"node1": "master", "node2": "master2", "node3": "master3"}
LIMIT_S = 120


def checksum(key: str, value: str) -> bytes:
    return hashlib.sha256(f"{key}\0{value}".encode()).digest()


def add_jobs(path: Path, count: int) -> None:
    """Adds jobs to the store of a stopped master. The newest are listed, and the others archived."""
    store = sqlite3.connect(path)
    store.executescript("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF")
    meta = json.loads(store.execute("SELECT value FROM records WHERE key = 'meta'").fetchone()[0])
    newest = "SELECT max(key) FROM records WHERE key LIKE 'finished/%' AND value LIKE '%OP_BACKUP_EXPORT%'"
    model = int(store.execute(newest).fetchone()[0].removeprefix("finished/"))
    ids = range(FIRST_JOB, FIRST_JOB + count)
    for table, prefix, counter, total, numbers in (
        ("archive", "job", "archived", "archive_sum", ids),
        ("records", "finished", "records", "sum", ids[-LISTED:]),
    ):
        text = store.execute(f"SELECT value FROM {table} WHERE key = '{prefix}/{model:020}'").fetchone()[0]
        before, after = text.split(f'"id":{model},', 1)
        mixed = int(meta["data"][total], 16)
        for number in numbers:
            key, value = f"{prefix}/{number:020}", f'{before}"id":{number},{after}'
            digest = checksum(key, value)
            mixed ^= int.from_bytes(digest)
            store.execute(f"INSERT INTO {table} VALUES (?, ?, ?)", (key, value, digest))
        meta["data"][total] = f"{mixed:064x}"
        meta["data"][counter] += len(numbers)
    text = json.dumps(meta, separators=(",", ":"))
    store.execute("UPDATE records SET value = ?, checksum = ? WHERE key = 'meta'", (text, checksum("meta", text)))
    store.commit()
    store.close()


class Cluster:
    def __init__(self, directory: Path, programs: Path) -> None:
        self.dir, self.programs = directory, programs
        self.node = "node1"

    def control(self, line: str) -> subprocess.Popen[bytes]:
        command = [str(self.programs / "muster-devcluster"), *line.split(), "--dir", str(self.dir)]
        return subprocess.Popen(command, stdout=subprocess.DEVNULL)

    def control_all(self, *lines: str) -> None:
        """Runs these side by side, because master candidates wait for each other."""
        statuses = [it.wait(LIMIT_S) for it in [self.control(line) for line in lines]]
        if any(statuses):
            raise SystemExit(f"muster-devcluster failed: {lines}")

    def gnt(self, line: str) -> str:
        """Repeats a command until it succeeds."""
        env = dict(os.environ, MUSTER_SOCKET=str(self.dir / self.node / "run/master.sock"))
        command, deadline = [str(self.programs / "gnt"), *line.split()], time.monotonic() + LIMIT_S
        while (done := subprocess.run(command, env=env, capture_output=True, text=True, check=False)).returncode:
            if time.monotonic() > deadline:
                raise SystemExit(f"gnt {line}: {done.stderr}")
            time.sleep(0.02)
        return done.stdout.strip()

    def timed(self, line: str) -> float:
        began = time.monotonic()
        self.gnt(line)
        return time.monotonic() - began

    def create(self, jobs: int) -> None:
        self.control_all(f"up --nodes 3 --masters 3 --owner {os.getpid()}")
        self.gnt("cluster modify --upkeep delete_jobs_above=never")
        self.gnt("instance add -t file -s 1M -n node2 -o none --no-start web1.example.org")
        self.gnt("backup export -n node3 --incremental web1.example.org")
        # The candidates write their files a moment after the commit.
        time.sleep(5)
        self.control_all(*(f"kill {it}" for it in MASTERS.values()))
        for node in MASTERS if jobs else ():
            add_jobs(self.dir / node / "state/master/cluster.db", jobs)
        os.sync()
        self.control_all(*(f"start {it}" for it in MASTERS.values()))

    def master_mib(self, field: str) -> float:
        config = str(self.dir / self.gnt("cluster getmaster") / "masterd.toml").encode()
        for process in Path("/proc").glob("[0-9]*"):
            try:
                if (process / "exe").resolve().name == "muster-masterd" and config in (process / "cmdline").read_bytes():
                    return int(re.findall(rf"{field}:\s*(\d+)", (process / "status").read_text())[0]) / 1024
            except OSError:
                continue
        raise SystemExit("the master's process was not found")

    def round(self, number: int) -> dict[str, float]:
        master = self.gnt("cluster getmaster")
        self.node = next(it for it in MASTERS if it != master)
        began = time.monotonic()
        self.control_all(f"kill {MASTERS[master]}")
        self.gnt(f"cluster add-tags round{number}")
        figures = {"takeover, s": time.monotonic() - began}
        self.control_all(f"start {MASTERS[master]}")
        time.sleep(3)
        newest = self.gnt("job list --no-headers -o id").split()[-1]
        figures["gnt-job list of one job, s"] = self.timed(f"job list {newest}")
        figures["gnt-job list, s"] = self.timed("job list")
        figures["master's peak memory, MiB"] = self.master_mib("VmHWM")
        figures["without its program, MiB"] = self.master_mib("RssAnon")
        return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", type=Path, default=Path("target/release"))
    parser.add_argument("--jobs", type=int, default=365_000)
    parser.add_argument("--rounds", type=int, default=9)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as work:
        new, old = (Cluster(Path(work) / name, arguments.programs.resolve()) for name in ("new", "old"))
        try:
            new.create(0)
            old.create(arguments.jobs)
            rounds = [(new.round(number), old.round(number)) for number in range(arguments.rounds)]
            size = (old.dir / "node1/state/master/cluster.db").stat().st_size >> 20
        finally:
            for cluster in new, old:
                cluster.control("down").wait(LIMIT_S)
    print(f"{arguments.jobs} jobs in a store of {size} MiB; medians of the new cluster and the old one, and their ratio")
    for name in rounds[0][0]:
        of_new, of_old = (statistics.median(it[side][name] for it in rounds) for side in (0, 1))
        print(f"{name:30}{of_new:9.3f}{of_old:9.3f}{of_old / of_new:7.2f}")


if __name__ == "__main__":
    main()
