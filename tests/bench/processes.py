"""The CPU time, memory and writes of all processes that this program has started, including daemons."""

import collections
import contextlib
import ctypes
import os
import signal
import sys
import time
from pathlib import Path

TICK = os.sysconf("SC_CLK_TCK")
ROLES = {"muster-masterd": "master", "muster-noded": "noded", "qemu-s": "qemu"}
ROOT = os.getpid()


def become_reaper():
    """Continues in a child. The parent adopts the daemons, so that no process's CPU time leaves the tree."""
    ctypes.CDLL(None).prctl(36, 1, 0, 0, 0)  # PR_SET_CHILD_SUBREAPER
    if worker := os.fork():
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        signal.signal(signal.SIGTERM, lambda *_: os.kill(worker, signal.SIGTERM))
        while (ended := os.wait())[0] != worker:
            pass
        os._exit(os.waitstatus_to_exitcode(ended[1]) & 255)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))


def processes():
    """Maps each pid of the tree to its role, its own CPU seconds, and those of its ended children."""
    children = collections.defaultdict(list)
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError, ValueError), open(f"/proc/{pid}/stat", errors="replace") as file:
            head, tail = file.read().rsplit(")", 1)
            fields = tail.split()
            children[None if int(pid) == ROOT else int(fields[1])].append((int(pid), head.split("(", 1)[1], fields))
    found, todo = {}, children[None]
    for pid, name, fields in todo:
        todo += children[pid]
        own = (int(fields[11]) + int(fields[12])) / TICK
        with contextlib.suppress(OSError):
            own = time.clock_gettime(~pid << 3 | 2)  # The process's CPU clock, which is exact.
        role = next((role for prefix, role in ROLES.items() if name.startswith(prefix)), "other")
        role, own = ("self", 0) if pid in (ROOT, os.getpid()) else (role, own)
        found[pid] = (role, own, (int(fields[13]) + int(fields[14])) / TICK)
    return found


def number(pid, file, key):
    with contextlib.suppress(OSError, IndexError):
        return int(Path(f"/proc/{pid}/{file}").read_text().split(key + ":")[1].split()[0])
    return 0


def counters(peaks):
    total = collections.Counter()
    for pid, (role, own, ended) in processes().items():
        total.update({"cpu": own + ended, role: own, "relayed": number(pid, "io", "wchar") if role == "master" else 0})
        peaks[role] = max(peaks[role], number(pid, "status", "VmHWM") >> 10)
    return total


def reset_peaks():
    for pid in processes():
        with contextlib.suppress(OSError):
            Path(f"/proc/{pid}/clear_refs").write_text("5")
