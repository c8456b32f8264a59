"""The moments at which a replica can lack writes without the master's knowledge. Each ends with a failover from the dead primary.

Each gets a mirrored instance and the master's description of it, and restarts what it has stopped.
"""

import asyncio

import actions
import faults
import obstacles
import reinstall
import repair
from deck import Table

WINDOWS = Table("windows")
# A primary without a write guard has given up its replica by then, and has written without it.
STALL_S = 8


async def fail_over_and_return(soak, node):
    await faults.fail_over_from(soak, node)
    await faults.power_on(soak, node)


def failing_starts(soak, info):
    return obstacles.injected(soak, info["snodes"], '[guest_start]\nfail = "injected"\n')


@WINDOWS.entry(1)
async def isolated_primary(soak, _instance, info):
    node = info["pnode"]
    soak.cluster.hosts[node].unplug()
    await asyncio.sleep(STALL_S)
    await faults.power_off(soak, node)
    await fail_over_and_return(soak, node)


@WINDOWS.entry(1)
async def unreported_hang(soak, _instance, info):
    """The secondary hangs and recovers while there is no master."""
    node, masters = info["pnode"], soak.cluster.masters
    for master in masters.values():
        await soak.cluster.control(f"kill {master}")
    with faults.hung(soak, faults.replica_servers(soak, info)):
        await asyncio.sleep(STALL_S)
    await soak.pause(0, 1)
    await faults.power_off(soak, node)
    for master in [master for host, master in masters.items() if host != node]:
        await soak.cluster.control(f"start {master}")
    await fail_over_and_return(soak, node)


@WINDOWS.entry(1)
async def undone_failover(soak, instance, info):
    """The undo of a failed job restarts the guest without its mirrors."""
    async with failing_starts(soak, info):
        await actions.failover(soak, instance, info)
    await soak.pause(0, 1.5)
    await faults.power_off(soak, info["pnode"])
    await fail_over_and_return(soak, info["pnode"])


@WINDOWS.entry(1)
async def retried_failover(soak, instance, info):
    """A failover from a primary that is only isolated fails, and the primary is online for a moment before the next one."""
    node = info["pnode"]
    soak.cluster.hosts[node].unplug()
    await soak.cluster.insist(f"node modify --offline yes {node}")
    async with failing_starts(soak, info):
        await soak.jobs.run(f"instance failover -f --fenced {instance.name}", faults.PATIENCE_S)
    soak.cluster.hosts[node].plug()
    await soak.cluster.insist(f"node modify --offline no {node}")
    await soak.pause(0, 1)
    await faults.power_off(soak, node)
    await fail_over_and_return(soak, node)


@WINDOWS.entry(1)
async def restored_configuration(soak, instance, info):
    """The guest is started after a backup of the configuration, and loses its replica. The backup is restored without its host."""
    node, file = info["pnode"], soak.cluster.dir / "configuration"
    await actions.stop(soak, instance)
    await soak.cluster.insist(f"cluster backup -f {file}")
    await actions.start(soak, instance)
    with faults.hung(soak, faults.replica_servers(soak, info)):
        await asyncio.sleep(STALL_S)
        await faults.power_off(soak, node)
    await repair.restore_configuration(soak, file, dead=node)
    await fail_over_and_return(soak, node)
    await repair.complete(soak, repair.repair_nodes)
    await repair.complete(soak, repair.adopt)
    await repair.complete(soak, reinstall.rebuild)
    await soak.cluster.insist("cluster watcher continue")
