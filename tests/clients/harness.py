"""Test support: commands, the manual's code blocks, and a cluster with the fake hypervisor."""

import json
import os
import re
import shlex
import shutil
import subprocess
import tempfile
import time
import tomllib
from contextlib import contextmanager
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
PROGRAMS = Path(os.environ.get("MUSTER_BIN", TOP / "target/debug")).resolve()
# Beside the daemons of other tests, building the provider can take minutes.
LIMIT_S = 600
# pip sees only the dependencies that tests/python/prepare.sh has downloaded.
PIP_OFFLINE = {
    "PIP_NO_INDEX": "1",
    "PIP_FIND_LINKS": (TOP / "tests/.cache/wheels").as_uri(),
    "PIP_DISABLE_PIP_VERSION_CHECK": "1",
    "PIP_NO_CACHE_DIR": "1",
    "PIP_COMPILE": "0",
}


def environment(extra=None):
    """Returns a child's environment, without the tests' own setting for grpcio."""
    inherited = {name: value for name, value in os.environ.items() if name != "GRPC_ENABLE_FORK_SUPPORT"}
    return inherited | {name: str(value) for name, value in (extra or {}).items()}


def run(command, *, env=None, cwd=None, exits=0):
    """Runs a list of arguments or a shell script, and checks its exit status unless `exits` is None."""
    arguments = ["sh", "-ec", command] if isinstance(command, str) else command
    pipes = {"stdin": subprocess.DEVNULL, "capture_output": True, "text": True}
    result = subprocess.run(arguments, env=environment(env), cwd=cwd, timeout=LIMIT_S, check=False, **pipes)
    assert exits in (None, result.returncode), f"{command}: exit {result.returncode}\n{result.stdout}{result.stderr}"
    return result


def wait_for(what, condition):
    deadline = time.monotonic() + LIMIT_S
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.05)
    return value


def code_block(page, text):
    """Returns the only code block of a page in docs/ that contains `text`."""
    blocks = re.findall(r"^```\w*\n(.*?)^```$", (TOP / "docs" / page).read_text(), re.MULTILINE | re.DOTALL)
    [block] = [block for block in blocks if text in block]
    return block


def copy_checkout(target):
    """Copies what the clients are built from, so that the manual's commands leave nothing in the checkout."""
    for part in ("clients", "proto/proto"):
        shutil.copytree(TOP / part, target / part, ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(TOP / "LICENSE", target)
    return target


class Cluster:
    """A cluster of `muster-devcluster`, as a context manager."""

    def __init__(self, masters=1, nodes=3):
        # The paths of pytest's directories are too long for sockets.
        self.dir = Path(tempfile.mkdtemp(prefix="clients-"))
        self.nodes = [f"node{number}" for number in range(1, nodes + 1)]
        self.daemons = dict(zip(self.nodes, ["master", "master2", "master3"][:masters]))
        self.sockets = [str(self.dir / node / "run/master.sock") for node in self.daemons]
        self.env = {"MUSTER_SOCKET": ",".join(self.sockets)}
        self.ca = self.dir / "cluster-ca.pem"

    def __enter__(self):
        try:
            self.control(f"up --nodes {len(self.nodes)} --masters {len(self.daemons)} --owner {os.getpid()}")
            # Disks are sparse, and no test should depend on this machine's free space.
            self.gnt("cluster modify --ipolicy-disk-ratio 1000")
            self.ca.write_text(self.gnt("cluster client-cert ca"))
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.control("down")
        shutil.rmtree(self.dir)

    def control(self, line):
        run([PROGRAMS / "muster-devcluster", "--dir", self.dir, *line.split()])

    def gnt(self, line, exits=0):
        return run([PROGRAMS / "gnt", *shlex.split(line)], env=self.env, exits=exits).stdout

    def query(self, line):
        return json.loads(self.gnt(f"{line} --json"))

    def instances(self):
        return {row["name"]: row for row in self.query("instance list")}

    def jobs(self):
        return self.query("job list")

    def address(self, node):
        return tomllib.loads((self.dir / node / "masterd.toml").read_text())["listen"]

    def master(self):
        return wait_for("a master", lambda: self.gnt("cluster getmaster", exits=None).strip())

    def team(self, project, flags=""):
        """Returns the environment of a remote operator who is confined to a project. The first call creates both."""
        token = self.dir / f"{project}.token"
        if not token.exists():
            self.gnt(f"project add {project} {flags}")
            self.gnt(f"user add {project} --no-password")
            self.gnt(f"grant add --user {project} --project {project} --role operator")
            token.write_text(self.gnt(f"token add {project} ci"))
        masters = ",".join(map(self.address, self.daemons))
        return {"MUSTER_MASTER": masters, "MUSTER_CA": str(self.ca), "MUSTER_TOKEN_FILE": str(token)}

    @contextmanager
    def hook(self, directory, script, name="50-guard"):
        """Installs a shell script in a directory such as instance-add-pre.d of each node. $NODE names that node."""
        paths = {node: self.dir / node / "hooks" / directory / name for node in self.nodes}
        for node, path in paths.items():
            path.parent.mkdir(exist_ok=True)
            path.write_text(f"#!/bin/sh\nNODE={node}\n{script}\n")
            path.chmod(0o755)
        try:
            yield
        finally:
            for path in paths.values():
                path.unlink()
            if len(self.daemons) > 1:
                # The listing ends the candidates' copies at once, instead of at the master's next poll.
                self.gnt("hooks list")

    @contextmanager
    def dead_master(self):
        """Kills the master's daemon, and starts it again afterwards."""
        node = self.master()
        self.control(f"kill {self.daemons[node]}")
        try:
            yield node
        finally:
            self.control(f"start {self.daemons[node]}")
            self.master()

    @contextmanager
    def held(self, directory):
        """Holds jobs other than dry runs in a hook. The gate's `runs` lists the node of each run."""
        gate = Gate(Path(tempfile.mkdtemp(dir=self.dir)))
        with self.hook(directory, gate.script, name="50-gate"):
            try:
                yield gate
            finally:
                gate.open()

    def add_image(self, name):
        (self.dir / "image.raw").write_bytes(b"disk" * 1024)
        self.gnt(f"os add {name} {self.dir}/image.raw")


class Gate:
    def __init__(self, directory):
        self.log, self.opened = directory / "log", directory / "opened"
        self.log.touch()
        self.script = f"""[ "$GANETI_DRY_RUN" = True ] && exit 0
echo $NODE >>{self.log}
until [ -e {self.opened} ]; do sleep 0.1; done"""

    def runs(self):
        return self.log.read_text().split()

    def open(self):
        self.opened.touch()
