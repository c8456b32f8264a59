"""Compares disks, consistent replicas, snapshots and backups with the model. The files are read without Muster."""

import string
from pathlib import Path

from cluster import execute
from model import volumes
from report import eventually

# How long the master's records may lag behind a mirror, or a file behind its pruning. Seconds are normal.
LAG_S = 60


def disk_defects(soak, content, info):
    if len(volumes(info)) != content.volumes:
        yield f"{info['name']} has {len(volumes(info))} volumes instead of {content.volumes}"
    for index, disk in enumerate(volumes(info)):
        soak.report.count("images compared", "disks")
        if defect := content.defect(soak.cluster.volume(info["pnode"], disk["pool"], disk["uuid"]), index):
            yield f"disk {index} of {info['name']} on {info['pnode']} {defect}"


def replica_defects(soak, content, info):
    for index, disk in enumerate(volumes(info)):
        for replica in disk["mirrors"]:
            if replica["state"] == "consistent":
                soak.report.count("images compared", "replicas")
                if defect := content.defect(soak.cluster.volume(replica["node"], disk["pool"], replica["uuid"]), index):
                    yield f"the consistent replica of disk {index} of {info['name']} on {replica['node']} {defect}"


async def instance_defects(soak):
    listed = await soak.cluster.instances()
    for uuid in listed.keys() ^ soak.model.instances.keys():
        yield f"instance {uuid} is only in the {'configuration' if uuid in listed else 'model'}"
    for uuid in listed.keys() & soak.model.instances.keys():
        content, info = soak.model.instances[uuid].content, listed[uuid]
        for defect in [*disk_defects(soak, content, info), *replica_defects(soak, content, info)]:
            yield defect


async def snapshot_defects(soak):
    listed = await soak.cluster.snapshots()
    for instance in soak.model.instances.values():
        for name, content in instance.snapshots.items():
            row = listed.pop(name, None)
            if not row or len(row["volumes"]) != content.volumes:
                yield f"snapshot {name} of {instance.name} is listed as {row}"
                continue
            for index, volume in enumerate(row["volumes"]):
                soak.report.count("images compared", "snapshots")
                pool, file = volume.split("/")
                if defect := content.defect(soak.cluster.volume(row["node"], pool, Path(file).stem), index):
                    yield f"disk {index} of snapshot {name} of {instance.name} {defect}"
    for name in listed:
        yield f"snapshot {name} is listed, but was removed or never committed"


async def backup_defect(soak, content, row, index):
    soak.report.count("images compared", "backups")
    folder, disk = Path(row["path"]), "sd" + string.ascii_lowercase[index]
    if not row["generation"]:
        return content.defect(folder / f"{disk}.raw", index)
    image, raw = folder / f"{row['prefix']}.{disk}.qcow2", soak.cluster.dir / "generation.raw"
    result = await execute("qemu-img", "convert", "-U", "-f", "qcow2", "-O", "raw", image, raw)
    return f"is unreadable: {result.stderr}" if result.returncode else content.defect(raw, index)


async def backup_defects(soak):
    listed = await soak.cluster.backups()
    for uuid, backup in soak.model.backups.items():
        title = f"backup {uuid} of {backup.name} (tag {backup.content.tag}) on {backup.node}"
        if uuid in listed:
            for index in range(backup.content.volumes):
                if defect := await backup_defect(soak, backup.content, listed[uuid], index):
                    yield f"disk {index} of {title} {defect}"
        elif not backup.is_expired:
            yield f"{title} is gone, although its retention keeps it"


async def event_defects(soak):
    """Replays the event log, which must lead to the present guests and open problems."""
    guests, problems, ended = {}, set(), set()
    for event in await soak.cluster.query("cluster events --after 0"):
        if guest := event.get("guest"):
            if guests.pop(guest["uuid"], (None, None)) != (guest["previous_node"], guest["previous_status"]):
                yield f"an event of a guest is missing or repeated before {event}"
            if guest["status"]:
                guests[guest["uuid"]] = guest["node"], guest["status"]
        elif event["type"] in ("problem_opened", "problem_closed"):
            if (event["problem"]["id"] in problems) == (event["type"] == "problem_opened"):
                yield f"an event of a problem is missing or repeated before {event}"
            problems ^= {event["problem"]["id"]}
        elif event["type"] == "job_ended":
            if event["job"]["id"] in ended:
                yield f"a job has ended twice: {event}"
            ended.add(event["job"]["id"])
    listed = {uuid: (info["pnode"], info["status"]) for uuid, info in (await soak.cluster.instances()).items()}
    if guests != listed:
        yield f"the events lead to the guests {guests} instead of {listed}"
    if problems != {it["id"] for it in (await soak.cluster.query("cluster status"))["problems"] if it["id"]}:
        yield f"the events lead to the problems {problems}, but the status has others"


async def check(soak, *kinds):
    async def defects():
        for kind in kinds:
            async for defect in kind(soak):
                soak.report.log(f"suspect: {defect}")
                yield defect

    await eventually(defects, LAG_S)
