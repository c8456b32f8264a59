"""The event log, the counts, and the ways in which a run fails."""

import asyncio
import collections
import datetime
import time

# For whatever must happen eventually. Only a failing run waits so long, so it can allow for a heavily loaded machine.
LIMIT_S = 240


class Finding(Exception):
    """A broken promise of the product."""


class Report:
    def __init__(self, verbose):
        self.verbose = verbose
        self.events = []
        self.counts = collections.defaultdict(collections.Counter)

    def log(self, text):
        """Records an event, with the time as the daemons' logs have it."""
        self.events.append(f"{datetime.datetime.now(datetime.UTC):%H:%M:%S.%f}"[:-3] + " " + text)
        if self.verbose:
            print(self.events[-1], flush=True)

    def count(self, group, name):
        self.counts[group][name] += 1

    def print_counts(self):
        for group, counts in sorted(self.counts.items()):
            print(f"{group}: {counts.total()} ({', '.join(f'{name} {n}' for name, n in sorted(counts.items()))})")


async def eventually(problems, limit_s=LIMIT_S):
    """Runs an asynchronous generator of problems until it yields none. Those that outlast the limit are a finding."""
    began = time.monotonic()
    while True:
        waited = time.monotonic() - began
        found = [problem async for problem in problems()]
        if not found:
            return
        if waited > limit_s:
            raise Finding(f"after {waited:.0f} s: " + "; ".join(found))
        await asyncio.sleep(min(0.5 + waited / 5, 5))
