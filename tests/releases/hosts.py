"""Daemons of one build on loopback addresses, in the directory layout of muster-devcluster, and `gnt` against them."""

import contextlib
import http.client
import json
import os
import re
import shlex
import signal
import ssl
import subprocess
import time
from pathlib import Path

LIMIT_S = 120
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
JSON_TYPES = {bool: "boolean", int: "number", float: "number", str: "string", list: "array", dict: "object"}
SUBGROUPS = ["token", "queue", "client-cert", "policy", "snapshot", "schedule", "maintenance", "watcher", "remote", "notify", "silence", "standby"]
DIRECTORIES = {"state_dir": "state", "run_dir": "run", "hooks_dir": "hooks", "storage_dir": "storage", "os_dir": "os", "export_dir": "export"}


def wait_for(what, is_true):
    deadline = time.monotonic() + LIMIT_S
    while not is_true():
        if time.monotonic() > deadline:
            raise TimeoutError(what)
        time.sleep(0.05)


def json_items(value, path="$"):
    """Yields each key of a JSON document, and its type where it is not null."""
    yield path
    if value is not None:
        yield f"{path} {JSON_TYPES[type(value)]}"
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from json_items(inner, f"{path}.{UUID.sub('UUID', key)}")
    elif isinstance(value, list):
        for inner in value:
            yield from json_items(inner, f"{path}[]")


class Hosts:
    def __init__(self, programs, directory, network):
        self.programs, self.directory, self.network = programs.resolve(), directory, network
        # A pool's directory is stored in the cluster, so it is a link that the tests can point at their copy.
        self.pool_link = Path(f"/tmp/muster-pool-{network}")
        self.daemons = {}
        self.json_items = set()
        self.killed_at = None

    def node(self, number):
        return self.directory / f"node{number}"

    def write(self, path, text, mode=0o644):
        path = self.directory / path
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(mode)

    def script(self, path, body):
        self.write(path, f"#!/bin/sh\n{body}\n", 0o755)

    def run(self, program, *arguments, node=1, stdin=""):
        env = {"PATH": os.environ["PATH"], "COLUMNS": "1000", "MUSTER_SOCKET": str(self.node(node) / "run/master.sock")}
        command = [self.programs / program, *arguments]
        options = {"capture_output": True, "text": True, "timeout": LIMIT_S}
        return subprocess.run(command, env=env, cwd=self.directory, input=stdin, check=False, **options)

    def gnt(self, line, code=0, node=1, stdin=""):
        """Runs a command with --json, and notes the keys and types of what it prints."""
        words = shlex.split(line)
        length = 3 if words[1] in SUBGROUPS and words[0] != "user" else 2
        ended = self.run("gnt", *words[:length], "--json", *words[length:], node=node, stdin=stdin)
        if ended.returncode != code:
            raise RuntimeError(f"gnt {line}: exit code {ended.returncode}\n{ended.stdout}{ended.stderr}")
        value = json.loads(ended.stdout)
        verb = " ".join(words[:length])
        # All operations print a job, or a list of jobs.
        first = value[0] if isinstance(value, list) and value else value
        if isinstance(first, dict) and "failed_undos" in first:
            self.json_items.add(f"json {verb}: {'jobs' if first is not value else 'job'}")
            verb, shown = "job", first
        else:
            shown = value
        self.json_items.update(f"json {verb}: {item}" for item in json_items(shown))
        return value

    def start(self, daemon, number):
        node = self.node(number)
        for name in DIRECTORIES.values():
            (node / name).mkdir(parents=True, exist_ok=True)
        address = f"{self.network}.{number}"
        settings = {"name": f"node{number}", "advertise": address, "host_root": self.directory / "root"}
        settings["listen"] = f"{address}:{1810 if daemon == 'masterd' else 1811}"
        settings |= {key: node / name for key, name in DIRECTORIES.items()}
        if daemon == "masterd":
            settings["hooks_source"] = self.directory / "hooks-source"
        config = node / f"{daemon}.toml"
        config.write_text("".join(f'{key} = "{value}"\n' for key, value in settings.items()))
        socket = node / "run" / ("master.sock" if daemon == "masterd" else "node.sock")
        socket.unlink(missing_ok=True)
        self.spawn((daemon, number), node / f"{daemon}.log", f"muster-{daemon}", "--config", config)
        wait_for(f"{daemon} on node{number} listens", socket.exists)

    def spawn(self, key, log, program, *arguments):
        # The mark is inherited by hook keepers, which outlive their daemon.
        env = {"PATH": os.environ["PATH"], "MUSTER_RECORDING": str(self.directory)}
        env["MUSTER_SOCKET"] = str(self.node(1) / "run/master.sock")
        with log.open("a") as output:
            self.daemons[key] = subprocess.Popen([self.programs / program, *arguments], env=env, stdout=output, stderr=output)

    def start_web(self):
        self.write("web/users", "admin admin write\n", 0o600)
        self.write("web/web.log", "")
        directory = self.directory / "web"
        self.write("web/web.toml", f'listen = "{self.network}.1:5080"\nusers = "{directory}/users"\nstate_dir = "{directory}"\n')
        self.spawn("web", directory / "web.log", "muster-web", "--config", directory / "web.toml")
        wait_for("muster-web listens", lambda: "serving address" in (directory / "web.log").read_text())

    def request(self, method, path, headers, body=None):
        context = ssl.create_default_context(cafile=None)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        connection = http.client.HTTPSConnection(f"{self.network}.1", 5080, context=context, timeout=LIMIT_S)
        try:
            connection.request(method, path, body, headers)
            answer = connection.getresponse()
            return answer.status, answer.read().decode()
        finally:
            connection.close()

    def kill_qemu(self, number):
        """Ends the guests and replica servers of a node."""
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            with contextlib.suppress(OSError):
                words = path.read_text(errors="replace").split("\0")
                if "qemu-" in words[0] and any(f"{self.node(number)}/" in word for word in words):
                    os.kill(int(path.parent.name), signal.SIGKILL)

    def stop(self, key):
        daemon = self.daemons.pop(key)
        daemon.terminate()
        daemon.wait(LIMIT_S)

    def kill_all(self):
        """Ends every process at once, as a power failure does."""
        for ending in [signal.SIGSTOP, signal.SIGKILL]:
            for environ in Path("/proc").glob("[0-9]*/environ"):
                with contextlib.suppress(OSError):
                    if f"MUSTER_RECORDING={self.directory}\0".encode() in environ.read_bytes():
                        os.kill(int(environ.parent.name), ending)
        for daemon in self.daemons.values():
            daemon.wait(LIMIT_S)
        for number in [1, 2]:
            self.kill_qemu(number)
        self.killed_at = self.killed_at or int(time.time())
