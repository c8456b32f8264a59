"""Measures every path that copies a disk, beside `qemu-img convert`. See docs/reference/performance.md, "Disk copies".

small, large  an ext4 with 0.15 and 1.5 GiB of this host's /usr
sparse        the small one on a disk of 2 TiB
offsite       uploads of the large one, beside plain restic
uploads       a night of 100 small changes to a remote with 500,000 blobs, beside one run of plain restic
restores      a restore at 50 ms of latency, beside `restic restore`
standby         an update of a standby instance after a change of 1 %, beside a full restore; and its promotion
one-file        one small file from a remote with 10 GiB of data; needs root, guestfish and 40 GiB
guest-io      a Linux guest's reads and writes, beside the same block graph in bare QEMU
firewall      packets between two of 200 filtered NICs, beside the same node without a ruleset; needs root and nft

It needs QEMU, mke2fs, restic, openssl and 10 GiB in TMPDIR. It exits with 1 if a step fails or a copy differs.
"""

import argparse
import json
import os
import random
import shutil
import signal
import tempfile
import time
from pathlib import Path

import firewall
import guest_io
import offsite
import processes
import remote_scale
import second_site
from bench import HEADER, Bench

CASES = ["small", "sparse", "large"]
OTHER_CASES = {
    "offsite": offsite.measure,
    "uploads": remote_scale.uploads,
    "restores": remote_scale.restores,
    "standby": second_site.standby,
    "one-file": second_site.one_file,
    "guest-io": guest_io.measure,
    "firewall": firewall.measure,
}
SPARSE_MIB = 2 << 20
BACKUP = "gnt backup export -n node3 --incremental a"
IMPORT = "gnt backup import -t file -n node2 --src-node node3 --src-dir a -o none --no-start b"
START = "gnt instance start a && sleep 3"
STOP = "gnt instance shutdown --timeout 0 a"
SYNC = "gnt instance sync-mirrors --wait a"


def stopped(bench, case, step, disk_mib):
    step("image upload", "gnt os add img src.raw")
    guest = f"-t file -n node2 -s {disk_mib}M -m 64 --no-nics -H accel=tcg"
    step("image fetch and install", f"gnt instance add {guest} -o img --no-cloud-init --no-start a")
    step("install", "gnt instance reinstall -f a")
    bench.run("gnt os remove img")
    tries = []
    for _ in range(3):
        tries.append(step("convert", f"qemu-img convert -t writeback -f raw -O raw {bench.disk('a')} copy.raw"))
        bench.run("rm copy.raw")
    bench.rows[f"{case}/convert"] = sorted(tries, key=lambda it: it["cpu"])[1]
    step("plain export", "gnt backup export -n node3 a", "c/node3")
    step("plain import", IMPORT, "c/node2")
    bench.same("src.raw", bench.disk("b"))
    bench.run("gnt instance remove -f b && gnt backup remove a")
    step("offline move", "gnt instance move -f -n node3 a")


def running(bench, step):
    bench.run(START)
    step("live move", "gnt instance move -f --live -n node2 a")
    step("live export", "gnt backup export -n node3 --noshutdown a", "c/node3")
    bench.run("gnt backup remove a")
    step("clone", "gnt instance clone -n node3 --no-start a b", "c/node3")
    bench.same("src.raw", bench.disk("b"))
    bench.run("gnt instance remove -f b")
    step("snapshot", "gnt instance snapshot create a s", "c/node2")
    bench.run(STOP)
    step("rollback", "gnt instance snapshot rollback -f a s")
    bench.run(f"gnt instance snapshot remove a s && {START}")


