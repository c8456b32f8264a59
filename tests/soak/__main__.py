"""Runs concurrent jobs and faults against guests that write throughout, and checks that no data is lost."""

import argparse
import asyncio
import itertools
import os
import tempfile
import time
import traceback
from pathlib import Path

import repair
from actions import ACTIONS
from cluster import Cluster
from context import Soak
from deck import Decks
from faults import FAULTS
from obstacles import OBSTACLES
from report import Finding, Report
from rounds import ROUNDS, upgrade
from windows import WINDOWS

TABLES = [ROUNDS, ACTIONS, FAULTS, OBSTACLES, WINDOWS]
# Then a new cluster starts with the next seed, so that a finding has a short history.
CLUSTER_S = 600


def parse_options():
    def names(text):
        if unknown := set(text.split(",")).difference(*TABLES):
            raise argparse.ArgumentTypeError(f"unknown: {', '.join(sorted(unknown))}; see --help")
        return set(text.split(","))

    epilog = " ".join(f"{table.title.capitalize()}: {', '.join(table)}." for table in TABLES)
    parser = argparse.ArgumentParser(prog="tests/soak", description=__doc__, epilog=epilog)
    add = parser.add_argument
    add("--programs", type=Path, default=os.environ.get("MUSTER_BIN", "target/debug"), help="directory of the programs")
    add("--seconds", type=int, default=120, help="start no round after this time")
    add("--seed", type=int, default=1, help="the first seed; even ones have three masters, and so write guards")
    add("--only", type=names, default=set(), metavar="NAMES", help="use no others from the tables of these names")
    add("--skip", type=names, default=set(), metavar="NAMES", help="do not use these")
    add("--guestfs", type=Path, metavar="FILE", help="read single files too, with the variables for libguestfs in FILE")
    add("--previous", type=Path, metavar="DIR", help="start with the previous release's programs in DIR, and upgrade")
    add("--keep-going", action="store_true", help="after a finding, continue with a new cluster and the next seed")
    add("--verbose", action="store_true", help="print the event log")
    options = parser.parse_args()
    if options.guestfs:
        os.environ.update(line.split("=", 1) for line in options.guestfs.read_text().splitlines())
    elif "single_files" in options.only:
        parser.error("the round single_files needs --guestfs")
    else:
        options.skip.add("single_files")
    for table in TABLES:
        table.restrict(options.only, options.skip)
    if not ROUNDS:
        parser.error("all rounds are skipped")
    return options


async def play(soak, deadline, previous):
    rounds = Decks(soak.stream("rounds"), soak.report)
    soak.is_upgrading = bool(previous)
    await soak.cluster.up(previous)
    async with asyncio.TaskGroup() as tasks:
        watcher = tasks.create_task(soak.processes.watch())
        await repair.settle(soak)
        for number in itertools.count(1):
            play_round = upgrade if previous and number == 1 else rounds.draw(ROUNDS)
            soak.random = soak.stream(f"round {number}")
            soak.report.log(f"--- round {number}: {play_round.__name__}")
            await play_round(soak)
            soak.report.log("--- settling")
            await repair.settle(soak)
            if time.monotonic() > deadline:
                break
            # A new limit makes the master delete archived jobs, while the next round's faults begin.
            await soak.cluster.insist("job autoarchive 20s")
            await soak.cluster.insist(f"cluster modify --upkeep delete_jobs_above={1 + number % 2}M")
        watcher.cancel()


def describe(error):
    while isinstance(error, ExceptionGroup):
        error = error.exceptions[0]
    return str(error) if isinstance(error, Finding) else "".join(traceback.format_exception(error))


async def run_seed(seed, options, deadline, report):
    """Returns whether the seed has passed. If not, the cluster's files are kept with the event log."""
    cluster, finding = Cluster(options.programs.resolve(), 1 if seed % 2 else 3, report), None
    print(f"seed {seed}: running in {cluster.dir}", flush=True)
    report.events.clear()
    soak = Soak(cluster, seed, report)
    try:
        await play(soak, deadline, options.previous)
    except (Finding, ExceptionGroup) as error:
        finding = describe(error)
        report.log(f"finding: {finding}")
    finally:
        await soak.second_site.down()
        await cluster.down()
    report.count("seeds", "failed" if finding else "passed")
    if not finding:
        cluster.delete()
        return True
    kept = cluster.dir.rename(tempfile.mkdtemp(prefix=f"soak-failed-{seed}-"))
    (kept / "events.log").write_text("\n".join(report.events) + "\n")
    print(f"seed {seed}: FAILED: {finding}\nseed {seed}: events.log and the cluster's files are in {kept}", flush=True)
    return False


async def main(options):
    report, began = Report(options.verbose), time.monotonic()
    end = began + options.seconds
    for seed in itertools.count(options.seed):
        passed = await run_seed(seed, options, min(end, time.monotonic() + CLUSTER_S), report)
        if time.monotonic() > end or not (passed or options.keep_going):
            break
    report.print_counts()
    print(f"seconds: {time.monotonic() - began:.0f}")
    return 1 if report.counts["seeds"]["failed"] else 0


raise SystemExit(asyncio.run(main(parse_options())))
