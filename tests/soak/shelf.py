"""The backup of a real file system, on a node and on the remote, from which the round `single_files` reads a file."""

import asyncio
import shlex
import shutil
import subprocess
from collections.abc import AsyncIterator, Callable
from typing import Self

import actions
import faults
from cluster import FALLIBLE, execute, output
from context import Soak
from report import LIMIT_S, Finding

# More than all buffers between the disk and the client hold.
FILE_MIB = 48
DISK_MIB = 80
PATH = "/sda/data"


class Shelf:
    def __init__(self, soak: Soak) -> None:
        self.soak, self.name = soak, f"shelf{next(soak.numbers)}"
        self.node, self.dir = soak.random.choice(FALLIBLE), soak.cluster.dir / self.name
        self.data = soak.stream(self.name).randbytes(FILE_MIB << 20)
        self.sources = {"node": self.name, "remote": f"--remote vault {self.name}"}

    @classmethod
    async def fill(cls, soak: Soak) -> Self:
        """Makes the backup. Its instance is removed, because the model has only guests that write."""
        shelf, cluster = cls(soak), soak.cluster
        shelf.dir.mkdir()
        (shelf.dir / "data").write_bytes(shelf.data)
        await actions.open_vault(soak)
        await shelf.require(f"instance add -t file -n node1 -s {DISK_MIB}M -m 16 -o none --no-nics --no-start")
        (disk,) = (await cluster.query(f"instance info {shelf.name}"))["disks"]
        volume = cluster.volume("node1", "file", disk["uuid"])
        output(await execute("/usr/sbin/mke2fs", "-qF", "-t", "ext4", "-d", shelf.dir, volume))
        await shelf.require(f"backup export -n {shelf.node} --incremental")
        await shelf.require("backup upload --remote vault")
        await shelf.require("instance remove -f")
        return shelf

    async def require(self, verb: str) -> None:
        if not await self.soak.jobs.run(f"{verb} {self.name}"):
            raise Finding(f"`{verb} {self.name}` has failed in a healthy cluster")

    async def clear(self) -> None:
        await self.require("backup remove --all")
        shutil.rmtree(self.dir)

    async def read(self, source: str) -> str | None:
        """Fetches the file into a directory of its own. Returns the error, if there was one."""
        folder = self.dir / source
        folder.mkdir()
        result = await self.soak.cluster.gnt(f"backup get-file -o {folder}/got {self.sources[source]} {PATH}")
        self.soak.report.log(f"get-file from the {source}: exit {result.returncode} {result.stderr!r}")
        self.soak.report.count("single files", "failed" if result.returncode else f"from the {source}")
        found = {file.name: file.read_bytes() for file in folder.iterdir()}
        if found != ({} if result.returncode else {"got": self.data}):
            raise Finding(f"get-file from the {source} has exited with {result.returncode}, and {folder} is wrong")
        shutil.rmtree(folder)
        return result.stderr if result.returncode else None

    async def read_until(self, source: str, is_over: Callable[[], bool]) -> None:
        while not is_over():
            await self.read(source)
            await asyncio.sleep(1)

    async def failures(self, _soak: Soak) -> AsyncIterator[str]:
        for source, error in zip(self.sources, await asyncio.gather(*map(self.read, self.sources)), strict=True):
            if error is not None:
                yield f"{PATH} cannot be read from the {source}: {error}"

    async def read_past_a_failure(self) -> None:
        """Reads to a pipe, and kills the node's daemon or host once the first bytes have come."""
        soak, cluster = self.soak, self.soak.cluster
        command = ["nsenter", f"--net={cluster.hosts['node1'].path}", cluster.programs / "gnt"]
        command += shlex.split(f"backup get-file {self.name} {PATH}")
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        process = await asyncio.create_subprocess_exec(*command, env=cluster.env, **pipes)
        try:
            first = await asyncio.wait_for(process.stdout.read(1), LIMIT_S)
            if soak.random.random() < 0.5:
                await faults.restart(soak, self.node, self.node)
            else:
                await faults.power_off(soak, self.node)
                await faults.power_on(soak, self.node)
            rest, error = await asyncio.wait_for(process.communicate(), LIMIT_S)
        except TimeoutError:
            raise Finding(f"get-file has been silent for {LIMIT_S} s") from None
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()
        got = first + rest
        outcome = f"get-file has given {len(got)} bytes, and exited with {process.returncode}: {error.decode()!r}"
        soak.report.log(outcome)
        soak.report.count("single files", "cut short" if process.returncode else "outran the failure")
        if not self.data.startswith(got):
            raise Finding(f"wrong bytes: {outcome}")
        if not got or (got == self.data) != (process.returncode == 0):
            raise Finding(outcome)