def backups(bench, step, image_mib, disk_mib):
    step("full backup", BACKUP, "c/node3")
    step("unchanged backup", BACKUP, "c/node3")
    # 4 KiB in each of 1 % of the chunks.
    chunks = random.Random(2).sample(range(image_mib * 12), image_mib * 12 // 100)
    bench.guest_io("a", [f"write -q -P {1 + it % 250} {it << 16} 4k" for it in chunks])
    step("incremental backup", BACKUP, "c/node3")
    bench.guest_io("a", [f"discard -q {it}M {min(1024, disk_mib - it)}M" for it in range(image_mib, disk_mib, 1024)])
    step("backup after TRIM", BACKUP, "c/node3")
    bench.run(f"{STOP} && {START}")
    step("backup after restart", BACKUP, "c/node3")
    step("verify", "gnt backup verify a")
    step("prune", " && ".join(f"gnt backup remove --generation {it} a" for it in (1, 2)), "c/node3")
    step("restore", IMPORT, "c/node2")
    bench.same(bench.disk("a"), bench.disk("b"))
    bench.run("gnt instance remove -f b && gnt instance grow-disk a 0 1M")
    step("backup after growth", BACKUP, "c/node3")
    bench.run("gnt backup remove --all a")


def mirrors(bench, step):
    step("mirror creation", f"gnt instance modify -t mirror -n node3 a && {SYNC}", "c/node3")
    step("migration", "gnt instance migrate -f a")
    step("mirror growth", f"gnt instance grow-disk a 0 1M && {SYNC}")
    uuid = bench.run("gnt instance list --no-headers -o uuid a")
    bench.run("gnt cluster watcher pause 1h")
    os.kill(int((bench.work / f"c/node3/state/node/qemu/{uuid}/pid").read_text()), signal.SIGKILL)
    time.sleep(3)
    step("resync after crash", f"gnt instance start a && {SYNC}")


def measure(bench, case):
    def step(name, line, grows=None):
        return bench.measure(case, name, line, grows)

    image_mib = bench.make_image(1500 if case == "large" else 150)
    disk_mib = SPARSE_MIB if case == "sparse" else image_mib
    print(f"{case}: {bench.stored('src.raw') >> 20} MiB of data on a disk of {disk_mib} MiB")
    with bench.cluster():
        stopped(bench, case, step, disk_mib)
        running(bench, step)
        backups(bench, step, image_mib, disk_mib)
        mirrors(bench, step)


def summarize(rows):
    print(f"{'':26}{'CPU : convert':>14}{'CPU s for holes':>17}")
    for step in dict.fromkeys(name.split("/")[1] for name in rows if name.split("/")[0] in CASES):
        small, sparse, large = (rows.get(f"{case}/{step}") for case in CASES)
        ratio = f"{large['cpu'] / rows['large/convert']['cpu']:.2f}" if large else "-"
        holes = f"{sparse['cpu'] - small['cpu']:.2f}" if small and sparse else "-"
        print(f"{step:26}{ratio:>14}{holes:>17}")
    peaks = [row["peaks"] for row in rows.values() if "peaks" in row]
    for daemon in ("master", "noded") if peaks else ():
        print(f"peak memory of {daemon}: {max(peak[daemon] for peak in peaks)} MiB")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--case", action="append", choices=[*CASES, *OTHER_CASES], help="repeatable; by default all")
    parser.add_argument("--restic", type=Path, help="the restic to use instead of the installed one")
    parser.add_argument("--programs", type=Path, default="target/release", help="the directory of Muster's programs")
    parser.add_argument("--json", type=Path, help="also write all figures to this file")
    arguments = parser.parse_args()
    processes.become_reaper()
    bench = Bench(Path(tempfile.mkdtemp(prefix="bench")), arguments.programs.resolve(), arguments.restic)
    # Guests run as users of their own.
    bench.work.chmod(0o755)
    print(bench.run("qemu-img --version").splitlines()[0], HEADER, sep="\n")
    try:
        for case in arguments.case or [*CASES, *OTHER_CASES]:
            if case in OTHER_CASES:
                OTHER_CASES[case](bench)
            else:
                measure(bench, case)
    finally:
        shutil.rmtree(bench.work, ignore_errors=True)
    summarize(bench.rows)
    if arguments.json:
        arguments.json.write_text(json.dumps(bench.rows, indent=1))


main()
