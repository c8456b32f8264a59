"""Rounds combine actions, obstacles and faults. Each starts with a healthy cluster whose guests all write."""

import asyncio
import contextlib

import actions
import checks
import faults
import obstacles
import reinstall
import repair
from cluster import FALLIBLE, NODES
from deck import Table
from report import Finding, eventually
from shelf import Shelf
from windows import WINDOWS

ROUNDS = Table("rounds")


@contextlib.asynccontextmanager
async def workload(soak, trait=None, spare=None, at_least=1):
    """Runs actions on all instances at once until the block ends, and waits for the last ones."""
    is_over = False

    async def work(instance):
        done = 0
        while instance.uuid in soak.model.instances:
            await asyncio.sleep(instance.random.uniform(0, 1 if is_over or not done else 6))
            if is_over and done >= at_least:
                return
            info, done = await soak.info(instance), done + 1
            if trait != actions.TRUSTS_A_COPY and not info["admin_up"] and instance.random.random() < 0.6:
                await actions.start(soak, instance)
            elif action := soak.action_decks.draw(actions.ACTIONS, trait):
                await action(soak, instance, info)

    async with asyncio.TaskGroup() as tasks:
        for instance in soak.model.instances.values():
            if instance is not spare:
                tasks.create_task(work(instance))
        yield
        is_over = True
        # An action may wait behind a job that is blocked on an offline node.
        await repair.complete(soak, repair.repair_nodes)


async def strike(soak, count):
    """Causes faults that overlap."""

    async def cause(fault):
        await soak.pause(0, 4)
        if listed := list((await soak.cluster.instances()).values()):
            info = soak.random.choice(listed)
            soak.report.log(f"fault {fault.__name__}, near {info['name']}")
            await fault(soak, info)

    async with asyncio.TaskGroup() as tasks:
        for _ in range(count):
            if fault := soak.decks.draw(faults.FAULTS):
                tasks.create_task(cause(fault))


def obstacle(soak, trait, instance):
    drawn = soak.decks.draw(obstacles.OBSTACLES, trait)
    return drawn(soak, instance) if drawn else contextlib.nullcontext()


async def choose_mirrored(soak):
    info = soak.random.choice([info for info in (await soak.cluster.instances()).values() if info["snodes"]])
    return soak.model.instances[info["uuid"]], info


@ROUNDS.entry(2)
async def storm(soak):
    """Faults hit any jobs, first with a free queue and then with an obstacle."""
    instance, _ = await choose_mirrored(soak)
    async with workload(soak, at_least=2):
        await strike(soak, 2)
        async with obstacle(soak, obstacles.CASUAL, instance):
            await strike(soak, 1)


@ROUNDS.entry(1)
async def namesake(soak):
    """A name is reused among other jobs. That takes five jobs in a row, which faults rarely allow."""
    instance = soak.random.choice(list(soak.model.instances.values()))
    async with workload(soak, spare=instance):
        await actions.reuse_name(soak, instance, await soak.info(instance))


@ROUNDS.entry(1)
async def long_copies(soak):
    """Faults hit copies in progress."""
    async with workload(soak, actions.COPIES), obstacles.slow_copies(soak):
        await strike(soak, 3)


@ROUNDS.entry(1)
async def stale_replica(soak):
    """A replica misses writes while no job can run on its instance. Then the primary dies."""
    instance, info = await choose_mirrored(soak)
    node = faults.fallible(soak, info["pnode"])

    async def stalled():
        if instance.content.last < last + 5:
            yield f"{instance.name} still waits for a replica that hangs"

    async def unrecorded(soak):
        for defect in checks.replica_defects(soak, instance.content, await soak.info(instance)):
            yield defect

    async with contextlib.AsyncExitStack() as blocked:
        await blocked.enter_async_context(obstacle(soak, obstacles.BLOCKS, instance))
        async with workload(soak, spare=instance):
            with faults.hung(soak, faults.replica_servers(soak, info)):
                last = instance.content.last
                await eventually(stalled)
            await checks.check(soak, unrecorded)
            await faults.power_off(soak, node)
            await blocked.aclose()
            await faults.fail_over_from(soak, node)
            await faults.power_on(soak, node)


@ROUNDS.entry(2)
async def loss_window(soak):
    """A primary dies at a moment when only a write guard could keep its replicas complete."""
    instance, info = await choose_mirrored(soak)
    if info["pnode"] not in FALLIBLE:
        await actions.failover(soak, instance, info)
        await repair.complete(soak, repair.repair_instances)
        info = await soak.info(instance)
    if info["pnode"] in FALLIBLE and (window := soak.decks.draw(WINDOWS)):
        soak.report.log(f"window {window.__name__}, for {instance.name}")
        await window(soak, instance, info)


