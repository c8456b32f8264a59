"""A cluster of `muster-devcluster`: its files, its daemons and its commands."""

import asyncio
import json
import os
import re
import shlex
import shutil
import subprocess
import tempfile
from pathlib import Path

from hosts import NETWORK, Host, Switch
from report import LIMIT_S, Finding, eventually

NODES = ["node1", "node2", "node3", "node4"]
# Commands go through the master daemon of node1, so that host never fails.
FALLIBLE = NODES[1:]
PROJECTS = ["blue", "red"]
TOP = Path(__file__).resolve().parents[2]
PYTHON = TOP / "tests/.cache/venv/bin/python"
USAGE_ERROR = 2
NO_MASTER = 3
UUID = re.compile(r"[0-9a-f]{8}-[0-9a-f-]{27}")


async def execute(*command, env=None):
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    process = await asyncio.create_subprocess_exec(*command, env=env, **pipes)
    try:
        async with asyncio.timeout(LIMIT_S):
            out, err = await process.communicate()
    except TimeoutError:
        raise Finding(f"`{' '.join(map(str, command))}` has not ended after {LIMIT_S} s") from None
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
    return subprocess.CompletedProcess(command, process.returncode, out.decode().strip(), err.decode().strip())


def output(result):
    """Returns the output of a command that must have succeeded."""
    if result.returncode:
        raise Finding(f"`{' '.join(map(str, result.args))}` failed: {result.stdout} {result.stderr}")
    return result.stdout


class Cluster:
    def __init__(self, programs, masters, report):
        self.programs, self.report = programs, report
        self.masters = dict(zip(NODES, ["master", "master2", "master3"][:masters]))
        self.switch = Switch()
        self.hosts = {node: Host(self.switch, number) for number, node in enumerate(NODES, 1)}
        self.dir = Path(tempfile.mkdtemp(prefix="soak-"))
        self.dir.chmod(0o755)  # Guests run as users of their own.
        self.tokens = {}
        self.env = {name: value for name, value in os.environ.items() if name != "MUSTER_MASTER"}
        self.env |= {"MUSTER_DIR": str(self.dir), "MUSTER_SOCKET": str(self.dir / "node1/run/master.sock")}

    async def up(self, previous=None):
        """Starts the daemons, from the directory `previous` if there is one. A restart always runs the current programs."""
        for node, host in self.hosts.items():
            (self.dir / node).mkdir()
            (self.dir / node / "netns").symlink_to(host.path)
        size = f"--nodes {len(NODES)} --masters {len(self.masters)}"
        program = previous.resolve() / "muster-devcluster" if previous else "muster-devcluster"
        output(await self.run(program, f"up {size} --hypervisor qemu --hosts {NETWORK} --owner {os.getpid()}"))
        await self.insist("cluster modify --accel tcg")
        if os.environ.get("MUSTER_TEST_IOTHREADS"):
            await self.insist("cluster modify -H disk_iothreads=true")
        shutil.copytree(TOP / "clients/python/src", self.dir / "python")
        output(await execute(PYTHON, "-B", TOP / "clients/python/generate.py", self.dir / "python"))
        await self.insist("firewall add base --rule 'in tcp/80 from any'")
        await self.insist("network add --network 10.65.0.0/24 --security-groups base lan")
        await self.insist("network connect -N mode=routed lan default")
        for project in PROJECTS:
            await self.insist(f"project add {project} --quota instances=100 --networks lan")
            await self.insist(f"user add {project} --no-password")
            await self.insist(f"grant add --user {project} --project {project} --role operator")
            self.tokens[project] = output(await self.gnt(f"token add {project} soak")).strip()
        for user in ["remover", "approvers"]:
            await self.insist(f"user add {user} --no-password --groups {user}")
            await self.insist(f"grant add --user {user} --role operator")
            self.tokens[user] = output(await self.gnt(f"token add {user} soak")).strip()

    async def down(self):
        await self.run("muster-devcluster", "down")
        for namespace in [*self.hosts.values(), self.switch]:
            namespace.close()

    def delete(self):
        shutil.rmtree(self.dir)

    async def run(self, program, line, node="node1", team=None):
        """Runs a program on a host. Outside their namespaces, the cluster's addresses may be somebody else's."""
        enter = ["nsenter", f"--net={self.hosts[node].path}"]
        env = self.env | ({"MUSTER_TOKEN": self.tokens[team]} if team else {})
        return await execute(*enter, self.programs / program, *shlex.split(line), env=env)

    async def control(self, line):
        self.report.log(f"devcluster {line}")
        return output(await self.run("muster-devcluster", line))

    async def daemon_command(self, daemon, node, line):
        self.report.log(f"{daemon} on {node}: {line}")
        return output(await self.run(f"muster-{daemon}", f"--config {self.dir / node / daemon}.toml {line}", node))

    async def gnt(self, line, team=None):
        result = await self.run("gnt", line, team=team)
        if result.returncode == USAGE_ERROR:
            output(result)
        return result

    async def describe(self, line):
        """Submits a description, which `gnt` cannot."""
        result = await self.run(PYTHON, f"{shlex.quote(str(TOP))}/tests/soak/described.py {self.dir}/python {line}")
        output(result)
        return result

    async def repeat(self, line, is_done):
        results = []

        async def failure():
            results.append(await self.gnt(line))
            if not is_done(results[-1]):
                yield f"`gnt {line}` fails: {results[-1].stdout} {results[-1].stderr}"

        await eventually(failure)
        return results[-1].stdout

    async def insist(self, line):
        """Repeats an idempotent command until it succeeds, because the master may be down."""
        self.report.log(line)
        return await self.repeat(line, lambda result: result.returncode == 0)

    async def query(self, line):
        return json.loads(await self.repeat(f"{line} --json", lambda result: result.stdout))

    async def instances(self):
        """Returns the master's description of each instance, by UUID."""
        found = await self.query("instance info")
        return {info["uuid"]: info for info in (found if isinstance(found, list) else [found])}

    async def backups(self):
        rows = await self.query("backup list -o uuid,node,export,generation,path,prefix")
        return {row["uuid"]: row for row in rows}

    async def snapshots(self):
        return {row["name"]: row for row in await self.query("instance snapshot list -o name,node,volumes")}

    def volume(self, node, pool, uuid):
        return self.dir / (f"{node}/storage" if pool == "file" else "shared") / f"{uuid}.raw"

    def stored_uuids(self):
        patterns = ["node*/storage/*", "node*/export/*", "shared/*"]
        return {uuid for pattern in patterns for path in self.dir.glob(pattern) for uuid in UUID.findall(path.name)}

    def define_os(self, name, image):
        for node in NODES:
            folder = self.dir / node / "os" / name
            folder.mkdir(parents=True)
            (folder / "disk.raw").write_bytes(image)
            (folder / "os.toml").write_text('image = "disk.raw"\n')

    def set_guard(self, name, script):
        """Installs a guard against the loss of data on every node that can be the master, or removes it for None."""
        for node in NODES:
            path = self.dir / node / "hooks/effect-destroy-data-pre.d" / name
            if script is None:
                path.unlink()
                continue
            path.parent.mkdir(parents=True, exist_ok=True)
            staged = path.with_suffix(".new")
            staged.write_text(f"#!/bin/sh\n{script}\n")
            staged.chmod(0o755)
            staged.rename(path)

    def inject(self, node, faults):
        """Replaces a node's `faults.toml`."""
        self.report.log(f"faults of {node}: {faults!r}")
        staged = self.dir / node / "state/node/faults.new"
        staged.write_text(faults)
        staged.rename(staged.with_suffix(".toml"))
