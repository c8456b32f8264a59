"""The inventory plugin muster.cluster.instances."""

from __future__ import annotations

import os
import re
from ipaddress import ip_interface
from typing import TYPE_CHECKING, Any

from ansible.constants import LOCALHOST
from ansible.errors import AnsibleParserError
from ansible.utils.unsafe_proxy import wrap_var

from ansible.plugins.inventory import BaseInventoryPlugin, Constructable

from ..module_utils.connection import CONNECTION_OPTIONS, connect, import_problem

if TYPE_CHECKING:
    from muster.v1 import InstanceInfo

DOCUMENTATION = """
name: instances
short_description: Instances of a Muster cluster
description:
  - Lists the instances that the caller may see, in the groups C(muster), C(tag_TAG), C(project_NAME) and C(node_NAME).
  - The name of the configuration file must end with C(muster.yml) or C(muster.yaml).
  - Host variables start with C(muster_). Their values are never evaluated as templates.
author: The Muster authors
extends_documentation_fragment:
  - muster.cluster.common
  - ansible.builtin.constructed
options:
  plugin:
    description: The name of this plugin.
    type: str
    required: true
    choices: [muster.cluster.instances]
  ask_agents:
    description:
      - Takes C(ansible_host) from the guest agent if no NIC has a configured address. This can take a few seconds.
      - A guest can report any address.
    type: bool
    default: false
"""

EXAMPLES = """
plugin: muster.cluster.instances
groups:
  running: muster_status == 'running'
keyed_groups:
  - {key: muster_os, prefix: os}
"""


class InventoryModule(BaseInventoryPlugin, Constructable):
    NAME = "muster.cluster.instances"

    def verify_file(self, path: str) -> bool:
        return path.endswith(("muster.yml", "muster.yaml")) and bool(BaseInventoryPlugin.verify_file(self, path))

    def parse(self, inventory: Any, loader: Any, path: str, cache: bool = True) -> None:
        super().parse(inventory, loader, path, cache)
        self._read_config_data(path)
        instances = self._list_instances()
        for group in ["muster", *(group for instance in instances for group in _groups(instance))]:
            inventory.add_group(group)
        for instance in instances:
            # Teams choose these names. A guest called localhost would get the controller's tasks, with their tokens.
            if instance.name in LOCALHOST or instance.name in inventory.groups:
                self.display.warning(f"skipping instance {instance.name}: its name means the controller or a group")
            else:
                self._add_instance(inventory, instance)

    def _list_instances(self) -> list[InstanceInfo]:
        # Ansible forks its workers from this process. They make no calls, so they need no fork handlers.
        os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
        if problem := import_problem():
            raise AnsibleParserError(problem)
        import muster

        try:
            with connect({name: self.get_option(name) for name in CONNECTION_OPTIONS}) as client:
                return client.instances(ask_agents=self.get_option("ask_agents"))
        except muster.Error as error:
            raise AnsibleParserError(str(error)) from None

    def _add_instance(self, inventory: Any, instance: InstanceInfo) -> None:
        host, strict = instance.name, self.get_option("strict")
        for group in _groups(instance):
            inventory.add_host(host, group)
        # Before 2.19, Ansible evaluates all text that is not marked, and only warns that it is too old for a collection.
        variables = wrap_var(_variables(instance))
        for name, value in variables.items():
            inventory.set_variable(host, name, value)
        self._set_composite_vars(self.get_option("compose"), inventory.get_host(host).get_vars(), host, strict)
        self._add_host_to_composed_groups(self.get_option("groups"), variables, host, strict)
        self._add_host_to_keyed_groups(self.get_option("keyed_groups"), variables, host, strict)


def _groups(instance: InstanceInfo) -> list[str]:
    names = [f"project_{instance.project}", f"node_{instance.primary}", *(f"tag_{tag}" for tag in instance.tags)]
    return ["muster", *(re.sub(r"[^A-Za-z0-9_]", "_", name) for name in names)]


def _variables(instance: InstanceInfo) -> dict[str, object]:
    variables: dict[str, object] = {
        "muster_uuid": instance.uuid,
        "muster_project": instance.project,
        "muster_node": instance.primary,
        "muster_status": instance.status,
        "muster_os": instance.os,
        "muster_memory_mib": instance.memory_mib,
        "muster_vcpus": instance.vcpus,
        "muster_tags": list(instance.tags),
        "muster_notes": instance.notes,
        "muster_disks": [{"name": disk.name, "size_mib": disk.size_mib, "pool": disk.pool} for disk in instance.disks],
        "muster_nics": [
            {"mac": nic.mac, "ip": nic.ip or None, "network": nic.network or None} for nic in instance.nics
        ],
    }
    if address := next((nic.ip for nic in instance.nics if nic.ip), None) or _reported_address(instance):
        variables["ansible_host"] = address
    return variables


def _reported_address(instance: InstanceInfo) -> str | None:
    """Returns the agent's first address that is neither local to the guest nor behind user-mode NAT."""
    for nic in instance.nics:
        if not any(param.name == "mode" and param.value != "user" for param in nic.params):
            continue
        interfaces = (interface for interface in instance.running.agent.interfaces if interface.mac == nic.mac)
        for address in (ip_interface(text).ip for interface in interfaces for text in interface.addresses):
            if not (address.is_link_local or address.is_loopback or address.is_unspecified):
                return str(address)
    return None
