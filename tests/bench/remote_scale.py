"""Compares a night's uploads to a large remote, and a restore from a distant one, with plain restic."""

import base64
import hashlib
import json
import os
import subprocess
import time
from pathlib import Path

import slow_s3
from bench import Bench
from offsite import scramble

GUESTS = 100
INDEX_FILES, PACKS_PER_FILE, BLOBS_PER_PACK = 20, 1000, 25
BLOB_BYTES = 600_000
RESTORED_MIB = 2048
LATENCY_S = 0.05
RESTIC = "restic --password-file vault.key --cache-dir cache"


def openssl(data: bytes, *words: str) -> bytes:
    return subprocess.run(["openssl", *words], input=data, capture_output=True, timeout=60, check=True).stdout


def inflate_index(bench: Bench) -> None:
    """Adds index files that list blobs which do not exist. Real ones would take half a TiB."""
    master = json.loads(bench.run(f"{RESTIC} -r vault cat masterkey"))
    key, mac_k, mac_r = (base64.b64decode(it) for it in (master["encrypt"], master["mac"]["k"], master["mac"]["r"]))
    for _ in range(INDEX_FILES):
        packs = []
        for _ in range(PACKS_PER_FILE):
            blobs = [
                {"id": os.urandom(32).hex(), "type": "data", "offset": number * BLOB_BYTES, "length": BLOB_BYTES}
                for number in range(BLOBS_PER_PACK)
            ]
            packs.append({"id": os.urandom(32).hex(), "blobs": blobs})
        # restic stores a file as a nonce, its AES-256-CTR ciphertext, and a Poly1305-AES tag.
        nonce, text = os.urandom(16), json.dumps({"packs": packs}, separators=(",", ":")).encode()
        body = openssl(text, "enc", "-aes-256-ctr", "-K", key.hex(), "-iv", nonce.hex())
        mac_key = mac_r + openssl(nonce, "enc", "-aes-128-ecb", "-nopad", "-K", mac_k.hex())
        file = nonce + body + openssl(body, "mac", "-binary", "-macopt", f"hexkey:{mac_key.hex()}", "POLY1305")
        (bench.work / "vault/index" / hashlib.sha256(file).hexdigest()).write_bytes(file)


def uploads(bench: Bench) -> None:
    names = [f"g{number}" for number in range(GUESTS)]

    def back_up(disks: list[Path]) -> None:
        bench.run("gnt cluster watcher pause 1h")
        for name, disk in zip(names, disks, strict=True):
            with disk.open("r+b") as file:
                file.write(os.urandom(4096))
            bench.run(f"gnt backup export -n node3 --schedule nightly {name}")

    count = "gnt backup status --no-headers -o task,status | grep -c 'upload *ok'"
    night = f"gnt cluster watcher continue && until [ $({count}) = {GUESTS} ]; do sleep 1; done"
    print(bench.run("restic version"))
    bench.run("rm -rf vault vault.key cache plain")
    with bench.cluster():
        bench.run(f"gnt backup remote add --new-key vault.key -n node3 vault {bench.work}/vault")
        for name in names:
            bench.run(f"gnt instance add -t file -n node2 -s 4M -m 64 --no-nics -o none --no-start {name}")
        later = time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3600))
        bench.run(f"gnt backup schedule add -n node3 --instances {','.join(names)} --at {later} --remote vault nightly")
        disks = [bench.disk(name) for name in names]
        inflate_index(bench)
        # The first night and the first plain run fill the caches.
        back_up(disks)
        bench.run(night)
        line = f"{RESTIC} -r vault backup --force vault.key"
        bench.run(line)
        back_up(disks)
        plain = bench.measure("restic", "one small file", line)
        ours = bench.measure("remote", f"{GUESTS} small changes", night)
        memory = peak_mib(bench, line)
        print(f"uploads: {ours['cpu'] / plain['cpu']:.1f} plain runs of restic, which peaks at {memory} MiB")


def peak_mib(bench: Bench, line: str) -> int:
    """Runs a command, and returns its peak memory."""
    process = subprocess.Popen(line.split(), env=bench.env, cwd=bench.work, stdout=subprocess.DEVNULL)
    return os.wait4(process.pid, 0)[2].ru_maxrss >> 10


def restores(bench: Bench) -> None:
    print(bench.run("restic version"))
    bench.run("rm -rf vault vault.key cache plain")
    with bench.cluster(), slow_s3.serve(bench.work / "vault", LATENCY_S) as server:
        location = server.location
        bench.run(f"gnt backup remote add --new-key vault.key near {bench.work}/vault")
        bench.run(f"gnt instance add -t file -n node2 -s {RESTORED_MIB}M -m 64 --no-nics -o none --no-start a")
        scramble(bench, "a", 0, RESTORED_MIB)
        bench.run("gnt backup export -n node3 --remote near a && gnt backup remove --all a")
        snapshot = bench.run("gnt backup remote backups near --instance a --no-headers -o data_snapshot")
        credentials = "AWS_ACCESS_KEY_ID=bench\nAWS_SECRET_ACCESS_KEY=bench\n"
        (bench.work / "s3.env").write_text(credentials)
        bench.run(f"gnt backup remote add --key-file vault.key --credentials-file s3.env -n node2 far {location}")
        line = f"env $(cat s3.env) {RESTIC} -r {location} --no-lock restore --target plain {snapshot} && sync -f plain"
        plain = bench.measure("restic", "restore at 50 ms", line)
        line = "gnt backup import -t file -n node2 --remote far --src-dir a -o none --no-start b"
        ours = bench.measure("remote", "restore at 50 ms", line)
        bench.same(bench.disk("a"), bench.disk("b"))
        print(f"restores: {ours['wall'] / plain['wall']:.2f} times as long as restic restore")
