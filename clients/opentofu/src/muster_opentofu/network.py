"""The resource muster_network."""

from typing import ClassVar

import muster
from muster import v1
from tf.schema import Attribute
from tf.types import Bool, List, Map, Number, Set, String

from .described import Described, field
from .values import State


class Network(Described):
    """A network with its connections to node groups."""

    kind = "network"
    fields: ClassVar[list[str]] = list(v1.NetworkDescription.DESCRIPTOR.fields_by_name)
    attributes: ClassVar[list[Attribute]] = [
        Attribute("name", String(), "The name.", required=True),
        field("subnet", String(), "The IPv4 subnet. A new network needs one, and it cannot change."),
        field("gateway", String(), "The IPv4 gateway, or `none`."),
        field("subnet6", String(), "The IPv6 subnet, or `none`."),
        field("gateway6", String(), "The IPv6 gateway, or `none`."),
        field("mac_prefix", String(), "The prefix of generated MAC addresses, or `none`."),
        field("dns", List(String()), "Name servers."),
        field("spoof_filter", Bool(), "Whether to drop spoofed frames from its instances."),
        field("security_groups", Set(String()), "All security groups that its NICs get from it."),
        field("reserved", Set(String()), "Addresses that no instance gets."),
        field("tags", Set(String()), "All tags."),
        field("connections", List(Map(String())), "All connections, with the keys group, mode, link and vlan."),
        Attribute("id", String(), "The UUID.", computed=True),
        Attribute("serial", Number(), "A number that grows with each change.", computed=True),
    ]

    def ask(self, description: State, options: State, uuid: str | None, *, absent: bool = False) -> v1.ChangePlan:
        return self.provider.client.plan_network(description, absent=absent, uuid=uuid)

    def current(self, plan: v1.ChangePlan) -> State:
        if not plan.HasField("current_network"):
            return {}
        return muster.describe(plan.current_network) | {"id": plan.network.uuid, "serial": plan.network.serial}

    def may_pass_later(self, plan: v1.ChangePlan, refusal: muster.Refused) -> bool:
        if plan.action == "delete":
            return refusal.reason == "in_use"
        return (refusal.reason, refusal.object_kind) == ("not_found", "security_group")
