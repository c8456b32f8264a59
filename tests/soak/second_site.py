"""A cluster of one node that keeps standby instances of the soaked cluster's backups."""

import asyncio
import json
import os
import shlex
import subprocess
from collections.abc import AsyncIterator
from pathlib import Path

from cluster import PROJECTS, Cluster, execute, output
from model import Content, volumes
from report import Finding, eventually


class SecondSite:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.dir = cluster, cluster.dir / "second"
        self.env = cluster.env | {"MUSTER_DIR": str(self.dir), "MUSTER_SOCKET": str(self.dir / "node1/run/master.sock")}
        # Held by the action that uses it, which may kill its node daemon.
        self.lock = asyncio.Lock()
        self.is_following = False

    async def run(self, line: str, program: str = "gnt") -> subprocess.CompletedProcess[str]:
        result = await execute(self.cluster.programs / program, *shlex.split(line), env=self.env)
        self.cluster.report.log(f"second site: {line}: {result.returncode} {result.stderr}")
        return result

    async def follow(self, vault: Path) -> bool:
        """Starts it if necessary, and returns whether it follows the remote."""
        if not self.dir.exists():
            self.dir.mkdir()
            output(await self.run(f"up --nodes 1 --hypervisor qemu --owner {os.getpid()}", "muster-devcluster"))
            for line in [
                "cluster modify --accel tcg",
                "firewall add base",
                "network add --network 10.66.0.0/24 lan",
                "network connect -N mode=routed lan default",
                *(f"project add {project} --networks lan" for project in PROJECTS),
            ]:
                output(await self.run(line))
        if not self.is_following:
            await self.run(f"backup remote add --key-file {vault}.key vault {vault}")
            followed = await self.run("backup standby follow --instances none-by-itself --pool file vault")
            self.is_following = followed.returncode == 0
        return self.is_following

    async def down(self) -> None:
        if self.dir.exists():
            await self.run("down", "muster-devcluster")

    async def update(self, name: str, source: str, kill_after_s: float | None = None) -> bool:
        update = asyncio.create_task(self.run(f"backup standby update --source {source} {name}"))
        if kill_after_s is not None:
            await asyncio.sleep(kill_after_s)
            for verb in ("kill", "start"):
                output(await self.run(f"{verb} node1", "muster-devcluster"))
            await self.wait_for_node()
        return (await update).returncode == 0

    async def wait_for_node(self) -> None:
        async def silence() -> AsyncIterator[str]:
            if "online" not in (await self.run("node list --live -o state")).stdout:
                yield "the node of the second site is not back"

        await eventually(silence)

    async def promote(self, name: str, contents: dict[str, Content]) -> None:
        """Promotes a standby instance, compares it with the backup that it is said to have, and removes it."""
        (row,) = json.loads(output(await self.run("backup standby list -o id --json")))
        output(await self.run(f"backup promote --source-is-stopped --no-update {name}"))
        for index, disk in enumerate(volumes(json.loads(output(await self.run(f"instance info {name} --json"))))):
            self.cluster.report.count("images compared", "standby instances")
            if defect := contents[row["id"]].defect(self.dir / f"node1/storage/{disk['uuid']}.raw", index):
                raise Finding(f"disk {index} of the promoted {name} {defect}")
        await self.run(f"instance modify -B protected=false {name}")
        output(await self.run(f"instance remove -f {name}"))
