"""The module muster.cluster.network."""

from ..module_utils.task import Task, run_module

DOCUMENTATION = """
module: network
short_description: Manage a Muster network
description:
  - Creates, changes or removes a network and its connections. This needs a role on the whole cluster.
  - An omitted option is neither compared nor changed.
author: The Muster authors
extends_documentation_fragment:
  - muster.cluster.common
  - muster.cluster.common.module
options:
  name:
    description: The network's name.
    type: str
    required: true
  subnet:
    description: The IPv4 subnet. A new network needs it, and it cannot be changed.
    type: str
  gateway:
    description: The IPv4 gateway, or V(none).
    type: str
  subnet6:
    description: The IPv6 subnet, or V(none).
    type: str
  gateway6:
    description: The IPv6 gateway, or V(none).
    type: str
  mac_prefix:
    description: The prefix of its MAC addresses, or V(none). Quote it, or YAML may read it as a number.
    type: str
  dns:
    description: All name servers.
    type: list
    elements: str
  spoof_filter:
    description: Whether to drop spoofed frames from its instances.
    type: bool
  security_groups:
    description: All security groups that its NICs get from it.
    type: list
    elements: str
  reserved:
    description: All addresses that no instance should get.
    type: list
    elements: str
  tags:
    description: All its tags.
    type: list
    elements: str
  connections:
    description: All connections to node groups, with the keys C(group), C(mode), C(link) and C(vlan).
    type: list
    elements: dict
"""

EXAMPLES = """
- name: Connect a network to a bridge
  muster.cluster.network:
    name: shop-lan
    subnet: 198.51.100.0/24
    connections:
      - {group: default, link: br0}
"""

RETURN = """
network:
  description: Its description with the keys of the options, and its C(uuid) and C(serial).
  type: dict
  returned: if it exists after the task
steps:
  description: The planned operations, in words.
  type: list
  elements: str
  returned: success
job:
  description: The ID of the job, which in check mode is a dry run.
  type: int
  returned: if a job was submitted
"""

OPTIONS = {
    "subnet": {"type": "str"},
    "gateway": {"type": "str"},
    "subnet6": {"type": "str"},
    "gateway6": {"type": "str"},
    "mac_prefix": {"type": "str"},
    "dns": {"type": "list", "elements": "str"},
    "spoof_filter": {"type": "bool"},
    "security_groups": {"type": "list", "elements": "str"},
    "reserved": {"type": "list", "elements": "str"},
    "tags": {"type": "list", "elements": "str"},
    "connections": {"type": "list", "elements": "dict"},
}


def manage_network(task: Task) -> None:
    from muster import describe

    description = task.description(OPTIONS)
    plan = task.client.plan_network(description, absent=task.absent)
    if task.apply(plan):
        # A second plan has the new state.
        plan = task.client.plan_network(description, absent=task.absent)
    if plan.HasField("current_network"):
        facts = {"uuid": plan.network.uuid, "serial": plan.network.serial}
        task.result["network"] = describe(plan.current_network) | facts


if __name__ == "__main__":
    run_module(OPTIONS, manage_network)
