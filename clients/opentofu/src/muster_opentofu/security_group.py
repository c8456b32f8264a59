"""The resource muster_security_group."""

from typing import ClassVar

import muster
from muster import v1
from tf.schema import Attribute
from tf.types import Number, Set, String, Unknown

from .described import Described, field
from .values import State


class SecurityGroup(Described):
    """A list of firewall rules. Muster cannot rename one, so another name means a replacement."""

    kind = "security_group"
    fields: ClassVar[list[str]] = list(v1.SecurityGroupDescription.DESCRIPTOR.fields_by_name)
    attributes: ClassVar[list[Attribute]] = [
        Attribute("name", String(), "The name, which is PROJECT.NAME for a group of a project.", required=True),
        field("rules", Set(String()), "All rules, such as `in tcp/80,443 from any`."),
        Attribute("id", String(), "The UUID.", computed=True),
        Attribute("serial", Number(), "A number that grows with each change.", computed=True),
    ]

    def ask(self, description: State, options: State, uuid: str | None, *, absent: bool = False) -> v1.ChangePlan:
        return self.provider.client.plan_security_group(description, absent=absent, uuid=uuid)

    def current(self, plan: v1.ChangePlan) -> State:
        if not plan.HasField("current_security_group"):
            return {}
        outputs = {"id": plan.security_group.uuid, "serial": plan.security_group.serial}
        return muster.describe(plan.current_security_group) | outputs

    def may_pass_later(self, plan: v1.ChangePlan, refusal: muster.Refused) -> bool:
        if plan.action == "delete":
            return refusal.reason == "in_use"
        return (refusal.reason, refusal.object_kind) == ("not_found", self.kind)

    def plan_update(self, prior: State, config: State) -> State:
        if config["name"] == prior["name"]:
            return super().plan_update(prior, config)
        self.replaced_by = ["name"]
        self.plan_destroy(prior)
        return config | {"id": Unknown, "serial": Unknown}
