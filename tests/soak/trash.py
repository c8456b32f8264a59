"""Mistakes that users take back from the trash. A restore is repeated until faults allow it, because its data must not be lost."""

import asyncio

import actions
from actions import ACTIONS
from report import Finding

ATTEMPTS_MAX = 8


async def entries(soak):
    return [] if soak.is_upgrading else await soak.cluster.query("trash list -o id,instance,kind,job,node")


async def restore(soak, job, kind):
    """Restores the entry that a job has made, and returns whether it is back."""
    made = [entry for entry in await entries(soak) if (entry["job"], entry["kind"]) == (job["id"], kind)]
    # The nodes free their trash if the file system of the test is nearly full.
    if not made and not soak.is_upgrading and not await soak.cluster.query("cluster audit --action FreeTrash"):
        raise Finding(f"job {job['id']} has left no {kind} in the trash")
    for _ in range(ATTEMPTS_MAX if made else 0):
        if await soak.jobs.run(f"trash restore -f {made[0]['id']}"):
            return True
        await asyncio.sleep(2)
    return False


@ACTIONS.entry(3)
async def undo_removal(soak, instance, _info):
    """Removes an instance, which must come back with its UUID, its snapshots and every acknowledged write."""
    instance.may_boot = True
    for name in list(instance.snapshots):
        # One on another node would come back by a job of its own, which a fault may fail.
        if (await soak.cluster.snapshots())[name]["node"] != (await soak.info(instance))["pnode"]:
            return
    if not (job := await soak.jobs.commit(f"instance remove -f --shutdown-timeout 0 {instance.name}")):
        return
    if await restore(soak, job, "instance"):
        await actions.start(soak, instance)
    else:
        del soak.model.instances[instance.uuid]


@ACTIONS.entry(1)
async def undo_rollback(soak, instance, info):
    """Rolls an instance back, and then takes the later writes back from the trash."""
    if not instance.snapshots:
        await actions.snapshot(soak, instance, info)
    if not instance.snapshots or not await actions.stop(soak, instance):
        return
    name = instance.random.choice(list(instance.snapshots))
    if job := await soak.jobs.commit(f"instance snapshot rollback -f {instance.name} {name}"):
        soak.processes.poll()
        if not await restore(soak, job, "content"):
            instance.rewind(instance.snapshots[name])


async def purge_writes(soak):
    """Decides against the copies that failovers have left. The checks have shown that they hold no acknowledged write."""
    for entry in await entries(soak):
        if entry["kind"] == "writes":
            await soak.jobs.run(f"trash purge -f {entry['id']}")
            yield f"the trash has writes of {entry['instance']} on {entry['node']}"
