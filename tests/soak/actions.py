"""What users do to an instance. Any job may be refused or fail, so the model changes only after a commit.

To add an action, write a function with `@ACTIONS.entry`. It gets the instance, on which no other action runs, and the
master's description of it. Set `may_boot` before a job that may stop the guest.
"""

import firewall
import tpm
import writer
from cluster import FALLIBLE, PROJECTS
from context import other_node
from deck import Table
from model import Backup, Content, Instance
from report import Finding

ACTIONS = Table("actions")
# It copies a running guest's disks.
COPIES = "copies"
# It deletes one copy of a disk, or switches to the other.
TRUSTS_A_COPY = "trusts a copy"
# The nodes can tell a restored configuration what it has done.
ADOPTABLE = "adoptable"

BACKUP_NODES = ["node1", "node1", "node2"]
SNAPSHOTS_MAX = 2
DISK_MIB_MAX = 6


def placement(random, template=None):
    template, primary = template or random.choice(["mirror", "mirror", "file", "sharedfile"]), random.choice(FALLIBLE)
    return f"-t {template} -n {primary}" + (f":{other_node(random, primary)}" if template == "mirror" else "")


async def register(soak, name, content):
    """Adds a new instance to the model, and starts it."""
    uuid = (await soak.cluster.query(f"instance info {name}"))["uuid"]
    instance = soak.model.instances[uuid] = Instance(name, uuid, content, soak.stream(next(soak.numbers)))
    soak.report.log(f"{name} is {uuid}, with {content}")
    await soak.jobs.run(f"instance start {name}")
    return instance


def hardware(tag):
    """Returns the options that give a guest the machine for the writer with this tag."""
    # The BIOS needs ten times the CPU time for a write to a virtio disk.
    options = f"-H machine_version={'q35' if tag % 4 == 1 else 'pc,disk_type=ide'} -m 16"
    options += " --net 0:network=lan,ip=pool" if tag % 3 == 1 else " --no-nics"
    options += " -H tpm=true,accel=tcg" if tpm.is_used(tag) else ""
    return options + (" -B memory_ceiling=1G,vcpus_ceiling=2 -H balloon=true" if tag % 3 == 0 else "")


async def create(soak, name=None, template=None):
    tag = next(soak.tags)
    name, random = name or f"vm{tag}", soak.stream(f"tag {tag}")
    disks = 1 if tag % 4 == 1 else random.choice([1, 1, 2])
    soak.cluster.define_os(f"writer{tag}", writer.installation(tag, disks))
    options = f"{placement(random, template)} {hardware(tag)} -o writer{tag}"
    options += "".join(f" --disk {index}:size={writer.DISK_MIB}M" for index in range(disks))
    if await soak.jobs.run(f"instance add {options} --no-start {name}"):
        return await register(soak, name, Content(tag, disks, (writer.DISK_MIB,) * disks))
    return None


async def remove(soak, instance):
    instance.may_boot = True
    if is_removed := await soak.jobs.run(f"instance remove -f --shutdown-timeout 0 {instance.name}"):
        del soak.model.instances[instance.uuid]
    return is_removed


async def stop(soak, instance):
    instance.may_boot = True
    return await soak.jobs.run(f"instance shutdown --timeout 0 {instance.name}")


async def start(soak, instance):
    return await soak.jobs.run(f"instance start {instance.name}")


async def back_up(soak, instance, node, flags, keep=None):
    """Makes a generation or, without `keep`, a plain export, and returns its UUID."""
    new = Backup(instance.name, node, keep is not None, instance.content)
    before = await soak.cluster.backups()
    if not await soak.jobs.run(f"backup export -n {node} {flags}{f' --keep {keep}' if keep else ''} {new.name}"):
        return None
    listed = await soak.cluster.backups()
    added = [
        uuid for uuid in listed.keys() - before.keys() - soak.model.backups.keys() if listed[uuid]["export"] == new.name
    ]
    if not added:
        raise Finding(f"the backup of {new.name} has succeeded, but is not listed")
    uuid = max(added, key=lambda uuid: listed[uuid]["prefix"] or "")
    soak.model.add_backup(uuid, new, keep)
    return uuid


@ACTIONS.entry(2, ADOPTABLE, TRUSTS_A_COPY)
async def power(soak, instance, info):
    await (stop if info["status"] == "running" else start)(soak, instance)


@ACTIONS.entry(1, ADOPTABLE)
async def reboot(soak, instance, _info):
    instance.may_boot = True
    await soak.jobs.run(f"instance reboot -t full --shutdown-timeout 0 {instance.name}")


def target(instance, info):
    return "" if info["snodes"] else f"-n {other_node(instance.random, info['pnode'])}"


