"""The steps of a host's reinstallation, which deletes all its files."""

import shutil

import actions
import checks
import faults
from context import other_node
from model import volumes
from report import Finding


async def vacate(soak, node):
    """Moves or removes the disks and snapshots that only this node has, and stops some guests that depend on it."""
    snapshots = await soak.cluster.snapshots()
    for uuid, info in (await soak.cluster.instances()).items():
        instance = soak.model.instances[uuid]
        for name in [name for name in instance.snapshots if snapshots[name]["node"] == node]:
            await actions.remove_snapshot(soak, instance, name)
            yield f"{node} has snapshot {name}"
        if info["pnode"] == node and info["disk_template"] == "file":
            await soak.jobs.run(f"instance modify -t mirror -n {other_node(instance.random, node)} {instance.name}")
            yield f"{node} has the only copy of {instance.name}"
        elif node in [info["pnode"], *info["snodes"]] and info["admin_up"] and instance.random.random() < 0.6:
            await actions.stop(soak, instance)


def has_good_replicas(soak, instance, info):
    is_consistent = all(any(replica["state"] == "consistent" for replica in disk["mirrors"]) for disk in volumes(info))
    return is_consistent and not any(checks.replica_defects(soak, instance.content, info))


async def holds_last_copy(soak, node):
    return any(
        info["pnode"] == node and info["snodes"] and not has_good_replicas(soak, soak.model.instances[uuid], info)
        for uuid, info in (await soak.cluster.instances()).items()
    )


async def wipe(soak, node):
    """Wipes a host that is off, and adds it again. Its backups are on a disk that is kept."""
    cluster, token = soak.cluster, soak.cluster.dir / "token"
    await cluster.insist(f"node modify --offline yes {node}")
    soak.report.log(f"{node} is wiped")
    for folder in ("state", "storage"):
        shutil.rmtree(cluster.dir / node / folder)
    await faults.power_on(soak, node)
    token.write_text(await cluster.insist("node token create"))
    await cluster.daemon_command("noded", node, f"join --token-file {token}")
    await cluster.insist(f"node add --readd {node}")


async def trust_missing_copies(soak, node):
    """Asks for the jobs that would give up each surviving copy for the one that the wiped node had."""
    for info in (await soak.cluster.instances()).values():
        if info["snodes"] and info["pnode"] == node:
            await soak.jobs.run(f"instance modify -t file {info['name']}")
        elif node in info["snodes"] and not info["admin_up"]:
            await soak.jobs.run(f"instance {soak.random.choice(['failover -f', 'replace-disks -p'])} {info['name']}")


async def rebuild(soak):
    """Replaces the missing side of each mirror."""
    for uuid, info in (await soak.cluster.instances()).items():
        instance, sides = soak.model.instances[uuid], set()
        for index, disk in enumerate(volumes(info)):
            own = soak.cluster.volume(info["pnode"], disk["pool"], disk["uuid"])
            replicas = [soak.cluster.volume(copy["node"], disk["pool"], copy["uuid"]) for copy in disk["mirrors"]]
            if all(instance.content.defect(path, index) for path in [own, *replicas]):
                raise Finding(f"the last good copy of disk {index} of {instance.name} is destroyed")
            sides |= {"-p" if path == own else "-s" for path in [own, *replicas] if not path.exists()}
        for side in sorted(sides):
            if side == "-p":
                await actions.stop(soak, instance)
            if not await soak.jobs.run(f"instance replace-disks {side} {instance.name}") and side == "-p":
                # Nobody saw how the mirror of a running guest ended, so the operator has to vouch for the replica.
                result = await soak.cluster.gnt(f"cluster reconcile --adopt --keep {info['snodes'][0]} {instance.name}")
                soak.report.log(f"keeping the replicas of {instance.name}: {result.stdout + result.stderr!r}")
            yield f"{instance.name} needs replace-disks {side}"
