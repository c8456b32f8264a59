"""The resource muster_instance."""

from typing import ClassVar

import muster
from muster import v1
from tf.schema import Attribute
from tf.types import Bool, List, Map, Number, Set, String, Unknown

from .described import Described, field
from .devices import DEVICE_LISTS, DISK_KEYS, KEYS_WITHOUT_DEFAULT, deleted_keys
from .values import State, is_known, without_nulls


class Instance(Described):
    """An instance. No change forces its replacement."""

    kind = "instance"
    fields: ClassVar[list[str]] = list(v1.InstanceDescription.DESCRIPTOR.fields_by_name)
    attributes: ClassVar[list[Attribute]] = [
        Attribute("name", String(), "The full name.", required=True),
        field("project", String(), "The project."),
        field("os", String(), "An image, an OS definition or `none`. A change reinstalls the instance."),
        field("disk_template", String(), "The disk template."),
        field("node", String(), "The primary node. If it is set, a migration or failover is drift."),
        field("memory", String(), "A size such as `2G`."),
        field("vcpus", Number(), "The number of vCPUs."),
        field("running", Bool(), "The admin state."),
        field("protected", Bool(), "Delete protection."),
        field("disks", List(Map(String())), "All disks, with the keys size, name, pool and mode."),
        field("nics", List(Map(String())), "All NICs, with the keys network, ip, mac, name and the NIC parameters."),
        field("tags", Set(String()), "All tags."),
        field("ssh_keys", List(String()), "Public keys for cloud-init."),
        field("notes", String(), "Free text."),
        Attribute("hv_params", Map(String()), "Hypervisor parameters.", optional=True),
        Attribute("be_params", Map(String()), "Backend parameters.", optional=True),
        Attribute("os_params", Map(String()), "OS parameters.", optional=True),
        Attribute("user_data", String(), "User data for cloud-init.", optional=True, sensitive=True),
        Attribute("allow_restart", Bool(), "Lets a change restart the guest.", optional=True),
        Attribute("allow_data_loss", Bool(), "Lets a change remove a disk or reinstall the OS.", optional=True),
        Attribute("id", String(), "The UUID.", computed=True),
        Attribute("serial", Number(), "A number that grows with each change.", computed=True),
        Attribute("addresses", List(String()), "Each NIC's configured IP address, or an empty string.", computed=True),
        Attribute("macs", List(String()), "Each NIC's MAC address.", computed=True),
    ]

    def ask(self, description: State, options: State, uuid: str | None, *, absent: bool = False) -> v1.ChangePlan:
        return self.provider.client.plan_instance(
            description,
            absent=absent,
            allow_restart=bool(options.get("allow_restart")),
            allow_data_loss=bool(options.get("allow_data_loss")),
            uuid=uuid,
            previous=options.get("previous", {}),
        )

    def current(self, plan: v1.ChangePlan) -> State:
        if not plan.HasField("current_instance"):
            return {}
        described = muster.describe(plan.current_instance)
        return described | {
            # A description cannot have the other keys, such as I/O limits.
            "disks": [{key: disk[key] for key in DISK_KEYS if key in disk} for disk in described["disks"]],
            "id": plan.instance.uuid,
            "serial": plan.instance.serial,
            "addresses": [nic.ip for nic in plan.instance.nics],
            "macs": [nic.mac for nic in plan.instance.nics],
        }

    def may_pass_later(self, plan: v1.ChangePlan, refusal: muster.Refused) -> bool:
        return refusal.reason == "not_found" and refusal.object_kind in ("network", "image", "security_group")

    def plan_update(self, prior: State, config: State) -> State:
        planned = super().plan_update(prior, config)
        if self.is_unchecked and config["allow_restart"]:
            self.warn("May restart a guest", "The steps are not known yet, and allow_restart is set.")
        if self.is_unchecked and config["allow_data_loss"]:
            self.warn("May destroy data", "The steps are not known yet, and allow_data_loss is set.")
        for name in DEVICE_LISTS:
            if is_known(planned[name]):
                self._warn_of_kept_keys(name, without_nulls(prior[name] or []), without_nulls(planned[name] or []))
        if planned["nics"] != prior["nics"]:
            return planned | {"addresses": Unknown, "macs": Unknown}
        return planned

    def _warn_of_kept_keys(self, name: str, before: list[State], after: list[State]) -> None:
        """Names the keys that the plan shows as deleted, although their values stay."""
        kept = deleted_keys(before, after)
        if name in self.configured:
            kept = [key for key in kept if key in KEYS_WITHOUT_DEFAULT]
        if kept:
            self.warn(f"Keeps values of {name}", f"These keys only leave the state: {', '.join(kept)}.")
