"""Failures. Each gets the master's description of the instance in focus, and restarts what it has stopped."""

import asyncio
import contextlib
import signal

import checks
from cluster import FALLIBLE
from deck import Table
from model import volumes
from processes import Guest, Process, ReplicaServer
from report import Finding, eventually

FAULTS = Table("faults")
# How long the operator waits for a job during an outage. It may wait for one that needs the dead host.
PATIENCE_S = 20
# Enough for an automatic recovery, unless the machine is slow.
RECOVERY_S = 25


def nearby(soak, info):
    return soak.random.choice([info["pnode"], *info["snodes"]])


def fallible(soak, node):
    return node if node in FALLIBLE else soak.random.choice(FALLIBLE)


def recovers(info):
    return info["parameters"]["be"]["on_failure"]["value"] == "recover"


async def restart(soak, node, daemon):
    async with soak.host_locks[node]:
        await soak.cluster.control(f"kill {daemon}")
        await soak.pause(0, 3)
        await soak.cluster.control(f"start {daemon}")


async def power_off(soak, node):
    async def survivors():
        for process in soak.processes.find(Process, node):
            soak.processes.kill(process)
        if soak.cluster.hosts[node].signal_all(signal.SIGKILL):
            yield f"{node} still has processes"

    soak.report.log(f"{node} loses power")
    soak.cluster.hosts[node].halt()
    await eventually(survivors)


async def power_on(soak, node):
    soak.cluster.hosts[node].plug()
    await soak.cluster.control(f"start {node}")
    if master := soak.cluster.masters.get(node):
        await soak.cluster.control(f"start {master}")


async def fail_over(soak, instance, info):
    """Fails an instance over from a dead host. It must be refused or lose nothing, or warn if there are no write guards."""
    waiver, instance.may_boot = instance.content.waiver, True
    will_lose = not soak.has_write_guards() and any(checks.replica_defects(soak, instance.content, info))
    if will_lose:
        waiver.is_given = True
    job = await soak.jobs.commit(f"instance failover -f --fenced --shutdown-timeout 0 {info['name']}", PATIENCE_S)
    if not job:
        soak.report.count("failovers from a dead host", "refused")
        waiver.is_given &= not will_lose
    elif not will_lose:
        soak.report.count("failovers from a dead host", "done")
    # A master of the previous release does not warn.
    elif soak.is_upgrading or "writes may be missing" in str(job["log"]):
        soak.report.count("failovers from a dead host", "lost writes without a write guard")
    else:
        raise Finding(f"the failover of {instance.name} has lost writes without a warning")


async def fail_over_from(soak, node):
    """Follows the manual for a dead host."""
    if any(info["pnode"] == node and recovers(info) for info in (await soak.cluster.instances()).values()):
        await asyncio.sleep(RECOVERY_S)
    # An obstacle may keep the job from running.
    if not await soak.jobs.run(f"node modify --offline yes {node}", PATIENCE_S):
        soak.report.count("failovers from a dead host", "node not marked offline")
        return
    for uuid, info in (await soak.cluster.instances()).items():
        instance = soak.model.instances.get(uuid)
        if instance and info["pnode"] == node and info["disk_template"] != "file":
            await fail_over(soak, instance, info)


def replica_servers(soak, info):
    replicas = {replica["uuid"] for disk in volumes(info) for replica in disk["mirrors"]}
    servers = soak.processes.find(ReplicaServer)
    return [server for server in servers if server.uuid in replicas] or servers[:1]


@contextlib.contextmanager
def hung(soak, processes):
    for process in processes:
        soak.report.log(f"{soak.processes.describe(process)} hangs")
        process.signal(signal.SIGSTOP)
    yield
    for process in set(processes) & set(soak.processes.find(Process)):
        soak.report.log(f"{soak.processes.describe(process)} continues")
        process.signal(signal.SIGCONT)


@FAULTS.entry(2)
async def kill_noded(soak, info):
    node = nearby(soak, info)
    await restart(soak, node, node)


@FAULTS.entry(2)
async def kill_master(soak, _info):
    node = await soak.cluster.insist("cluster getmaster")
    await restart(soak, node, soak.cluster.masters[node])


@FAULTS.entry(2)
async def kill_job(soak, _info):
    for _ in range(10):
        if running := [job["id"] for job in await soak.jobs.active() if job["status"] == "running"]:
            return await soak.jobs.kill(soak.random.choice(running))
        await asyncio.sleep(0.5)


@FAULTS.entry(1)
async def kill_guest(soak, info):
    for guest in soak.processes.find(Guest, uuid=info["uuid"])[-1:]:
        soak.processes.kill(guest)


@FAULTS.entry(2)
async def kill_replica_server(soak, info):
    for server in replica_servers(soak, info):
        soak.processes.kill(server)


@FAULTS.entry(1)
async def hang_replica_server(soak, info):
    with hung(soak, replica_servers(soak, info)):
        await soak.pause(3, 9)


@FAULTS.entry(1)
async def unplug_host(soak, info):
    node = fallible(soak, nearby(soak, info))
    async with soak.outage, soak.host_locks[node]:
        for uuid, other in (await soak.cluster.instances()).items():
            if recovers(other) and uuid in soak.model.instances:
                soak.model.instances[uuid].may_boot = True
        soak.report.log(f"{node} is unplugged")
        soak.cluster.hosts[node].unplug()
        await soak.pause(3, RECOVERY_S if recovers(info) else 10)
        soak.cluster.hosts[node].plug()
        soak.report.log(f"{node} is plugged in")


@FAULTS.entry(2)
async def kill_host(soak, info):
    node = fallible(soak, nearby(soak, info))
    async with soak.outage, soak.host_locks[node]:
        await power_off(soak, node)
        await (fail_over_from(soak, node) if soak.random.random() < 0.7 else soak.pause(0, 5))
        await power_on(soak, node)