@ROUNDS.entry(1)
async def recovery(soak):
    """An instance has `on_failure=recover` for one round, if the cluster allows that. Faults hit its hosts."""
    instance, _ = await choose_mirrored(soak)
    is_changed = await soak.jobs.run(f"instance modify -B on_failure=recover {instance.name}")
    async with workload(soak, spare=instance):
        await strike(soak, 1)
        fault = soak.random.choice([faults.kill_host, faults.unplug_host])
        await fault(soak, await soak.info(instance) | {"snodes": []})
    if is_changed:
        await soak.cluster.insist(f"instance modify -B on_failure=default {instance.name}")


@ROUNDS.entry(1)
async def degraded_restart(soak):
    """A guest is restarted while its secondary is away, so its replica is resynced from a saved bitmap."""
    instance, info = await choose_mirrored(soak)
    node = faults.fallible(soak, info["snodes"][0])
    await faults.power_off(soak, node)
    await soak.pause(1, 6)
    await actions.reboot(soak, instance, info)
    await soak.pause(1, 3)
    await faults.power_on(soak, node)


@ROUNDS.entry(1)
async def burnin(soak):
    """A burn-in runs among other jobs. A fault may fail it, but never with wrong data, and nothing of it stays."""

    async def leftovers(soak):
        await soak.jobs.run("cluster burnin --cleanup")
        for line in ("instance list", "backup list"):
            if "burnin-" in str(await soak.cluster.query(line)):
                yield f"{line} shows a guest of the burn-in"

    job = await soak.jobs.submit(f"cluster burnin --pools file --disk-size 16M --nodes {','.join(FALLIBLE[:2])}")
    async with workload(soak):
        await soak.pause(2, 12)
        node = faults.fallible(soak, soak.random.choice(FALLIBLE))
        await faults.power_off(soak, node)
        await faults.power_on(soak, node)
    if job and "wrong data" in str((await soak.jobs.wait(job))["error"]):
        raise Finding(f"the burn-in of job {job} has found wrong data")
    await repair.complete(soak, repair.repair_nodes, leftovers)


@ROUNDS.entry(1)
async def single_files(soak):
    """A file is read from a backup among other jobs. A fault may fail that, but never with wrong or missing data."""
    shelf = await Shelf.fill(soak)
    async with workload(soak):
        await shelf.read_past_a_failure()
        async with asyncio.TaskGroup() as tasks:
            storm = tasks.create_task(strike(soak, 3))
            for source in shelf.sources:
                tasks.create_task(shelf.read_until(source, storm.done))
    await repair.complete(soak, repair.repair_nodes, shelf.failures)
    await shelf.clear()


@ROUNDS.entry(1)
async def wipe(soak):
    """A host is reinstalled, and users act on mirrored instances that have only one copy left."""
    primaries = [info["pnode"] for info in (await soak.cluster.instances()).values() if info["snodes"]]
    node = soak.random.choice([node for node in primaries if node in FALLIBLE] or FALLIBLE)
    await repair.complete(soak, lambda soak: reinstall.vacate(soak, node))
    await faults.power_off(soak, node)
    if await reinstall.holds_last_copy(soak, node):
        soak.report.count("wipes not done", "a mirror had just broken")
        return await faults.power_on(soak, node)
    await reinstall.wipe(soak, node)
    await reinstall.trust_missing_copies(soak, node)
    async with workload(soak, actions.TRUSTS_A_COPY, at_least=2):
        pass
    await repair.complete(soak, reinstall.rebuild)


@ROUNDS.entry(1)
async def restore(soak):
    """The configuration goes back to before some jobs and a fault, and users act before the operator has adopted."""
    cluster, file = soak.cluster, soak.cluster.dir / "configuration"
    await cluster.insist(f"cluster backup -f {file}")
    async with workload(soak, actions.ADOPTABLE, at_least=2):
        await strike(soak, 1)
    await repair.complete(soak, repair.active_jobs)
    await repair.restore_configuration(soak, file)
    async with workload(soak, actions.ADOPTABLE):
        await soak.pause(1, 5)
    await repair.complete(soak, repair.adopt)
    await repair.complete(soak, reinstall.rebuild)
    await cluster.insist("cluster watcher continue")


async def upgrade(soak):
    """The daemons of the previous release are replaced in any order. Faults hit the mixed cluster, and the level rises."""

    async def old_level(soak):
        info = await soak.cluster.query("cluster info")
        if info["hosts_to_upgrade"] or "RaiseLevel" not in str(await soak.cluster.query("cluster audit --action RaiseLevel")):
            yield f"the level is still {info['level']}; hosts to upgrade: {info['hosts_to_upgrade']}"

    daemons = [(node, node) for node in NODES] + list(soak.cluster.masters.items())
    soak.random.shuffle(daemons)
    async with workload(soak, at_least=2):
        for position, (node, daemon) in enumerate(daemons):
            await faults.restart(soak, node, daemon)
            await soak.pause(1, 4)
            if position == len(daemons) // 2:
                await strike(soak, 2)
    await repair.complete(soak, repair.repair_nodes, old_level)
    soak.is_upgrading = False
