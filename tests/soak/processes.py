"""Watches the cluster's QEMU processes: what the guests acknowledge, and how each process ends."""

import asyncio
import contextlib
import os
import re
import select
import signal
import socket
from pathlib import Path

import tpm
import writer
from report import Finding

POLL_S = 0.25
CRASH = re.compile(rb".*(Assertion|assertion failed|Unexpected error|double free|corrupted|re-entered).*")


class Process:
    """A QEMU process. Its files are held open, because the node deletes them when it ends."""

    def __init__(self, pid_file, pid, files):
        self.node_dir, self.uuid = pid_file.parents[4], pid_file.parent.name
        self.node, self.was_killed, self.files = self.node_dir.name, False, files
        self.pidfd = os.pidfd_open(pid)
        files.callback(os.close, self.pidfd)
        if bytes(pid_file) not in Path(f"/proc/{pid}/cmdline").read_bytes():
            raise ProcessLookupError
        self.log = files.enter_context(pid_file.with_name(self.LOG).open("rb"))

    def has_ended(self):
        return bool(select.select([self.pidfd], [], [], 0)[0])

    def signal(self, number):
        self.was_killed |= number == signal.SIGKILL
        with contextlib.suppress(ProcessLookupError):
            signal.pidfd_send_signal(self.pidfd, number)

    def crash(self):
        """Returns the evidence that a process which has ended did so unasked, or None."""
        found = CRASH.search(self.log.read())
        return found and found[0].decode(errors="replace")


class ReplicaServer(Process):
    LOG = "log"


class Guest(Process):
    LOG = "qemu.log"

    def __init__(self, pid_file, pid, files):
        super().__init__(pid_file, pid, files)
        self.console = files.enter_context(pid_file.with_name("console.log").open("rb"))
        self.node_log = files.enter_context((self.node_dir / "log").open(errors="replace"))
        self.node_log.seek(0, os.SEEK_END)
        self.monitor = files.enter_context(socket.socket(socket.AF_UNIX))
        self.monitor.setblocking(False)
        self.monitor.connect(str(self.node_dir / f"run/{self.uuid}.o"))
        self.partial_line, self.events, self.has_written = b"", b"", False

    def read(self):
        """Collects the monitor's events, and returns the new lines of the console."""
        with contextlib.suppress(BlockingIOError, ConnectionError):
            while received := self.monitor.recv(65536):
                if not self.events:
                    self.monitor.send(b'{"execute": "qmp_capabilities"}\n')
                self.events += received
        lines, newline, self.partial_line = (self.partial_line + self.console.read()).rpartition(b"\n")
        self.has_written |= bool(newline)
        return lines + newline

    def crash(self):
        if message := super().crash():
            return message
        # The target of a failed migration exits by itself, and events start only after the monitor's reply.
        if self.was_killed or not self.has_written or b'"return"' not in self.events:
            return None
        if b'"SHUTDOWN"' in self.events or any("killing" in line and self.uuid in line for line in self.node_log):
            return None
        self.log.seek(0)
        return f"it was neither told to quit nor killed; its log ends with {self.log.read()[-300:]}"


class Processes:
    def __init__(self, cluster, model, report):
        self.cluster, self.model, self.report = cluster, model, report
        self.running = {}

    def find(self, kind, node=None, uuid=None):
        self.poll()
        found = (process for process in self.running.values() if isinstance(process, kind))
        return [process for process in found if node in (None, process.node) and uuid in (None, process.uuid)]

    def kill(self, process):
        if instance := self.model.instances.get(process.uuid):
            instance.may_boot = True
        process.signal(signal.SIGKILL)

    async def watch(self):
        try:
            while True:
                self.poll()
                await asyncio.sleep(POLL_S)
        finally:
            while self.running:
                self.running.popitem()[1].files.close()

    def poll(self):
        self.discover()
        for pid, process in list(self.running.items()):
            has_ended = process.has_ended()
            if isinstance(process, Guest):
                self.follow(process)
            if has_ended:
                with self.running.pop(pid).files:
                    self.report.log(f"{self.describe(process)} has ended")
                    if evidence := process.crash():
                        raise Finding(f"{self.describe(process)} died unasked: {evidence}")

    def discover(self):
        for node in self.cluster.hosts:
            for kind, folder in ((Guest, "qemu"), (ReplicaServer, "serving")):
                with contextlib.suppress(FileNotFoundError):
                    for entry in (self.cluster.dir / node / "state/node" / folder).iterdir():
                        self.adopt(kind, entry / "pid")

    def adopt(self, kind, pid_file):
        # The process may be starting, or gone.
        with contextlib.suppress(OSError, ValueError), contextlib.ExitStack() as files:
            pid = int(pid_file.read_text())
            if pid not in self.running:
                process = self.running[pid] = kind(pid_file, pid, files)
                process.files = files.pop_all()
                self.report.log(f"{self.describe(process)} is process {pid}")
                self.report.count("QEMU processes", "guests" if kind is Guest else "replica servers")

    def follow(self, guest):
        lines, instance = guest.read(), self.model.instances.get(guest.uuid)
        if not instance:
            return
        for number, tag in writer.acknowledgements(lines):
            instance.acknowledge(number, tag, guest.node)
            self.report.count("acknowledged writes", guest.node)
        if tpm.LOST in lines and not instance.content.waiver.is_given:
            raise Finding(f"{self.describe(guest)} has booted with a TPM that is older than its disk")
        if writer.BOOTED in lines and not instance.may_boot:
            raise Finding(f"{self.describe(guest)} has booted, although nothing was meant to stop it")

    def describe(self, process):
        if instance := self.model.instances.get(process.uuid):
            return f"the guest of {instance.name} on {process.node}, at record {instance.content.last},"
        return f"{type(process).__name__} {process.uuid} on {process.node}"
