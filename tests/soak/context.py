"""The parts of one run, as actions, faults and checks receive them."""

import asyncio
import collections
import itertools
import random

from cluster import NODES
from deck import Decks
from jobs import Jobs
from model import Model
from processes import Processes
from second_site import SecondSite


class Soak:
    def __init__(self, cluster, seed, report):
        self.cluster, self.seed, self.report = cluster, seed, report
        self.model = Model()
        self.jobs = Jobs(cluster, report)
        self.second_site = SecondSite(cluster)
        self.processes = Processes(cluster, self.model, report)
        self.random = self.stream("faults")
        self.decks = Decks(self.stream("decks"), report)
        self.action_decks = Decks(self.stream("actions"), report)
        self.tags, self.numbers = itertools.count(1), itertools.count(1)
        # Held by the fault that has stopped a host's daemons, and will start them again.
        self.host_locks = collections.defaultdict(asyncio.Lock)
        # Held during a host's outage: a second one could take the masters' majority.
        self.outage = asyncio.Lock()
        # The UUIDs of the files that existed at a restore. Nothing may delete those that the configuration forgot.
        self.possible_orphans = set()
        # Whether the cluster may still have the previous release's level.
        self.is_upgrading = False

    def has_write_guards(self):
        return len(self.cluster.masters) >= 3 and not self.is_upgrading

    def stream(self, purpose):
        """Returns random numbers that do not depend on how many are drawn for other purposes."""
        return random.Random(f"{self.seed} {purpose}")

    async def info(self, instance):
        return await self.cluster.query(f"instance info {instance.name}")

    async def pause(self, shortest_s, longest_s):
        await asyncio.sleep(self.random.uniform(shortest_s, longest_s))


def other_node(random, *excluded):
    return random.choice([node for node in NODES if node not in excluded])