@ACTIONS.entry(3, ADOPTABLE, COPIES)
async def migrate(soak, instance, info):
    verb = "move --live" if info["disk_template"] == "file" else "migrate"
    await soak.jobs.run(f"instance {verb} -f {target(instance, info)} {instance.name}")


@ACTIONS.entry(2, ADOPTABLE, TRUSTS_A_COPY)
async def failover(soak, instance, info):
    instance.may_boot = True
    verb = "move" if info["disk_template"] == "file" else "failover"
    await soak.jobs.run(f"instance {verb} -f --shutdown-timeout 0 {target(instance, info)} {instance.name}")


@ACTIONS.entry(3, ADOPTABLE, COPIES, TRUSTS_A_COPY)
async def convert(soak, instance, info):
    mirror = f"mirror -n {other_node(instance.random, info['pnode'])}"
    template = instance.random.choice(["file", "file", "sharedfile"]) if info["snodes"] else mirror
    await soak.jobs.run(f"instance modify -t {template} {instance.name}")


@ACTIONS.entry(2, ADOPTABLE, COPIES, TRUSTS_A_COPY)
async def replace_disks(soak, instance, info):
    if not info["snodes"]:
        return await convert(soak, instance, info)
    side = instance.random.choice(["-s", "-p", f"-n {other_node(instance.random, info['pnode'], *info['snodes'])}"])
    if side == "-p":
        await stop(soak, instance)
    await soak.jobs.run(f"instance replace-disks {side} {instance.name}")


@ACTIONS.entry(1, ADOPTABLE)
async def grow(soak, instance, _info):
    sizes = list(instance.content.sizes_mib)
    index = instance.random.randrange(len(sizes))
    sizes[index] += 1
    line = f"instance grow-disk --absolute {instance.name} {index} {sizes[index]}M"
    if sizes[index] <= DISK_MIB_MAX and await soak.jobs.run(line):
        instance.resize(sizes)


@ACTIONS.entry(1)
async def trim(soak, instance, _info):
    """The writers have no agent, so a trim must end before it has given up a replica."""
    if await soak.jobs.run(f"instance trim {instance.name}"):
        raise Finding(f"a trim of {instance.name} has committed without a guest agent")


@ACTIONS.entry(2, COPIES)
async def describe(soak, instance, info):
    """Moves an instance and grows a disk, in one workflow that may not restart it."""
    sizes = list(instance.content.sizes_mib)
    sizes[0] = min(sizes[0] + 1, DISK_MIB_MAX)
    node, disks = other_node(instance.random, info["pnode"]), [{"size": f"{size}M"} for size in sizes]
    steps = await soak.jobs.apply({"name": instance.name, "node": node, "disks": disks})
    if any("GROW_DISK" in step for step in steps):
        instance.resize(sizes)


@ACTIONS.entry(1)
async def spare_disk(soak, instance, _info):
    """Adds a disk that the guest does not write, or removes it. No OS releases it, so that needs a shutdown."""
    sizes = instance.content.sizes_mib
    if len(sizes) == instance.content.written_disks:
        if await soak.jobs.run(f"instance modify --disk add:size=1M {instance.name}"):
            instance.resize([*sizes, 1])
    elif await stop(soak, instance) and await soak.jobs.run(f"instance modify --disk remove {instance.name}"):
        instance.resize(sizes[:-1])


@ACTIONS.entry(2, COPIES)
async def snapshot(soak, instance, _info):
    name, content = f"snap{next(soak.numbers)}", instance.content
    if await soak.jobs.run(f"instance snapshot create {instance.name} {name}"):
        instance.snapshots[name] = content
    if len(instance.snapshots) > SNAPSHOTS_MAX:
        await remove_snapshot(soak, instance, instance.random.choice(list(instance.snapshots)))


async def remove_snapshot(soak, instance, name):
    if await soak.jobs.run(f"instance snapshot remove {instance.name} {name}"):
        del instance.snapshots[name]


@ACTIONS.entry(1)
async def rollback(soak, instance, info):
    if not instance.snapshots:
        await snapshot(soak, instance, info)
    if instance.snapshots and await stop(soak, instance):
        name = instance.random.choice(list(instance.snapshots))
        if await soak.jobs.run(f"instance snapshot rollback -f {instance.name} {name}"):
            soak.processes.poll()
            instance.rewind(instance.snapshots[name])


@ACTIONS.entry(4, ADOPTABLE, COPIES)
async def backup(soak, instance, _info):
    flags = instance.random.choice(["--incremental"] * 3 + ["--noshutdown"])
    await back_up(soak, instance, instance.random.choice(BACKUP_NODES), flags, instance.random.randint(1, 3))


