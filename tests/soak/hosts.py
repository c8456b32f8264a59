"""Hosts: network namespaces on a bridge, which has a namespace of its own."""

import contextlib
import os
import signal
import subprocess
from pathlib import Path

NETWORK = "10.64.0"


class Namespace:
    """A network namespace, held by a process that ends with this one."""

    def __init__(self):
        command = ["unshare", "--net", "sh", "-c", "echo; exec cat"]
        self.holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        if not self.holder.stdout.read(1):
            raise SystemExit("cannot create a network namespace: run the soak test as root")
        self.path = Path(f"/proc/{self.holder.pid}/ns/net")

    def ip(self, *lines):
        command = ["nsenter", f"--net={self.path}", "ip", "-batch", "-"]
        subprocess.run(command, input="\n".join(lines) + "\n", text=True, check=True)

    def close(self):
        self.holder.communicate()


class Host(Namespace):
    def __init__(self, switch, number):
        super().__init__()
        self.switch, self.port = switch, f"port{number}"
        switch.ip(f"link add {self.port} type veth peer name eth0 netns {self.holder.pid}")
        self.ip("link set lo up", f"addr add {NETWORK}.{number}/24 dev eth0", "link set eth0 up")
        self.plug()

    def plug(self):
        self.switch.ip(f"link set {self.port} master br0 up")

    def unplug(self):
        self.switch.ip(f"link set {self.port} nomaster")

    def signal_all(self, number):
        """Signals the processes of this host, and returns whether it has any."""
        own, found = self.path.readlink(), False
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if int(process.name) != self.holder.pid and (process / "ns/net").readlink() == own:
                    os.kill(int(process.name), number)
                    found = True
        return found

    def halt(self):
        """Stops all processes and the network, so that no process or peer sees another one die."""
        self.signal_all(signal.SIGSTOP)
        self.unplug()


class Switch(Namespace):
    def __init__(self):
        super().__init__()
        self.ip("link add br0 type bridge", "link set br0 up")
