"""The security group of the guests' network, and the check that every host enforces its present rules."""

import json
import re

from cluster import execute, output

GROUP = "base"


async def ports(cluster):
    return {int(it["rule"].split()[1].removeprefix("tcp/")) for it in (await cluster.query(f"firewall info {GROUP}"))["rules"]}


async def defects(soak):
    """Every tap device is a member."""
    wanted = await ports(soak.cluster)
    for node, host in soak.cluster.hosts.items():
        enter = ["nsenter", f"--net={host.path}"]
        taps = [it["ifname"] for it in json.loads(output(await execute(*enter, "ip", "-json", "link", "show", "type", "tun"))) if it]
        table = (await execute(*enter, "nft", "list", "table", "inet", f"muster-firewall-{node}")).stdout
        for tap in taps:
            if f'"{tap}" : goto' not in table:
                yield f"{tap} on {node} is not filtered"
        loaded = {int(it) for it in re.findall(r"dport (\d+) .*counter name", table)}
        if taps and loaded != wanted:
            yield f"{node} allows the ports {sorted(loaded)} instead of {sorted(wanted)}"
