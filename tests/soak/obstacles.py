"""Conditions that hold jobs back while faults happen. Each is a context manager that gets the instance in focus."""

import asyncio
import contextlib
import json

import actions
from cluster import NODES
from deck import Table
from report import LIMIT_S, eventually

OBSTACLES = Table("obstacles")
# No new job runs on the instance in focus.
BLOCKS = "blocks"
# It suits a round in which other jobs are already running.
CASUAL = "casual"


@contextlib.asynccontextmanager
async def injected(soak, nodes, faults):
    for node in nodes:
        soak.cluster.inject(node, faults)
    yield
    for node in nodes:
        soak.cluster.inject(node, "")


def slow_copies(soak):
    """Makes each copy last as if the disk were large."""
    return injected(soak, NODES, "[read_image]\ndelay_ms = 6000\n[write_image]\ndelay_ms = 3000\n")


@OBSTACLES.entry(1, CASUAL)
def failing_calls(soak, _instance):
    calls = ["disk_create", "disk_remove", "write_image", "read_image", "mirror", "backup", "volume", "migration"]
    faults = "".join(f'[{call}]\nfail = "injected"\n' for call in soak.random.sample(calls, 2))
    return injected(soak, [soak.random.choice(NODES)], faults)


@OBSTACLES.entry(1, BLOCKS, CASUAL)
@contextlib.asynccontextmanager
async def drain(soak, _instance):
    await soak.cluster.insist("cluster queue drain")
    yield
    await soak.cluster.insist("cluster queue undrain")


@OBSTACLES.entry(2, BLOCKS, CASUAL)
@contextlib.asynccontextmanager
async def job_filter(soak, instance):
    async def remaining():
        for row in await soak.cluster.query("filter list -o uuid"):
            if (await soak.cluster.gnt(f"filter delete {row['uuid']}")).returncode:
                yield f"filter {row['uuid']} cannot be deleted"

    by_name, all_new = ["opcode", ["=", "instance_name", instance.name]], ["jobid", [">", "id", "watermark"]]
    action, predicate = soak.random.choice([("REJECT", by_name), ("PAUSE", by_name), ("PAUSE", all_new)])
    await soak.cluster.insist(f"filter add --action {action} --predicates '{json.dumps([predicate])}'")
    yield
    await eventually(remaining)
    soak.report.log("the filter is deleted")


@OBSTACLES.entry(2, BLOCKS)
@contextlib.asynccontextmanager
async def held_backup(soak, instance):
    """Holds a backup in mid-copy, and kills it at the end."""
    copying = []

    async def not_copying():
        copying.extend(job["id"] for job in await soak.jobs.active() if "back up disk" in (job["doing"] or ""))
        if not copying and not backup.done():
            yield f"the backup of {instance.name} has not begun to copy"

    async with asyncio.TaskGroup() as tasks:
        async with injected(
            soak, [(await soak.info(instance))["pnode"]], f"[read_image]\ndelay_ms = {LIMIT_S * 500}\n"
        ):
            backup = tasks.create_task(actions.back_up(soak, instance, "node1", "--incremental", keep=3))
            await eventually(not_copying)
            # If the node has not read the delay by then, the backup is merely not held.
            await asyncio.sleep(1)
        yield
        for job in copying:
            await soak.jobs.kill(job)
