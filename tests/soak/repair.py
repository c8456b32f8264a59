"""The operator after a round, who must get back to a healthy cluster with documented commands and no overrides."""

import re

import actions
import checks
import firewall
import guards  # noqa: F401 (registers its action)
import trash
import writer
from cluster import UUID
from model import volumes
from report import Finding, eventually

INSTANCES = 4
MIRRORED_MIN = 2
# The test kills guests often enough to look like a crash loop, and its restores do lose commits.
EXPECTED_ERRORS = {"EINSTANCERESTART", "ENODESERIAL"}


async def active_jobs(soak):
    for job in await soak.jobs.active():
        yield f"a job has not ended: {job}"


async def repair_nodes(soak):
    for node in await soak.cluster.query("node list -o name,state,master_candidate"):
        name, state = node["name"], node["state"]
        if state in ("offline", "drained"):
            await soak.jobs.run(f"node modify --{state} no {name}")
        if state != "online":
            yield f"{name} is {state}"
        elif name in soak.cluster.masters and not node["master_candidate"]:
            await soak.jobs.run(f"node modify --master-candidate yes {name}")
            yield f"{name} is no master candidate"


async def repair_jobs(soak):
    for finding in (await soak.cluster.query("cluster verify"))["findings"]:
        if found := re.search(r"gnt-job repair (\d+)", finding["text"]):
            await soak.jobs.run(f"job repair {found[1]}")
            yield finding["text"]


async def adopt(soak):
    """Adopts what the nodes have. Where Muster asks for a choice, keeps the node with the highest record."""
    for difference in await soak.cluster.query("cluster reconcile"):
        soak.report.count("differences from the nodes", difference["status"])
        line = "cluster reconcile --adopt"
        copies = re.findall(r"(node\d) has (\S+\.raw)", str(difference["details"]))
        if difference["status"] == "undecided" and copies:
            node, _ = max(copies, key=lambda copy: writer.Image(soak.cluster.dir / copy[0] / "storage" / copy[1]).head)
            line += f" --keep {node}"
        if difference["object_type"] == "instance":
            line += f" {difference['object']}"
        result = await soak.cluster.gnt(line)
        yield f"{difference}; `{line}` exits with {result.returncode}: {result.stderr!r}"


async def restore_configuration(soak, file, dead=None):
    """Restores a backup of the configuration on node1. The host `dead` stays off."""
    cluster = soak.cluster
    masters = [master for node, master in cluster.masters.items() if node != dead]
    for master in masters:
        await cluster.control(f"kill {master}")
    soak.possible_orphans |= cluster.stored_uuids()
    await cluster.daemon_command("masterd", "node1", f"--restore {file}")
    await cluster.daemon_command("masterd", "node1", "--accept-loss")
    for master in masters:
        await cluster.control(f"start {master}")


async def repair_instances(soak):
    for uuid, info in (await soak.cluster.instances()).items():
        instance = soak.model.instances[uuid]
        replicas = [replica for disk in volumes(info) for replica in disk["mirrors"]]
        if info["status"] != "running":
            await actions.start(soak, instance)
            yield f"{instance.name} is {info['status']}"
        elif any((replica["state"], replica["mirror"]) != ("consistent", "in sync") for replica in replicas):
            # After a crash, the master's own resync would wait for a minute.
            result = await soak.cluster.gnt(f"instance sync-mirrors --wait {instance.name}")
            soak.report.log(f"sync-mirrors {instance.name}: exit {result.returncode} {result.stderr!r}")
            yield f"{instance.name} is not in sync: {replicas}"
        elif soak.has_write_guards() and not all(replica["write_guard"] for replica in replicas):
            yield f"{instance.name} lacks a write guard: {replicas}"


async def repopulate(soak):
    """Keeps the number of instances, and enough mirrored ones for the rounds that need them."""
    listed = await soak.cluster.instances()
    unmirrored = [instance for uuid, instance in soak.model.instances.items() if not listed[uuid]["snodes"]]
    lacking = MIRRORED_MIN - (len(listed) - len(unmirrored))
    if damaged := [instance for instance in soak.model.instances.values() if instance.content.waiver.is_given]:
        await actions.remove(soak, damaged[0])
    elif len(listed) > INSTANCES:
        await actions.remove(soak, soak.random.choice(list(soak.model.instances.values())))
    elif len(listed) < INSTANCES:
        for count in range(INSTANCES - len(listed)):
            await actions.create(soak, template="mirror" if count < lacking else None)
    elif lacking > 0:
        await actions.convert(soak, unmirrored[0], listed[unmirrored[0].uuid])
    else:
        return
    yield f"there are {len(listed)} instances, {len(unmirrored)} of them without mirrors"


async def verify(soak):
    for finding in (await soak.cluster.query("cluster verify"))["findings"]:
        named = set(UUID.findall(finding["text"]))
        if finding["code"] == "ENODEORPHAN":
            is_expected = named and named <= soak.possible_orphans
        else:
            is_expected = not finding["error"] or finding["code"] in EXPECTED_ERRORS
        if not is_expected:
            yield f"verify reports {finding}"


async def complete(soak, *steps):
    """Repeats the steps until none has anything left to do."""

    async def problems():
        for step in steps:
            async for problem in step(soak):
                soak.report.log(f"waiting: {problem}")
                yield problem

    await eventually(problems)


async def await_writes(soak):
    soak.processes.poll()
    before = {instance: instance.content.last for instance in soak.model.instances.values()}

    async def silent():
        for instance, last in before.items():
            if instance.content.last == last:
                yield f"{instance.name} writes nothing after record {last}"

    await eventually(silent)


async def check_daemons(soak):
    if down := re.findall(r"(\w+)\t-\tdown", await soak.cluster.control("status")):
        raise Finding(f"daemons died unasked: {down}")
    for log in soak.cluster.dir.glob("*/log"):
        if panic := re.search(r"panicked at.*\n.*", log.read_text(errors="replace")):
            raise Finding(f"{log.parent.name} {panic[0]}")


async def settle(soak):
    """Checks the data as the round has left it, repairs the cluster, and checks again."""
    await check_daemons(soak)
    await complete(soak, repair_nodes, active_jobs)
    await complete(soak, repair_jobs)
    await checks.check(soak, checks.instance_defects, checks.snapshot_defects, checks.backup_defects)
    await complete(soak, repopulate, trash.purge_writes)
    await complete(soak, repair_nodes, repair_instances, verify, active_jobs)
    await await_writes(soak)
    await checks.check(soak, checks.instance_defects, checks.event_defects, firewall.defects)
    for instance in soak.model.instances.values():
        instance.may_boot = False
