"""Approvals under faults. A job that waits for one changes nothing, whichever daemon dies meanwhile."""

import actions
from actions import ACTIONS
from jobs import ENDED
from report import Finding, eventually

GROUP = "approvers"


async def awaited(soak, job):
    """Returns the approval that a job waits for, or None if it has ended."""
    info = {}

    async def undecided():
        info.update(await soak.cluster.query(f"job info {job}"))
        if not info["approval"] and info["status"] not in ENDED:
            yield f"job {job} has neither asked nor ended: {info['doing'] or info['blocked']}"

    await eventually(undecided)
    return info["approval"]


async def decide(soak, job, verb):
    """Decides until the job has ended, since a decision can be lost with the master."""
    while approval := await awaited(soak, job):
        effects = f"--effects {approval['digest']}" if verb == "approve" else ""
        await soak.cluster.gnt(f"job {verb} {effects} --reason soak {job}", GROUP)
        await soak.pause(0.5, 1)
    return await soak.jobs.wait(job)


@ACTIONS.entry(2)
async def ask_first(soak, instance, info):
    """Has a guard ask for an approval of the loss of a snapshot, which is then rejected or approved."""
    if not instance.snapshots:
        await actions.snapshot(soak, instance, info)
    if soak.is_upgrading or not instance.snapshots:
        return
    name, verb = instance.random.choice(list(instance.snapshots)), instance.random.choice(["approve", "reject"])
    await soak.cluster.insist(f"hooks mode {instance.uuid} approve={GROUP}")
    soak.cluster.set_guard(instance.uuid, f'! grep -q {instance.uuid} "$GANETI_OPERATION_PATH"')
    try:
        if not (job := await soak.jobs.submit(f"instance snapshot remove {instance.name} {name}", "remover")):
            return
        has_asked = await awaited(soak, job)
        if (await decide(soak, job, verb))["committed"]:
            if verb == "reject" or not has_asked:
                raise Finding(f"job {job} has removed the snapshot {name} without an approval")
            del instance.snapshots[name]
    finally:
        soak.cluster.set_guard(instance.uuid, None)
        await soak.cluster.insist(f"hooks mode {instance.uuid} enforce")
