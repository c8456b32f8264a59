"""Measures an update and a promotion of a standby instance, and the download for one file from a remote."""

import os
import subprocess
from pathlib import Path

import slow_s3
from bench import MIB, Bench
from offsite import scramble

TESTS = Path(__file__).resolve().parents[1]
GUEST = "-t file -n node2 -m 64 --no-nics -o none --no-start"
FILES, FILE_MIB = 160, 64


def add_served(bench: Bench, server: slow_s3.Server) -> None:
    (bench.work / "s3.env").write_text("AWS_ACCESS_KEY_ID=bench\nAWS_SECRET_ACCESS_KEY=bench\n")
    bench.run(f"gnt backup remote add --key-file vault.key --credentials-file s3.env -n node2 far {server.location}")


def measure_download(bench: Bench, server: slow_s3.Server, step: str, line: str) -> dict[str, float]:
    before = server.sent_bytes
    row = bench.measure("remote", step, line)
    row["downloaded"] = server.sent_bytes - before
    print(f"{step}: {row['downloaded'] / MIB:.1f} MiB downloaded")
    return row


def standby(bench: Bench) -> None:
    bench.run("rm -rf vault vault.key served")
    mib = bench.make_image(1500)
    with bench.cluster():
        bench.run(f"gnt backup remote add --new-key vault.key vault {bench.work}/vault")
        bench.run(f"gnt instance add {GUEST} -s {mib}M a")
        bench.run(f"dd if=src.raw of={bench.disk('a')} bs=1M conv=notrunc,sparse")
        bench.run("gnt backup export -n node3 --remote vault a && cp -al vault served")
        scramble(bench, "a", mib // 3, mib // 100)
        bench.run(f"gnt backup export -n node3 --remote vault a && cp {bench.disk('a')} src.raw")
    with bench.cluster(), slow_s3.serve(bench.work / "served", 0) as server:
        add_served(bench, server)
        bench.run("gnt cluster watcher pause 1h && gnt backup standby follow far")
        measure_download(bench, server, "standby creation", "gnt backup standby update -n node2 a")
        bench.run("cp -aln vault/. served")
        update = measure_download(bench, server, "standby update", "gnt backup standby update a")
        full = measure_download(bench, server, "full restore", f"gnt backup import {GUEST} --remote far --src-dir a b")
        before = bench.disk("a").stat().st_mtime_ns
        measure_download(bench, server, "promotion", "gnt backup promote --source-is-stopped a")
        print(f"promotion: the disk was {'not ' if bench.disk('a').stat().st_mtime_ns == before else ''}written")
        bench.same("src.raw", bench.disk("a"))
        print("update : restore:", ", ".join(f"{it} {update[it] / full[it]:.3f}" for it in ("downloaded", "cpu", "wall")))


def one_file(bench: Bench) -> None:
    subprocess.run([TESTS / "guest/guestfs.sh"], check=True, timeout=900)
    bench.env.update(it.split("=", 1) for it in (TESTS / ".cache/guestfs/env").read_text().splitlines())
    bench.run("rm -rf vault vault.key && mkdir -p tree/etc tree/srv && cp /etc/os-release tree/etc/")
    for number in range(FILES):
        (bench.work / f"tree/srv/{number}").write_bytes(os.urandom(FILE_MIB * MIB))
    with bench.cluster(), slow_s3.serve(bench.work / "vault", 0) as server:
        bench.run(f"gnt backup remote add --new-key vault.key near {bench.work}/vault")
        bench.run(f"gnt instance add {GUEST} -s 12G a")
        bench.run(f"mke2fs -qF -t ext4 -d tree {bench.disk('a')} && rm -r tree")
        bench.run("gnt backup export -n node3 --remote near a && gnt backup remove --all a && gnt instance remove -f a")
        add_served(bench, server)
        line = "gnt backup get-file --remote far a /sda/etc/os-release | cmp - /etc/os-release"
        first = measure_download(bench, server, "first file", line)
        print(f"one file: {first['downloaded'] / (FILES * FILE_MIB * MIB):.4f} of the disk's data")
