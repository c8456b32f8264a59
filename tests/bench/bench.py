"""A work directory with a cluster, in which command lines are run and measured."""

import collections
import contextlib
import os
import random
import shutil
import socket
import subprocess
import sys
import time

import processes
from bare_qemu import Monitor

MIB = 1 << 20
STEP_LIMIT_S = 900
HEADER = f"{'':33} CPU s master wall s relayed  stored  peak of master/noded/QEMU (sizes in MiB)"


def files(path):
    return [path] if path.is_file() else [it for it in path.rglob("*") if it.is_file() and not it.is_symlink()]


class Bench:
    def __init__(self, work, programs, restic=None):
        self.work, self.rows, self.restic = work, {}, restic and restic.resolve()
        self.env = dict(os.environ, PATH=f"{programs}:{os.environ['PATH']}:/usr/sbin:/sbin")
        if self.restic:
            (work / "bin").mkdir()
            (work / "bin/restic").symlink_to(self.restic)
            self.env["PATH"] = f"{work}/bin:{self.env['PATH']}"

    def run(self, line):
        done = subprocess.run(
            line,
            shell=True,
            env=self.env,
            cwd=self.work,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=STEP_LIMIT_S,
            check=False,
        )
        if done.returncode:
            sys.exit(f"{line}: exit {done.returncode}: {(done.stdout + done.stderr)[-600:]}")
        return done.stdout.strip()

    def stored(self, name):
        total = 0
        for file in files(self.work / name):
            with contextlib.suppress(OSError):
                total += file.stat().st_blocks * 512
        return total

    def measure(self, case, step, line, grows=None):
        """Runs a command line with no large file in the page cache, and records its cost."""
        for file in files(self.work):
            with contextlib.suppress(OSError), open(file, "rb") as opened:
                if file.stat().st_size > 4 * MIB:
                    os.fdatasync(opened.fileno())
                    os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        processes.reset_peaks()
        size, peaks = self.stored(grows) if grows else 0, collections.Counter()
        before, began = processes.counters(peaks), time.monotonic()
        self.run(line)
        wall, used = time.monotonic() - began, processes.counters(peaks)
        used.subtract(before)
        stored = self.stored(grows) - size if grows else 0
        row = self.rows[f"{case}/{step}"] = dict(used, wall=wall, peaks=peaks, stored=stored)
        sizes = f"{used['relayed'] / MIB:8.1f}{stored / MIB:8.1f}"
        memory = "/".join(str(peaks[it]) for it in ("master", "noded", "qemu"))
        print(f"{case:7}{step:26}{used['cpu']:6.2f}{used['master']:7.2f}{wall:7.1f}{sizes}  {memory}", flush=True)
        return row

    @contextlib.contextmanager
    def cluster(self):
        """node1 is the master and has no guests."""
        plain = dict(self.env)
        try:
            self.run(f"muster-devcluster up --dir {self.work}/c --nodes 3 --hypervisor qemu")
            variables = self.run("bash -c '. c/env && env -0'").split("\0")
            self.env.update(it.split("=", 1) for it in variables if "=" in it)
            for node in ("node1", "node2", "node3") if self.restic else ():
                self.run(f"sed -i '1i restic_program = \"{self.restic}\"' c/{node}/noded.toml")
                self.run(f"muster-devcluster kill {node} && muster-devcluster start {node} && gnt node list --live")
            self.run("gnt cluster modify --ipolicy-disk-ratio 1000 --ipolicy-vcpu-ratio 100 --upkeep trash_period=none")
            yield
        finally:
            self.run(f"muster-devcluster down --dir {self.work}/c; rm -rf c")
            self.env = plain

    def make_image(self, mib):
        """Writes src.raw, an ext4 with a repeatable sample of /usr and a quarter of free space. Returns its size in MiB."""
        names = sorted(
            os.path.join(top, name)
            for part in ("bin", "sbin", "lib", "share")
            for top, _, found in os.walk(f"/usr/{part}")
            for name in found
        )
        random.Random(1).shuffle(names)
        left, count = mib * MIB, 0
        for name in names:
            with contextlib.suppress(OSError):
                if (
                    left > MIB
                    and not os.path.islink(name)
                    and (size := os.path.getsize(name) + 2048) < min(left, mib * MIB // 20)
                ):
                    copy = self.work / "tree" / name[1:]
                    copy.parent.mkdir(parents=True, exist_ok=True)
                    shutil.copyfile(name, copy)
                    left, count = left - size, count + 1
        size = mib * 4 // 3
        self.run(f"mke2fs -q -t ext4 -b 4096 -N {2 * count + 999} -d tree fs.raw {size}M")
        self.run("qemu-img convert -f raw fs.raw src.raw && rm -r tree fs.raw")
        return size

    def guest_io(self, name, commands):
        """Sends qemu-io commands through a guest's disk device, as its driver would."""
        uuid, node = self.run(f"gnt instance list --no-headers -o uuid,pnode {name}").split()
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(f"{self.work}/c/{node}/run/{uuid}.o")
            monitor = Monitor(connection)
            device = monitor.ask("query-block")[0]["qdev"]
            for command in [*commands, "flush"]:
                monitor.ask("human-monitor-command", {"command-line": f'qemu-io -d {device} "{command}"'})

    def disk(self, name):
        node, volume = self.run(f"gnt instance list --no-headers -o pnode,disk.volumes {name}").split()
        return next(it for it in files(self.work / "c" / node) if volume in it.name)

    def same(self, one, other):
        self.run(f"qemu-img compare -U -f raw -F raw {one} {other}")