@ACTIONS.entry(1, COPIES)
async def export(soak, instance, _info):
    flags = instance.random.choice(["--noshutdown", "--shutdown-timeout 0"])
    instance.may_boot |= flags != "--noshutdown"
    await back_up(soak, instance, instance.random.choice(BACKUP_NODES), flags)


@ACTIONS.entry(1)
async def reimport(soak, instance, _info):
    """Replaces an instance with one that is restored from its backup."""
    uuid = await back_up(soak, instance, "node1", "--incremental", keep=3)
    if uuid and await remove(soak, instance):
        source = f"--src-node node1 --src-dir {uuid}"
        if await soak.jobs.run(f"backup import {placement(instance.random)} {source} --no-start {instance.name}"):
            await register(soak, instance.name, soak.model.backups[uuid].content)


async def open_vault(soak):
    """Returns the directory of the remote. A restored configuration may lack the remote, or only read it."""
    vault, modes = soak.cluster.dir / "vault", await soak.cluster.query("backup remote list -o mode")
    if not modes:
        await soak.jobs.run(f"backup remote add -n node1 --new-key {vault}.key vault {vault}")
    elif modes[0]["mode"] == "read-only":
        await soak.jobs.run("backup remote take-over -f vault")
    return vault


@ACTIONS.entry(1)
async def promote_standby(soak, instance, _info):
    """Has a second site follow two uploads and promote the result. Its node daemon dies during the second update."""
    vault, second = await open_vault(soak), soak.second_site

    async def upload():
        uuid = await back_up(soak, instance, instance.random.choice(BACKUP_NODES), "--incremental", keep=3)
        return uuid and await soak.jobs.run(f"backup upload --remote vault --id {uuid} {instance.name}")

    async with second.lock:
        if await upload() and await second.follow(vault) and await second.update(instance.name, instance.uuid):
            await upload()
            await second.update(instance.name, instance.uuid, kill_after_s=instance.random.uniform(0, 3))
            await second.promote(instance.name, {uuid: it.content for uuid, it in soak.model.backups.items()})


@ACTIONS.entry(1)
async def restore_from_remote(soak, instance, _info):
    """Uploads a backup, and restores it in place."""
    await open_vault(soak)
    uuid = await back_up(soak, instance, instance.random.choice(BACKUP_NODES), "--incremental", keep=3)
    which = f"--remote vault --id {uuid} {instance.name}"
    is_ready = uuid and await soak.jobs.run(f"backup upload {which}") and await stop(soak, instance)
    if is_ready and await soak.jobs.run(f"backup restore -f {which}"):
        soak.processes.poll()
        instance.rewind(soak.model.backups[uuid].content)
    await soak.jobs.run(f"backup remote {instance.random.choice(['check', 'prune'])} vault")


@ACTIONS.entry(1)
async def restore_elsewhere(soak, instance, info):
    """Restores onto other nodes, and leaves the choice of the backup to the master. It must take the newest."""
    primary = other_node(instance.random, info["pnode"])
    nodes = primary + (f":{other_node(instance.random, primary)}" if info["snodes"] else "")
    uuid = await back_up(soak, instance, instance.random.choice(BACKUP_NODES), "--incremental", keep=3)
    if uuid and await stop(soak, instance) and await soak.jobs.run(f"backup restore -f -n {nodes} {instance.name}"):
        soak.processes.poll()
        instance.rewind(soak.model.backups[uuid].content)


@ACTIONS.entry(2, COPIES)
async def clone(soak, instance, _info):
    """Replaces an instance with a clone of it or of a snapshot, which must not depend on either."""
    random, name = instance.random, f"clone{next(soak.numbers)}"
    saved = random.choice([None, None, *instance.snapshots])
    content = instance.snapshots.get(saved, instance.content)
    flags = random.choice(["", placement(random)]) + (f" --snapshot {saved}" if saved else "")
    if await soak.jobs.run(f"instance clone {flags} --keep-tpm --no-start {instance.name} {name}"):
        await register(soak, name, content)
        await remove(soak, instance)


@ACTIONS.entry(1)
async def capture(soak, instance, _info):
    """Makes an image during a temporary shutdown. An instance with one volume is then replaced by one from the image."""
    image, content = f"image{next(soak.numbers)}", instance.content
    instance.may_boot = True
    steps = await soak.jobs.apply({"capture": {"instance": instance.name, "name": image}})
    if not any("OS_CAPTURE" in step for step in steps):
        return
    if content.volumes == 1:
        name = f"from-{image}"
        options = f"{placement(instance.random)} {hardware(content.tag)} -o {image} -s {content.sizes_mib[0]}M"
        if await soak.jobs.run(f"instance add {options} --no-start {name}"):
            await register(soak, name, content)
            await remove(soak, instance)
    await soak.jobs.run(f"os remove -f {image}")


@ACTIONS.entry(1, COPIES)
async def slow_backup(soak, instance, _info):
    """Makes a full backup that lasts long enough for faults to interrupt it, so that it must resume."""
    await back_up(soak, instance, instance.random.choice(BACKUP_NODES), "--noshutdown --bwlimit 1M")


@ACTIONS.entry(1)
async def reuse_name(soak, instance, _info):
    """Gives the name of an instance with a backup to a new one, whose retention must spare that backup."""
    name, new_name = instance.name, f"old{next(soak.numbers)}"
    await back_up(soak, instance, "node1", "--incremental", keep=2)
    if instance.random.random() < 0.5:
        is_free = await remove(soak, instance)
    elif is_free := await stop(soak, instance) and await soak.jobs.run(f"instance rename {name} {new_name}"):
        instance.name = new_name
    if is_free and (namesake := await create(soak, name)):
        await back_up(soak, namesake, "node1", "--incremental", keep=1)


@ACTIONS.entry(1)
async def evacuate(soak, instance, info):
    """Starts jobs for all instances of a node, which race with the actions on them."""
    side = instance.random.choice(["-p --copy-disks", "-s"])
    await soak.jobs.run(f"node evacuate -f {side} --ignore-unmovable {info['pnode']}")


@ACTIONS.entry(2)
async def change_project(soak, instance, _info):
    """Gives an instance to a team, which protects it. No removal may succeed, whatever happens to the master."""
    owner, other = instance.random.sample(PROJECTS, 2)
    if not await soak.jobs.run(f"instance modify --project {owner} {instance.name}"):
        return
    removal = f"instance remove -f --shutdown-timeout 0 {instance.name}"
    if await soak.jobs.run(removal, team=other):
        raise Finding(f"team {other} has removed {instance.name} of team {owner}")
    if await soak.jobs.run(f"instance modify -B protected=true {instance.name}", team=owner):
        if await soak.jobs.run(removal, team=owner):
            raise Finding(f"the protected instance {instance.name} was removed")
        await soak.jobs.run(f"instance modify -B protected=false {instance.name}", team=owner)


@ACTIONS.entry(1)
async def restore_as_team(soak, instance, _info):
    """Has a team restore its instance in place, which another team cannot."""
    owner, other = instance.random.sample(PROJECTS, 2)
    if not await soak.jobs.run(f"instance modify --project {owner} {instance.name}"):
        return
    uuid = await back_up(soak, instance, instance.random.choice(BACKUP_NODES), "--incremental", keep=3)
    if not uuid or not await stop(soak, instance):
        return
    restore = f"backup restore -f --id {uuid} {instance.name}"
    if await soak.jobs.run(restore, team=other):
        raise Finding(f"team {other} has restored {instance.name} of team {owner}")
    if await soak.jobs.run(restore, team=owner):
        soak.processes.poll()
        instance.rewind(soak.model.backups[uuid].content)


@ACTIONS.entry(1)
async def adjust(soak, instance, _info):
    """Limits a disk, or adds memory and a vCPU, which the guest ignores and later migrations must carry."""
    changes = ["--disk 0:iops_limit=20", "--disk 0:iops_limit=0,bandwidth_limit=1", "-B maxmem=144", "-B vcpus=2"]
    await soak.jobs.run(f"instance modify {instance.random.choice(changes)} {instance.name}")


@ACTIONS.entry(2)
async def change_firewall(soak, instance, _info):
    """Opens or closes a port. A node that is down misses the change, and must catch up."""
    port = instance.random.randrange(81, 85)
    verb = "remove" if port in await firewall.ports(soak.cluster) else "add"
    await soak.jobs.run(f"firewall modify --{verb}-rule 'in tcp/{port} from group:{firewall.GROUP}' {firewall.GROUP}")


@ACTIONS.entry(2)
async def guard_data(soak, instance, _info):
    """Has a guard forbid the loss of an instance's data. No way to lose it may succeed, whichever daemon is dead."""
    soak.cluster.set_guard(instance.uuid, f'! grep -q {instance.uuid} "$GANETI_OPERATION_PATH"')
    try:
        ways = ["remove -f --shutdown-timeout 0", "modify -f --disk 0:remove", "reinstall -f"]
        line = f"instance {instance.random.choice(ways)} {instance.name}"
        if await soak.jobs.run(line):
            raise Finding(f"a guard against the loss of data has not stopped: {line}")
    finally:
        soak.cluster.set_guard(instance.uuid, None)
